//! Accepts TLS connections and serves gRPC on them.
//!
//! Each handshake has its own task and timeout. Handshakes and connections are capped, and HTTP/2 buffers are small.

use std::convert::Infallible;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use proto_model::limits;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service as _;
use tracing::debug;

use crate::identity::{Name, Peer};
use crate::metrics::Metrics;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Timeout for one handshake.
    pub handshake: Duration,
    /// Concurrent handshakes.
    pub handshakes: usize,
    /// Open connections, including those still in the handshake.
    pub connections: usize,
    /// The longest time that an idle connection goes without a ping.
    pub keepalive: Duration,
}

impl Limits {
    pub fn new(keepalive: Duration) -> Self {
        Self { keepalive, ..Self::default() }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(limits::TLS_HANDSHAKE_SECS_MAX),
            handshakes: limits::TLS_HANDSHAKES_MAX,
            connections: limits::CONNECTIONS_MAX,
            keepalive: Duration::from_secs(limits::SYNC_PING_SECS_MAX),
        }
    }
}

/// The client of a connection, attached to every request as an extension.
#[derive(Clone, Debug)]
pub struct Remote {
    pub address: SocketAddr,
    /// `None` if the client presented no certificate of this hub.
    pub peer: Option<Arc<Peer>>,
}

pub struct Acceptor {
    tls: Arc<ServerConfig>,
    hub_id: Arc<str>,
    routes: Routes,
    limits: Limits,
    metrics: Arc<Metrics>,
}

impl Acceptor {
    pub fn new(tls: Arc<ServerConfig>, hub_id: &str, routes: Routes, limits: Limits, metrics: Arc<Metrics>) -> Self {
        Self { tls, hub_id: hub_id.into(), routes: routes.prepare(), limits, metrics }
    }

    /// Accepts until `stop` becomes true, then drains connections for at most `limits::DRAIN_SECS_MAX`.
    pub async fn serve(self, listener: TcpListener, stop: watch::Receiver<bool>) {
        let this = Arc::new(self);
        let handshakes = Arc::new(Semaphore::new(this.limits.handshakes));
        let connections = Arc::new(Semaphore::new(this.limits.connections));
        let mut tasks = JoinSet::new();
        let mut stopped = stop.clone();
        loop {
            let accepted = tokio::select! {
                accepted = this.next(&listener, &handshakes) => accepted,
                _ = stopped.wait_for(|stop| *stop) => break,
                Some(_) = tasks.join_next() => continue,
            };
            let (socket, address, handshake) = accepted;
            let Ok(connection) = Arc::clone(&connections).try_acquire_owned() else {
                // Dropping the socket closes it; the client retries later or at another replica.
                this.metrics.connections_refused.inc();
                continue;
            };
            let this = Arc::clone(&this);
            let stop = stop.clone();
            tasks.spawn(async move {
                this.connection(socket, address, handshake, stop).await;
                drop(connection);
            });
        }
        drop(listener);
        let drained = async { while tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(Duration::from_secs(limits::DRAIN_SECS_MAX), drained).await;
    }

    /// Waits for a handshake permit, then accepts a socket. A silent client holds the permit until the handshake
    /// timeout.
    async fn next(
        &self,
        listener: &TcpListener,
        handshakes: &Arc<Semaphore>,
    ) -> (TcpStream, SocketAddr, Option<OwnedSemaphorePermit>) {
        // The semaphore is never closed.
        let permit = Arc::clone(handshakes).acquire_owned().await.ok();
        loop {
            match listener.accept().await {
                Ok((socket, address)) => return (socket, address, permit),
                Err(error) => {
                    // Out of file descriptors, or the client already disconnected. Do not spin.
                    debug!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }

    async fn connection(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        handshake: Option<OwnedSemaphorePermit>,
        stop: watch::Receiver<bool>,
    ) {
        let _ = socket.set_nodelay(true);
        let accept = TlsAcceptor::from(Arc::clone(&self.tls)).accept(socket);
        let stream = match tokio::time::timeout(self.limits.handshake, accept).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                self.metrics.handshakes_failed.inc();
                debug!(%address, %error, "TLS handshake failed");
                return;
            }
            Err(_) => {
                self.metrics.handshakes_failed.inc();
                debug!(%address, "TLS handshake timed out");
                return;
            }
        };
        drop(handshake);
        self.metrics.connections.inc();
        let remote = Remote { address, peer: self.peer(&stream) };
        let service = WithRemote { routes: self.routes.clone(), remote, has_request: Arc::default() };
        if let Err(error) = serve_http(stream, service, self.limits, stop).await {
            debug!(%address, %error, "connection ended");
        }
        self.metrics.connections.dec();
    }

    fn peer(&self, stream: &TlsStream<TcpStream>) -> Option<Arc<Peer>> {
        let chain = stream.get_ref().1.peer_certificates()?;
        Peer::of(chain, &self.hub_id).map(Arc::new)
    }
}

async fn serve_http(
    stream: TlsStream<TcpStream>,
    service: WithRemote,
    Limits { handshake: request_timeout, keepalive, .. }: Limits,
    mut stop: watch::Receiver<bool>,
) -> Result<(), hyper::Error> {
    let has_request = Arc::clone(&service.has_request);
    let is_replica = service.remote.peer.as_ref().is_some_and(|peer| matches!(peer.name, Name::Replica(_)));
    // Spokes are numerous and receive little data; replicas are few and exchange whole bodies.
    let (window, send_buffer) = match is_replica {
        true => (limits::REPLICA_WINDOW_BYTES, limits::REPLICA_WINDOW_BYTES as usize),
        false => (limits::SYNC_WINDOW_BYTES, limits::SYNC_SEND_BUFFER_BYTES),
    };
    let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX)
        .max_header_list_size(limits::HEADER_BYTES_MAX)
        .max_send_buf_size(send_buffer)
        .keep_alive_interval(ping_interval(keepalive))
        .keep_alive_timeout(Duration::from_secs(limits::SYNC_PING_TIMEOUT_SECS));
    let connection = http.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let stopped = async {
        // A dropped sender also means that the hub stopped.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    let mut stopped = std::pin::pin!(stopped);
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = stopped.as_mut() => connection.as_mut().graceful_shutdown(),
        () = tokio::time::sleep(request_timeout) => {
            // A handshake needs no certificate, so close connections that send no request: they would take a spoke's
            // slot.
            if !has_request.load(Ordering::Relaxed) {
                debug!("closing a connection that sent no request in time");
                return Ok(());
            }
            tokio::select! {
                ended = connection.as_mut() => return ended,
                () = stopped => connection.as_mut().graceful_shutdown(),
            }
        }
    }
    connection.await
}

/// At most `longest`. The jitter keeps connections from being pinged all at once.
fn ping_interval(longest: Duration) -> Duration {
    let range_millis = (limits::SYNC_PING_SECS_MAX - limits::SYNC_PING_SECS_MIN) * 1000;
    let jitter = Duration::from_millis(crate::rate_limit::jitter_millis(range_millis));
    longest.mul_f64(1.0 - jitter.as_secs_f64() / limits::SYNC_PING_SECS_MAX as f64)
}

#[derive(Clone)]
struct WithRemote {
    routes: Routes,
    remote: Remote,
    has_request: Arc<AtomicBool>,
}

impl hyper::service::Service<hyper::Request<Incoming>> for WithRemote {
    type Response = hyper::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: hyper::Request<Incoming>) -> Self::Future {
        self.has_request.store(true, Ordering::Relaxed);
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(self.remote.clone());
        let mut routes = self.routes.clone();
        Box::pin(async move { routes.call(request).await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pings_are_spread_below_the_keepalive_setting() {
        for (longest, range_millis) in
            [(Limits::default().keepalive, 15_000..=25_000), (Duration::from_secs(5), 3_000..=5_000)]
        {
            let millis: Vec<u128> = (0..100).map(|_| ping_interval(longest).as_millis()).collect();
            assert!(millis.iter().all(|one| range_millis.contains(one)), "{millis:?}");
            assert!(millis.iter().any(|one| *one != millis[0]), "{millis:?}");
        }
    }
}
