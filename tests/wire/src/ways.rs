//! The ways between the replicas of a hub, which a test can cut, each in one direction.
//!
//! Whoever wants to reach a replica comes through a port of the test. Who it is tells the kernel, by the socket. A way that
//! is cut loses nothing and says nothing: bytes wait, as they do where packets get lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tests_tools::sys;

/// Between two looks at whether a way is open again.
const LOOK: Duration = Duration::from_millis(10);

/// The ways to all replicas.
#[derive(Debug, Default)]
pub struct Ways {
    addresses: BTreeMap<usize, String>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// Folders of replicas, by which their processes are known.
    dirs: BTreeMap<usize, String>,
    /// Ways that are cut: who calls, and whom.
    cut: BTreeSet<(usize, usize)>,
}

/// The replica behind a connection, by the folders of all; spokes and operators are none.
fn caller_of(connection: &TcpStream, dirs: &BTreeMap<usize, String>) -> Option<usize> {
    let (from, to) = (connection.peer_addr().ok()?.port(), connection.local_addr().ok()?.port());
    let pid = sys::caller(from, to).ok()??;
    let words = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    dirs.iter().find(|(_, dir)| words.split('\0').any(|word| word == *dir)).map(|(replica, _)| *replica)
}

impl Ways {
    /// A port in front of the replica in a folder, which says there where it listens itself.
    ///
    /// # Errors
    /// No port or thread is free.
    pub fn open(&mut self, replica: usize, dir: &Path) -> Result<String> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no port is free")?;
        let address = listener.local_addr()?.to_string();
        self.addresses.insert(replica, address.clone());
        self.known().dirs.insert(replica, dir.display().to_string());
        let (known, port) = (Arc::clone(&self.known), dir.join("port"));
        // It ends with the test's process.
        let serve = move || {
            for caller in listener.incoming().flatten() {
                let to = std::fs::read_to_string(&port).ok().and_then(|port| port.trim().parse().ok());
                let to = to.and_then(|port: u16| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok());
                if let Some(to) = to {
                    // Looking up who calls takes a while: the next caller does not wait for it.
                    let known = Arc::clone(&known);
                    thread::spawn(move || connect(caller, to, &known, replica));
                }
            }
        };
        thread::Builder::new().name(format!("way-{replica}")).spawn(serve).context("no thread is free")?;
        Ok(address)
    }

    /// The replica that is found at an address.
    #[must_use]
    pub fn replica(&self, address: &str) -> Option<usize> {
        self.addresses.iter().find(|(_, known)| *known == address).map(|(replica, _)| *replica)
    }

    /// Nothing that one replica asks reaches the other one any more.
    pub fn cut(&self, from: usize, to: usize) {
        self.known().cut.insert((from, to));
    }

    /// All ways are open again.
    pub fn heal(&self) {
        self.known().cut.clear();
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn connect(caller: TcpStream, to: TcpStream, known: &Arc<Mutex<Known>>, replica: usize) {
    // Nor does anybody's traffic, which asks the same lock what is cut.
    let dirs = known.lock().unwrap_or_else(PoisonError::into_inner).dirs.clone();
    let from = caller_of(&caller, &dirs);
    let (Ok(back), Ok(out)) = (caller.try_clone(), to.try_clone()) else { return };
    for (source, sink) in [(caller, to), (out, back)] {
        let known = Arc::clone(known);
        let is_cut = move || {
            let known = known.lock().unwrap_or_else(PoisonError::into_inner);
            from.is_some_and(|from| known.cut.contains(&(from, replica)))
        };
        thread::spawn(move || carry(source, sink, is_cut));
    }
}

fn carry(mut source: TcpStream, mut sink: TcpStream, is_cut: impl Fn() -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count) = source.read(&mut buffer) {
        while is_cut() {
            thread::sleep(LOOK);
        }
        if count == 0 || sink.write_all(buffer.get(..count).unwrap_or_default()).is_err() {
            break;
        }
    }
    // One that is gone already needs no end.
    let _ = (source.shutdown(Shutdown::Both), sink.shutdown(Shutdown::Both));
}
