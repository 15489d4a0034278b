//! TCP proxies between hub replicas, for simulating one-way network partitions.
//!
//! Every connection to a replica passes through a proxy port, and the calling process is identified from its socket.
//! A cut link stalls traffic without dropping bytes or resetting the connection, which is how TCP behaves under packet
//! loss.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tests_tools::sys;

/// How often a stalled connection checks whether its link is restored.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub struct Network {
    addresses: BTreeMap<usize, String>,
    links: Arc<Mutex<Links>>,
}

#[derive(Debug, Default)]
struct Links {
    /// Replica data directories, which identify the processes by their command lines.
    dirs: BTreeMap<usize, String>,
    /// Cut links, as (caller, callee).
    cut: BTreeSet<(usize, usize)>,
}

/// The replica that opened a connection, or `None` for spokes and operators.
fn caller_of(connection: &TcpStream, dirs: &BTreeMap<usize, String>) -> Option<usize> {
    let (from, to) = (connection.peer_addr().ok()?.port(), connection.local_addr().ok()?.port());
    let pid = sys::caller(from, to).ok()??;
    let cmdline = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    dirs.iter().find(|(_, dir)| cmdline.split('\0').any(|arg| arg == *dir)).map(|(replica, _)| *replica)
}

impl Network {
    /// Starts a proxy for the replica whose `port` file is in `dir`. Returns the proxy's address.
    pub fn open(&mut self, replica: usize, dir: &Path) -> Result<String> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no port is free")?;
        let address = listener.local_addr()?.to_string();
        self.addresses.insert(replica, address.clone());
        self.links.lock().dirs.insert(replica, dir.display().to_string());
        let (links, port) = (Arc::clone(&self.links), dir.join("port"));
        // The thread runs until the test process exits.
        let serve = move || {
            for caller in listener.incoming().flatten() {
                let to = std::fs::read_to_string(&port).ok().and_then(|port| port.trim().parse().ok());
                let to = to.and_then(|port: u16| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok());
                if let Some(to) = to {
                    // Identifying the caller is slow, so it must not block the accept loop.
                    let links = Arc::clone(&links);
                    thread::spawn(move || connect(caller, to, &links, replica));
                }
            }
        };
        thread::Builder::new().name(format!("proxy-{replica}")).spawn(serve).context("cannot spawn a thread")?;
        Ok(address)
    }

    #[must_use]
    pub fn replica(&self, address: &str) -> Option<usize> {
        self.addresses.iter().find(|(_, known)| *known == address).map(|(replica, _)| *replica)
    }

    #[must_use]
    pub fn address(&self, replica: usize) -> Option<String> {
        self.addresses.get(&replica).cloned()
    }

    /// Stalls all connections that `from` opens to `to`.
    pub fn cut(&self, from: usize, to: usize) {
        self.links.lock().cut.insert((from, to));
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.links.lock().cut.clear();
    }
}

fn connect(caller: TcpStream, to: TcpStream, links: &Arc<Mutex<Links>>, replica: usize) {
    // Release the lock before the slow lookup, because all proxied traffic needs it.
    let dirs = links.lock().dirs.clone();
    let from = caller_of(&caller, &dirs);
    let (Ok(back), Ok(out)) = (caller.try_clone(), to.try_clone()) else { return };
    for (source, sink) in [(caller, to), (out, back)] {
        let links = Arc::clone(links);
        let is_cut = move || {
            let links = links.lock();
            from.is_some_and(|from| links.cut.contains(&(from, replica)))
        };
        thread::spawn(move || forward(source, sink, is_cut));
    }
}

fn forward(mut source: TcpStream, mut sink: TcpStream, is_cut: impl Fn() -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count) = source.read(&mut buffer) {
        while is_cut() {
            thread::sleep(POLL_INTERVAL);
        }
        if count == 0 || sink.write_all(buffer.get(..count).unwrap_or_default()).is_err() {
            break;
        }
    }
    // Either socket may be closed already.
    let _ = (source.shutdown(Shutdown::Both), sink.shutdown(Shutdown::Both));
}
