//! Resolves a name and races its addresses (RFC 8305), so that one that drops packets does not hide the others.
//!
//! hyper's connector races only IPv6 against IPv4, and tries the addresses of one family in turn.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use proto_model::limits;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::address::Address;
use crate::error::{Error, Step, timed_out};

const CHECK_NAME: &str = "check the host name and this machine's DNS servers";
const CHECK_LISTENER: &str = "check that the hub is running and listens on this address";
const CHECK_ROUTE: &str = "check the address, and that routes and firewalls allow this port";

/// `limit` applies to the lookup and to each address.
pub(crate) async fn connect(address: &Address, limit: Duration) -> Result<TcpStream, Error> {
    let dns_failed = |cause: String| Error::new(address, Step::Dns, cause, CHECK_NAME);
    let found = timeout(limit, lookup_host((address.host.as_str(), address.port))).await;
    let found = found.map_err(|_| dns_failed(timed_out(limit)))?.map_err(|error| {
        dns_failed(error.to_string().trim_start_matches("failed to lookup address information: ").to_owned())
    })?;
    let sockets = interleave(found.collect());
    if sockets.is_empty() {
        return Err(dns_failed("the name has no address".into()));
    }
    race(&sockets, limit).await.map_err(|failures| {
        let is_refused = failures.iter().any(|(_, error)| error.kind() == io::ErrorKind::ConnectionRefused);
        let describe = |(socket, error): &(SocketAddr, io::Error)| match socket.ip().to_string() {
            ip if ip == address.host => error.to_string(),
            ip => format!("{error} at {ip}"),
        };
        let cause = failures.iter().map(describe).collect::<Vec<_>>().join(", ");
        Error::new(address, Step::Tcp, cause, if is_refused { CHECK_LISTENER } else { CHECK_ROUTE })
    })
}

/// Alternates between IPv6 and IPv4, starting with the resolver's first choice.
fn interleave(sockets: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = sockets.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) = sockets.into_iter().partition(|one| one.is_ipv6() == prefers_ipv6);
    let pairs = (0..preferred.len().max(others.len())).flat_map(|at| [preferred.get(at), others.get(at)]);
    pairs.flatten().copied().collect()
}

/// Starts the next attempt when one fails or the last has had its head start. The first connection wins.
async fn race(sockets: &[SocketAddr], limit: Duration) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    let (mut waiting, mut attempts, mut failures) = (sockets.iter(), JoinSet::new(), Vec::new());
    loop {
        if let Some(&socket) = waiting.next() {
            attempts.spawn(async move { attempt(socket, limit).await.map_err(|error| (socket, error)) });
        }
        tokio::select! {
            () = sleep(Duration::from_millis(limits::CONNECT_HEAD_START_MILLIS)), if waiting.len() > 0 => {}
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(stream))) => return Ok(stream),
                Some(Ok(Err(failure))) => failures.push(failure),
                // An attempt is cancelled only when the runtime shuts down.
                Some(Err(_)) | None => return Err(failures),
            },
        }
    }
}

async fn attempt(socket: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let stream = timeout(limit, TcpStream::connect(socket)).await;
    let stream = stream.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, timed_out(limit)))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    fn bound() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket
    }

    /// Linux drops the packets for a listener whose queue is full, and a backlog of 0 holds one connection.
    async fn dropping() -> (TcpListener, TcpStream) {
        let listener = bound().listen(0).unwrap();
        let queued = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (listener, queued)
    }

    #[tokio::test]
    async fn addresses_that_drop_or_refuse_do_not_hide_the_next() {
        let ((dropping, _queued), refusing, open) = (dropping().await, bound(), bound().listen(8).unwrap());
        let sockets = [dropping.local_addr(), refusing.local_addr(), open.local_addr()].map(Result::unwrap);
        // Trying them in turn would wait for the kernel to give up on the first, which takes two minutes.
        let stream = timeout(Duration::from_secs(90), race(&sockets, Duration::from_secs(3600))).await;
        assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), sockets[2]);
    }

    #[tokio::test]
    async fn timeout_and_refusal_have_different_hints() {
        let ((dropping, _queued), refusing) = (dropping().await, bound());
        let address =
            |socket: io::Result<SocketAddr>| Address { host: "127.0.0.1".into(), port: socket.unwrap().port() };
        let error = connect(&address(dropping.local_addr()), Duration::from_secs(1)).await.unwrap_err();
        assert_eq!((error.step, error.cause.as_str(), error.hint), (Step::Tcp, "timed out after 1s", CHECK_ROUTE));
        let error = connect(&address(refusing.local_addr()), Duration::from_secs(60)).await.unwrap_err();
        assert_eq!((error.step, error.hint), (Step::Tcp, CHECK_LISTENER));
    }

    #[test]
    fn families_alternate() {
        let parse = |text: &str| text.split(' ').map(|one| one.parse().unwrap()).collect::<Vec<SocketAddr>>();
        let sockets = interleave(parse("[::1]:1 [::1]:2 [::1]:3 127.0.0.1:4"));
        assert_eq!(sockets, parse("[::1]:1 127.0.0.1:4 [::1]:2 [::1]:3"));
    }
}
