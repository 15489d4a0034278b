//! Binds a port, and accepts connections into a [`Pool`].
//!
//! They wait there and not in the kernel's backlog, where one site's flood would be ahead of everybody else.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use proto_model::limits;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::pool::{Pool, Slot};

const RETRY_DELAY: Duration = Duration::from_millis(20);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Like `TcpListener::bind`, whose backlog of 128 drops most connections of a fleet that reconnects.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(limits::LISTEN_BACKLOG)
}

pub struct Listener {
    socket: TcpListener,
    pool: Pool,
    warned: Option<Instant>,
}

impl Listener {
    #[must_use]
    pub fn new(socket: TcpListener, pool: Pool) -> Self {
        Self { socket, pool, warned: None }
    }

    /// The next connection, which must be served with [`Slot::run`]. Cancel safe.
    pub async fn accept(&mut self) -> (TcpStream, SocketAddr, Slot) {
        let (socket, address) = self.next_socket().await;
        (socket, address, self.pool.enter(address.into()))
    }

    async fn next_socket(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            let error = match self.socket.accept().await {
                Ok(accepted) => return accepted,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => error,
            };
            if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                self.warned = Some(Instant::now());
                let port = self.socket.local_addr().ok().map(|address| address.port());
                warn!(%error, port, "cannot accept connections; check the open file limit (ulimit -n)");
            }
            // The cause is probably a lack of file descriptors, so free one.
            self.pool.shed();
            sleep(RETRY_DELAY).await;
        }
    }
}
