//! Tries the addresses of a hub side by side, so that one that drops packets does not delay the others.
//!
//! Each address has a head start on the next. It is much longer once a server has accepted the connection: a busy hub
//! is slow to finish handshakes, and further ones would add to its load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use proto_model::limits;
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};

use crate::dialer::Dialer;
use crate::error::Error;

#[derive(Debug, Default)]
pub struct Race {
    /// The first address that connected; `None` if all failed.
    pub winner: Option<(String, Channel)>,
    /// The addresses that failed before that, in the order of the dialers.
    pub failures: Vec<(String, Error)>,
}

/// Earlier dialers are preferred. `configure` is that of [`Dialer::connect`].
pub async fn race(dialers: Vec<Dialer>, configure: fn(Endpoint) -> Endpoint) -> Race {
    let order: Vec<String> = dialers.iter().map(|dialer| dialer.address.clone()).collect();
    let mut race = Race::default();
    let mut attempts = FuturesUnordered::new();
    let mut waiting = dialers.into_iter();
    'addresses: while let Some(dialer) = waiting.next() {
        let newest = dialer.address.clone();
        let head_start = head_start(Arc::clone(&dialer.is_accepted), dialer.handshake_timeout);
        tokio::pin!(head_start);
        attempts.push(async move { (dialer.address.clone(), Box::pin(dialer.connect(configure)).await) });
        let has_more = waiting.len() > 0;
        loop {
            let ended = tokio::select! {
                biased;
                ended = attempts.next() => ended,
                () = &mut head_start, if has_more => None,
            };
            let Some((address, result)) = ended else { break };
            let ends_head_start = has_more && address == newest;
            match result {
                Ok(channel) => {
                    race.winner = Some((address, channel));
                    break 'addresses;
                }
                Err(error) => race.failures.push((address, error)),
            }
            if ends_head_start {
                break;
            }
        }
    }
    race.failures.sort_by_key(|(address, _)| order.iter().position(|other| other == address));
    race
}

async fn head_start(is_accepted: Arc<AtomicBool>, handshake_timeout: Duration) {
    sleep(Duration::from_millis(limits::CONNECT_HEAD_START_MILLIS)).await;
    if is_accepted.load(Ordering::Relaxed) {
        sleep(handshake_timeout / 2).await;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use std::net::SocketAddr;

    use proto_model::Digest;
    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;
    use crate::{Step, Tls, Trust};

    fn bound() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket
    }

    async fn race_of(addresses: [SocketAddr; 2], secs: u64) -> Race {
        let tls = Tls::new(Trust::Digest(Digest::of(b"ca")), None).unwrap();
        let dialer = |address: SocketAddr| Dialer::new(&address.to_string(), tls.clone(), Duration::from_secs(secs));
        race(addresses.map(dialer).into(), |endpoint| endpoint).await
    }

    /// Whether a second address is dialled within `secs`, while `first` has an hour.
    async fn dials_beside(first: &TcpListener, secs: u64) -> bool {
        let second = bound().listen(8).unwrap();
        tokio::select! {
            ended = race_of([first.local_addr().unwrap(), second.local_addr().unwrap()], 3_600) => panic!("{ended:?}"),
            accepted = tokio::time::timeout(Duration::from_secs(secs), second.accept()) => accepted.is_ok(),
        }
    }

    #[tokio::test]
    async fn address_that_drops_packets_does_not_delay_the_next() {
        // Linux drops the packets for a listener whose queue is full, and a backlog of 0 holds one connection.
        let dropping = bound().listen(0).unwrap();
        let _queued = TcpStream::connect(dropping.local_addr().unwrap()).await.unwrap();
        assert!(dials_beside(&dropping, 60).await);
    }

    #[tokio::test]
    async fn busy_server_causes_no_second_handshake() {
        assert!(!dials_beside(&bound().listen(8).unwrap(), 1).await);
    }

    #[tokio::test]
    async fn each_address_has_its_own_cause() {
        let silent = bound().listen(8).unwrap();
        let refusing = bound();
        let ended = race_of([silent.local_addr().unwrap(), refusing.local_addr().unwrap()], 2).await;
        assert_eq!(Vec::from_iter(ended.failures.iter().map(|(_, error)| error.step)), [Step::Tls, Step::Tcp]);
    }
}
