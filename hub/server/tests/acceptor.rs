//! Tests the TLS acceptor over real sockets: idle clients, connection limits, foreign CAs and certificate renewal.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_server::identity::{Authority, Name, Role};
use hub_server::limits;
use hub_server::metrics::Metrics;
use hub_server::tls::{self, Acceptor, Certificate, Limits, SpokeBacklog, Trust};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::service::Routes;

const HUB: &str = "0123456789abcdef0123456789abcdef";
const TIMEOUT: Duration = Duration::from_secs(20);
/// The handshake timeout of the tests that wait it out. Their well-behaved clients must meet it on a busy machine.
const HANDSHAKE: Duration = Duration::from_secs(3);

struct Server {
    authority: Arc<Authority>,
    certificate: Arc<Certificate>,
    address: SocketAddr,
    metrics: Arc<Metrics>,
    backlog: Arc<SpokeBacklog>,
    stop: watch::Sender<bool>,
}

async fn server(limits: Limits) -> Server {
    let now = SystemTime::now();
    let authority = Arc::new(Authority::create(HUB, now).unwrap().0);
    let (certificate, _) = Certificate::make(&authority, &[], now).unwrap();
    let config = tls::config(&authority, Arc::clone(&certificate)).unwrap();
    let metrics = Arc::new(Metrics::default());
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = watch::channel(false);
    let (_, trust) = watch::channel(Trust { config, authority: Arc::clone(&authority) });
    let backlog = Arc::new(SpokeBacklog::default());
    let acceptor =
        Acceptor::new(trust, Routes::default(), limits, Arc::clone(&metrics)).with_backlog(Arc::clone(&backlog));
    tokio::spawn(acceptor.serve(listener, stopped));
    Server { authority, certificate, address, metrics, backlog, stop }
}

fn client(trusted: &Authority, signer: Option<&Authority>) -> TlsConnector {
    client_named(trusted, signer, &Name::Operator { role: Role::Admin, name: "ann".into() })
}

fn client_named(trusted: &Authority, signer: Option<&Authority>, name: &Name) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    for root in trusted.roots() {
        roots.add(root.clone()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match signer {
        None => builder.with_no_client_auth(),
        Some(signer) => {
            let (certificate, key) = signer.issue(name, SystemTime::now()).unwrap();
            let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsConnector::from(Arc::new(config))
}

async fn connect(connector: &TlsConnector, address: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
    let socket = TcpStream::connect(address).await?;
    connector.connect(ServerName::try_from("drover-hub").unwrap(), socket).await
}

/// Whether the server answers the HTTP/2 preface with a SETTINGS frame.
async fn is_served(stream: &mut TlsStream<TcpStream>) -> bool {
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    if stream.write_all(preface).await.is_err() {
        return false;
    }
    let mut head = [0; 9];
    let read = timeout(TIMEOUT, stream.read_exact(&mut head)).await.expect("a response or EOF");
    read.is_ok() && head[3] == 4
}

/// Waits until the server closes the socket.
async fn is_closed(mut socket: TcpStream) {
    let mut bytes = [0; 64];
    loop {
        let read = timeout(TIMEOUT, socket.read(&mut bytes)).await.expect("the server closes");
        if matches!(read, Ok(0) | Err(_)) {
            return;
        }
    }
}

#[tokio::test]
async fn closes_idle_client_while_serving_others() {
    let limits = Limits { handshake: HANDSHAKE, ..Limits::default() };
    let server = server(limits).await;
    let silent = TcpStream::connect(server.address).await.unwrap();
    let mut other = connect(&client(&server.authority, None), server.address).await.unwrap();
    assert!(is_served(&mut other).await);
    is_closed(silent).await;
    assert_eq!(server.metrics.handshakes_failed.get(), 1);
}

#[tokio::test]
async fn long_backlog_defers_handshakes_except_those_of_operators() {
    let server = server(Limits::default()).await;
    let since = Instant::now().checked_sub(Duration::from_secs(limits::BACKLOG_WAIT_SECS)).unwrap();
    let waiting = Vec::from_iter((0..limits::BACKLOG_SPOKES_MIN).map(|_| server.backlog.enter(since)));
    let spoke = client(&server.authority, None);
    let mut attempts = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let (connector, address) = (spoke.clone(), server.address);
        attempts.spawn(async move { connect(&connector, address).await.is_ok() });
    }
    let operator = proto_dial::Tls::new(proto_dial::Trust::Roots(&server.authority.trusted_pem()), None).unwrap();
    let operator = operator.with_priority().connector();
    for _ in 0..20 {
        assert!(is_served(&mut connect(&operator, server.address).await.unwrap()).await);
    }
    let deferred = attempts.join_all().await.into_iter().filter(|has_connected| !has_connected).count();
    assert!(deferred > 0);
    assert_eq!(server.metrics.connections_refused.get(), deferred as u64);
    drop(waiting);
    assert!(is_served(&mut connect(&spoke, server.address).await.unwrap()).await);
}

#[tokio::test]
async fn new_handshake_evicts_an_idle_one() {
    let limits = Limits { handshake: 10 * TIMEOUT, handshakes: 2, ..Limits::default() };
    let server = server(limits).await;
    let mut silent = Vec::new();
    for _ in 0..2 {
        silent.push(TcpStream::connect(server.address).await.unwrap());
    }
    let connector = client(&server.authority, None);
    let late = timeout(TIMEOUT, connect(&connector, server.address)).await;
    assert!(is_served(&mut late.expect("a handshake slot is freed").unwrap()).await);
    is_closed(silent.remove(0)).await;
    assert_eq!(server.metrics.handshakes_failed.get(), 1);
}

async fn socket_of_another_site(address: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    socket.connect(address).await.unwrap()
}

/// No timer expires during the test, so a client that had to wait would never be served.
#[tokio::test]
async fn site_that_fills_the_port_does_not_delay_another() {
    let never = 10 * TIMEOUT;
    // The site reaches the limit of the queue in the first round, and that of all connections in the second.
    for (connections, flood) in [(1_000, 150), (50, 50)] {
        let limits =
            Limits { handshake: never, grace: never, handshakes: 8, anonymous: 8, connections, ..Limits::default() };
        let server = server(limits).await;
        let connector = client(&server.authority, None);
        let (mut anonymous, mut silent) = (Vec::new(), Vec::new());
        for _ in 0..limits.anonymous {
            let socket = socket_of_another_site(server.address).await;
            let mut stream = connector.connect(ServerName::try_from("drover-hub").unwrap(), socket).await.unwrap();
            assert!(is_served(&mut stream).await, "a site that is alone has the whole pool");
            anonymous.push(stream);
        }
        for _ in 0..flood {
            silent.push(socket_of_another_site(server.address).await);
        }
        is_closed(silent.pop().unwrap()).await;
        let quiet = timeout(TIMEOUT, connect(&connector, server.address)).await.expect("the handshake does not wait");
        assert!(is_served(&mut quiet.unwrap()).await, "{connections} connections");
    }
}

#[tokio::test]
async fn one_spoke_has_a_limited_number_of_connections() {
    let server = server(Limits { handshake: 10 * TIMEOUT, ..Limits::default() }).await;
    let [noisy, successor] =
        [(); 2].map(|()| client_named(&server.authority, Some(&server.authority), &Name::Cluster("a".into())));
    let open = async |connector: &TlsConnector| {
        let mut stream = connect(connector, server.address).await.ok()?;
        is_served(&mut stream).await.then_some(stream)
    };
    let mut streams = Vec::new();
    for _ in 0..limits::CONNECTIONS_PER_SPOKE_MAX {
        streams.push(open(&noisy).await.unwrap());
    }
    assert!(open(&noisy).await.is_none());
    assert!(open(&successor).await.is_some());
    streams.pop();
    timeout(TIMEOUT, async { while open(&noisy).await.is_none() {} })
        .await
        .expect("a closed connection stops counting");
}

#[tokio::test]
async fn anonymous_connection_evicts_only_another_anonymous_one() {
    let server =
        server(Limits { handshake: 10 * TIMEOUT, anonymous: 1, grace: Duration::ZERO, ..Limits::default() }).await;
    let mut known = connect(&client(&server.authority, Some(&server.authority)), server.address).await.unwrap();
    assert!(is_served(&mut known).await);
    let connector = client(&server.authority, None);
    let mut first = connect(&connector, server.address).await.unwrap();
    assert!(is_served(&mut first).await);
    let mut second = connect(&connector, server.address).await.unwrap();
    assert!(is_served(&mut second).await);
    timeout(TIMEOUT, first.read_to_end(&mut Vec::new())).await.expect("the server closes").ok();
    assert_eq!((server.metrics.connections_refused.get(), server.metrics.connections.get()), (1, 2));
}

#[tokio::test]
async fn closes_connections_that_send_no_request() {
    let limits = Limits { handshake: HANDSHAKE, ..Limits::default() };
    let server = server(limits).await;
    let connector = client(&server.authority, None);
    let silent = connect(&connector, server.address).await.unwrap();
    let mut http2 = connect(&connector, server.address).await.unwrap();
    // This client speaks HTTP/2 but sends no request.
    assert!(is_served(&mut http2).await);
    for mut idle in [silent, http2] {
        let mut rest = Vec::new();
        timeout(TIMEOUT, idle.read_to_end(&mut rest)).await.expect("the server closes").ok();
    }
    let all_gone = async {
        while server.metrics.connections.get() > 0 {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, all_gone).await.expect("the connections are released");
}

#[tokio::test]
async fn closes_connections_above_the_limit() {
    let server = server(Limits { connections: 1, ..Limits::default() }).await;
    let connector = client(&server.authority, None);
    let mut first = connect(&connector, server.address).await.unwrap();
    assert!(is_served(&mut first).await);
    is_closed(TcpStream::connect(server.address).await.unwrap()).await;
    assert_eq!(server.metrics.connections_refused.get(), 1);
    // Closing the connection frees its slot.
    drop(first);
    let next = async {
        loop {
            if let Ok(mut stream) = connect(&connector, server.address).await
                && is_served(&mut stream).await
            {
                return;
            }
        }
    };
    timeout(TIMEOUT, next).await.expect("a connection slot is freed");
}

#[tokio::test]
async fn rejects_foreign_ca() {
    let server = server(Limits::default()).await;
    let (other, _) = Authority::create(HUB, SystemTime::now()).unwrap();
    assert!(
        connect(&client(&other, None), server.address).await.is_err(),
        "a client that trusts another CA refuses this server"
    );
    // With TLS 1.3, a client learns of the rejection only when it reads.
    let mut foreign = connect(&client(&server.authority, Some(&other)), server.address).await.unwrap();
    assert!(!is_served(&mut foreign).await, "a certificate of another CA");
    let mut known = connect(&client(&server.authority, Some(&server.authority)), server.address).await.unwrap();
    assert!(is_served(&mut known).await);
}

#[tokio::test]
async fn renews_certificate_without_dropping_connections() {
    let server = server(Limits::default()).await;
    let connector = client(&server.authority, None);
    let leaf = |stream: &TlsStream<TcpStream>| stream.get_ref().1.peer_certificates().unwrap()[0].to_vec();
    let mut before = connect(&connector, server.address).await.unwrap();
    server.certificate.renew(&server.authority, &[], SystemTime::now()).unwrap();
    // Use a new client, because a resumed session would show the old certificate.
    let after = connect(&client(&server.authority, None), server.address).await.unwrap();
    assert_ne!(leaf(&before), leaf(&after));
    assert!(is_served(&mut before).await);
}

#[tokio::test]
async fn connections_end_when_the_hub_stops() {
    let server = server(Limits::default()).await;
    let mut stream = connect(&client(&server.authority, None), server.address).await.unwrap();
    assert!(is_served(&mut stream).await);
    server.stop.send_replace(true);
    let mut rest = Vec::new();
    timeout(TIMEOUT, stream.read_to_end(&mut rest)).await.expect("the server closes").ok();
}
