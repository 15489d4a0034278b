//! Accepts TLS connections and serves gRPC on them.
//!
//! Each handshake has its own task and timeout, and HTTP/2 buffers are small. Handshakes and anonymous connections have
//! a pool each, so that neither can take the connections that spokes need. WebSocket connections share all limits.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use http_body_util::BodyExt as _;
use hub_listener::{BodyBudget, BodyError, Listener, Origin, Pool, Slot};
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use proto_dial::tunnel::Transport;
use proto_dial::{PRIORITY_PROTOCOL, requested_keepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, StartHandshake, TlsAcceptor};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service as _;
use tracing::{debug, warn};

use super::backlog::SpokeBacklog;
use super::spoke_connections::SpokeConnections;
use super::spoke_quota::{self, SpokeQuota};
use super::trust::{Trust, outdated};
use super::websocket::{self, WebSocketListener};
use crate::identity::{Name, Peer};
use crate::limits;
use crate::metrics::Metrics;
use crate::runtime::stopping;
use crate::when_woken::WhenWoken;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Timeout for one handshake, for the first request, and for the body of an anonymous request.
    pub handshake: Duration,
    /// Unfinished handshakes.
    pub handshakes: usize,
    /// Connections that have presented neither a certificate nor a token.
    pub anonymous: usize,
    /// How long a handshake or an anonymous connection is safe from being closed to make room.
    pub grace: Duration,
    /// Open connections, including those still in the handshake.
    pub connections: usize,
    /// The longest time that an idle connection goes without a ping, unless a spoke asks for its own interval.
    pub keepalive: Duration,
}

impl Limits {
    /// The limits of a process that may open `open_files` files. Connections must leave some for the log and for Git.
    pub fn new(keepalive: Duration, open_files: u64) -> Self {
        let Self { handshakes, anonymous, connections: wanted, .. } = Self::default();
        let available = open_files - limits::OPEN_FILES_RESERVED.min(open_files / 2);
        let connections = wanted.min(usize::try_from(available).unwrap_or(usize::MAX));
        if connections < limits::CONNECTIONS_EXPECTED_MIN {
            let needed = wanted as u64 + limits::OPEN_FILES_RESERVED;
            warn!(
                "the open file limit of {open_files} allows only {connections} connections; for more, raise the hard \
                 limit to {needed} (ulimit -Hn, or LimitNOFILE in a systemd unit)"
            );
        }
        let (handshakes, anonymous) = (handshakes.min(connections / 4), anonymous.min(connections / 4));
        Self { handshakes, anonymous, connections, keepalive, ..Self::default() }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(limits::TLS_HANDSHAKE_SECS_MAX),
            handshakes: limits::TLS_HANDSHAKES_MAX,
            anonymous: limits::ANONYMOUS_CONNECTIONS_MAX,
            grace: Duration::from_millis(limits::CONNECTION_GRACE_MILLIS),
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

/// An accepted socket, by its port.
enum Socket {
    Direct(TcpStream),
    WebSocket(TcpStream, Option<TlsAcceptor>),
}

struct Established {
    stream: Box<TlsStream<Transport>>,
    /// Its slot among the anonymous connections, if the client has no certificate.
    anonymous: Option<Slot>,
    /// The ping interval that the client asks for.
    keepalive: Option<Duration>,
}

/// The streams are boxed, because the connection's task would reserve their size for each function that they pass through.
enum Handshake {
    Established(Established),
    Deferred(Box<StartHandshake<Transport>>),
    HealthCheck,
}

pub struct Acceptor {
    trust: watch::Receiver<Trust>,
    routes: Routes,
    limits: Limits,
    anonymous: Pool,
    per_spoke: SpokeConnections,
    spokes: SpokeQuota,
    backlog: Arc<SpokeBacklog>,
    metrics: Arc<Metrics>,
    websocket: Option<WebSocketListener>,
    /// Serves replicas and operators.
    runtime: Handle,
    spoke_runtime: Handle,
}

impl Acceptor {
    pub fn new(trust: watch::Receiver<Trust>, routes: Routes, limits: Limits, metrics: Arc<Metrics>) -> Self {
        let anonymous = Pool::new(limits.anonymous, limits.grace);
        Self {
            trust,
            routes: routes.prepare(),
            limits,
            anonymous,
            per_spoke: SpokeConnections::default(),
            spokes: SpokeQuota::of(limits.connections),
            backlog: Arc::default(),
            metrics,
            websocket: None,
            runtime: Handle::current(),
            spoke_runtime: Handle::current(),
        }
    }

    #[must_use]
    pub fn with_websocket(self, websocket: Option<WebSocketListener>) -> Self {
        Self { websocket, ..self }
    }

    #[must_use]
    pub fn with_spoke_runtime(self, spoke_runtime: Handle) -> Self {
        Self { spoke_runtime, ..self }
    }

    #[must_use]
    pub fn with_backlog(self, backlog: Arc<SpokeBacklog>) -> Self {
        Self { backlog, ..self }
    }

    /// Accepts until `stop` becomes true, then drains connections for at most `limits::DRAIN_SECS_MAX`.
    pub async fn serve(mut self, listener: TcpListener, stop: watch::Receiver<bool>) {
        let handshakes = Pool::new(self.limits.handshakes, self.limits.grace);
        let mut websocket =
            self.websocket.take().map(|port| (Listener::new(port.socket, handshakes.clone()), port.tls));
        let (this, mut listener) = (Arc::new(self), Listener::new(listener, handshakes));
        let mut tasks = JoinSet::new();
        let mut stopped = stop.clone();
        loop {
            let accepted = tokio::select! {
                (socket, address, slot) = listener.accept() => (Socket::Direct(socket), address, slot),
                accepted = accept_websocket(websocket.as_mut()) => accepted,
                _ = stopped.wait_for(|stop| *stop) => break,
                Some(_) = tasks.join_next() => continue,
            };
            let (socket, address, handshake) = accepted;
            while tasks.try_join_next().is_some() {}
            if tasks.len() >= this.limits.connections
                && !handshake.displace_another()
                && (handshake.has_slow_origin() || !one_closes(&mut tasks).await)
            {
                // Dropping the socket closes it; the client retries later or at another replica.
                this.metrics.connections_refused.inc();
                continue;
            }
            let acceptor = Arc::clone(&this);
            let stop = stop.clone();
            tasks.spawn_on(
                async move { acceptor.connection(socket, address, handshake, stop).await },
                &this.spoke_runtime,
            );
        }
        drop((listener, websocket));
        let drained = async { while tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(Duration::from_secs(limits::DRAIN_SECS_MAX), drained).await;
    }

    async fn handshake(&self, socket: Socket, trust: &Trust, slot: Slot) -> io::Result<Handshake> {
        let (Socket::Direct(tcp) | Socket::WebSocket(tcp, _)) = &socket;
        let _ = tcp.set_nodelay(true);
        let steps = async {
            let transport: Transport = match socket {
                Socket::Direct(socket) => Box::new(socket),
                Socket::WebSocket(socket, tls) => match Box::pin(websocket::upgrade(socket, tls)).await? {
                    Some(tunnel) => tunnel,
                    None => return Ok(Handshake::HealthCheck),
                },
            };
            let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), transport).await?;
            let has_priority = start.client_hello().alpn().into_iter().flatten().any(|name| name == PRIORITY_PROTOCOL);
            if !has_priority && self.backlog.defers(slot.origin(), Instant::now()) {
                return Ok(Handshake::Deferred(Box::new(start)));
            }
            self.answer_hello(start, trust, slot.origin()).await.map(Handshake::Established)
        };
        // The time in the queue does not count against the timeout.
        slot.wait_for_turn().await;
        let ended = slot.run(tokio::time::timeout(self.limits.handshake, steps)).await;
        ended.ok_or_else(|| io::Error::other("closed to make room for another handshake"))??
    }

    async fn answer_hello(
        &self,
        start: StartHandshake<Transport>,
        trust: &Trust,
        origin: Origin,
    ) -> io::Result<Established> {
        let keepalive = start.client_hello().alpn().into_iter().flatten().find_map(requested_keepalive);
        let stream = start.into_stream(Arc::clone(&trust.config)).await?;
        let is_anonymous = stream.get_ref().1.peer_certificates().is_none();
        let anonymous = if is_anonymous { Some(self.anonymous.admit(origin).await) } else { None };
        Ok(Established { stream: Box::new(stream), anonymous, keepalive })
    }

    /// `None` if there is no connection to serve.
    async fn establish(&self, socket: Socket, address: SocketAddr, trust: &Trust, slot: Slot) -> Option<Established> {
        let origin = slot.origin();
        let established = async {
            match self.handshake(socket, trust, slot).await? {
                Handshake::Established(established) => Ok(Some(established)),
                Handshake::HealthCheck => Ok(None),
                Handshake::Deferred(start) => {
                    if !self.backlog.wait_for_room().await {
                        self.metrics.connections_refused.inc();
                        return Ok(None);
                    }
                    let answer = self.answer_hello(*start, trust, origin);
                    tokio::time::timeout(self.limits.handshake, answer).await?.map(Some)
                }
            }
        };
        established.await.unwrap_or_else(|error| {
            self.metrics.handshakes_failed.inc();
            debug!(%address, %error, "TLS handshake failed");
            None
        })
    }

    async fn connection(&self, socket: Socket, address: SocketAddr, slot: Slot, stop: watch::Receiver<bool>) {
        let mut changes = self.trust.clone();
        let trust = changes.borrow_and_update().clone();
        // Boxed, so that an established connection does not keep the memory of its handshake.
        let Some(established) = Box::pin(self.establish(socket, address, &trust, slot)).await else { return };
        let Established { stream, anonymous, keepalive } = established;
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        let peer = leaf.as_ref().and_then(|leaf| {
            let peer = Peer::of(std::slice::from_ref(leaf), trust.authority.hub_id())?;
            Some(Arc::new(Peer { ca_serial: trust.serial_of(leaf), is_metered: keepalive.is_some(), ..peer }))
        });
        let is_spoke = peer.as_ref().is_some_and(|peer| matches!(peer.name, Name::Cluster(_)));
        let counted = peer.as_ref().filter(|_| is_spoke).map(|peer| self.per_spoke.add(peer));
        if matches!(counted, Some(None)) {
            self.metrics.connections_refused.inc();
            debug!(%address, "closed a connection of a spoke that has too many");
            return;
        }
        self.metrics.connections.inc();
        let place = is_spoke.then(|| self.spokes.admit(&self.metrics));
        let is_turned_away = matches!(place, Some(None));
        let ca = trust.authority.sealed().and_then(|_| trust.authority.digest().to_string().parse().ok());
        let remote = Remote { address, peer };
        let budget = anonymous.clone().map(|slot| BodyBudget::new(slot, limits::ANONYMOUS_BODIES_BYTES_MAX));
        let budget = budget.map(|budget| (budget, self.limits.handshake));
        let service =
            WithRemote { routes: self.routes.clone(), remote, ca, budget, is_turned_away, has_request: Arc::default() };
        let (close, closing) = watch::channel(false);
        let cut_off = std::pin::pin!(async {
            let drain = outdated(changes, leaf, is_spoke, &self.metrics).await;
            close.send_replace(true);
            tokio::time::sleep(drain).await;
        });
        // Dropping the set closes the connection.
        let mut serving = JoinSet::new();
        let runtime = if is_spoke { &self.spoke_runtime } else { &self.runtime };
        let ping = keepalive.filter(|_| is_spoke).unwrap_or_else(|| ping_interval(self.limits.keepalive));
        serving.spawn_on(serve_http(stream, service, self.limits.handshake, ping, [stop, closing]), runtime);
        tokio::select! {
            ended = serving.join_next() => if let Some(Ok(Err(error))) = ended {
                debug!(%address, %error, "connection ended");
            },
            () = WhenWoken::new(cut_off) => debug!(%address, "closed a connection after a change of the CA"),
            () = evicted(anonymous) => {
                self.metrics.connections_refused.inc();
                debug!(%address, "closed an anonymous connection to make room for another");
            }
        }
        self.metrics.connections.dec();
    }
}

/// Never resolves without a listener. Cancel safe.
async fn accept_websocket(port: Option<&mut (Listener, Option<TlsAcceptor>)>) -> (Socket, SocketAddr, Slot) {
    let Some((listener, tls)) = port else { return std::future::pending().await };
    let (socket, address, slot) = listener.accept().await;
    (Socket::WebSocket(socket, tls.clone()), address, slot)
}

/// Spokes that are being turned away can fill the reserve for a moment, and the next client may be a replica.
async fn one_closes(connections: &mut JoinSet<()>) -> bool {
    let wait = Duration::from_millis(limits::CONNECTION_WAIT_MILLIS_MAX);
    tokio::time::timeout(wait, connections.join_next()).await.is_ok()
}

async fn evicted(slot: Option<Slot>) {
    match slot {
        Some(slot) => Box::pin(slot.evicted()).await,
        None => std::future::pending().await,
    }
}

/// Either of the `stop` signals shuts the connection down gracefully.
async fn serve_http(
    stream: Box<TlsStream<Transport>>,
    service: WithRemote,
    request_timeout: Duration,
    ping: Duration,
    mut stop: [watch::Receiver<bool>; 2],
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
        .max_concurrent_streams(if is_replica {
            limits::REPLICA_STREAMS_MAX
        } else {
            limits::STREAMS_PER_CONNECTION_MAX
        })
        .max_header_list_size(limits::HEADER_BYTES_MAX)
        .max_send_buf_size(send_buffer)
        .keep_alive_interval(ping)
        .keep_alive_timeout(Duration::from_secs(limits::SYNC_PING_TIMEOUT_SECS));
    let connection = http.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let stopped = async {
        // A dropped sender also means that the hub stopped.
        let [hub, own] = &mut stop;
        tokio::select! {
            () = stopping(hub) => {}
            () = stopping(own) => {}
        }
    };
    let stopped = std::pin::pin!(stopped);
    let mut stopped = WhenWoken::new(stopped);
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = &mut stopped => connection.as_mut().graceful_shutdown(),
        () = tokio::time::sleep(request_timeout) => {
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
    let jitter = Duration::from_millis(crate::rate_limit::random_below(range_millis));
    longest.mul_f64(1.0 - jitter.as_secs_f64() / limits::SYNC_PING_SECS_MAX as f64)
}

#[derive(Clone)]
struct WithRemote {
    routes: Routes,
    remote: Remote,
    /// The value of [`proto_wire::CURRENT_CA`], as of the handshake.
    ca: Option<HeaderValue>,
    /// The limits on the size and duration of request bodies, if the client has no certificate.
    budget: Option<(BodyBudget, Duration)>,
    is_turned_away: bool,
    has_request: Arc<AtomicBool>,
}

impl hyper::service::Service<hyper::Request<Incoming>> for WithRemote {
    type Response = hyper::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: hyper::Request<Incoming>) -> Self::Future {
        // This does not count as a request, so the connection times out if the spoke keeps it.
        if self.is_turned_away {
            return Box::pin(std::future::ready(Ok(spoke_quota::refusal().into_http())));
        }
        self.has_request.store(true, Ordering::Relaxed);
        let mut request = match &self.budget {
            Some((budget, timeout)) => {
                budget.limit(request).map(|body| Body::new(body.with_timeout(*timeout).map_err(to_status)))
            }
            None => request.map(Body::new),
        };
        request.extensions_mut().insert(self.remote.clone());
        let (mut routes, ca) = (self.routes.clone(), self.ca.clone());
        Box::pin(async move {
            let mut response = routes.call(request).await?;
            if let Some(ca) = ca {
                response.headers_mut().insert(proto_wire::CURRENT_CA, ca);
            }
            Ok(response)
        })
    }
}

fn to_status(error: BodyError) -> Status {
    match error {
        BodyError::TooLarge(_) => Status::resource_exhausted(error.to_string()),
        BodyError::TooSlow => Status::deadline_exceeded(error.to_string()),
        BodyError::Transport(error) => Status::from_error(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_stay_below_the_open_file_limit() {
        let of = |open_files| {
            let Limits { connections, handshakes, anonymous, .. } = Limits::new(Duration::ZERO, open_files);
            (connections, handshakes, anonymous)
        };
        assert_eq!(of(1_024), (512, 128, 128));
        assert_eq!(of(4_096), (2_096, 524, 524));
        assert_eq!([of(20_000), of(u64::MAX)], [(18_000, 2_048, 600), (27_000, 2_048, 600)]);
    }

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
