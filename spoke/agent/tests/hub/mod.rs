//! A minimal fake hub: it signs every certificate request and lets the test drive each stream.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto_dial::SERVER_NAME;
use proto_model::Digest;
use proto_model::delta::{Hello, ToHub, ToSpoke};
use proto_model::token::JoinToken;
use proto_wire::enroll::enroll_server::{Enroll, EnrollServer};
use proto_wire::enroll::{JoinRequest, JoinResponse, RenewRequest};
use proto_wire::sync::sync_server::{Sync, SyncServer};
use proto_wire::sync::{HubMessage, SpokeMessage};
use proto_wire::{to_hub, to_spoke};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair,
};
use spoke_agent::{Config, Managed, RunError};
use spoke_core::port::Cluster;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

const TIMEOUT: Duration = Duration::from_secs(240);
const SECRET: &str = "swordfish";

/// The hub's side of one stream.
pub(crate) struct Session {
    pub(crate) hello: Hello,
    send: mpsc::Sender<Result<HubMessage, Status>>,
    received: mpsc::UnboundedReceiver<ToHub>,
}

impl Session {
    pub(crate) async fn send(&self, message: ToSpoke) {
        self.send_all(&[message]).await;
    }

    pub(crate) async fn send_all(&self, messages: &[ToSpoke]) {
        self.try_send_all(messages).await.expect("the stream ended");
    }

    /// `None` if the stream has ended. Encodes all messages first, so that they are sent as fast as possible.
    pub(crate) async fn try_send_all(&self, messages: &[ToSpoke]) -> Option<()> {
        let encoded: Vec<_> = messages.iter().flat_map(|message| to_spoke::encode(message).unwrap()).collect();
        for message in encoded {
            self.send.send(Ok(message)).await.ok()?;
        }
        Some(())
    }

    pub(crate) async fn welcome(&self, token: &str) {
        self.send(welcome(token)).await;
    }

    /// Skips messages until `extract` returns a value.
    pub(crate) async fn receive<T>(&mut self, extract: impl Fn(ToHub) -> Option<T>) -> T {
        self.try_receive(extract).await.expect("the stream ended")
    }

    /// `None` if the stream ends first.
    pub(crate) async fn try_receive<T>(&mut self, extract: impl Fn(ToHub) -> Option<T>) -> Option<T> {
        timeout(TIMEOUT, async {
            loop {
                if let Some(found) = extract(self.received.recv().await?) {
                    return Some(found);
                }
            }
        })
        .await
        .expect("timed out waiting for the expected message")
    }

    /// Waits until the spoke closes the stream.
    pub(crate) async fn closed(mut self) {
        timeout(TIMEOUT, async { while self.received.recv().await.is_some() {} })
            .await
            .expect("the spoke did not close the stream");
    }
}

pub(crate) fn welcome(token: &str) -> ToSpoke {
    ToSpoke::Welcome {
        session_token: token.as_bytes().to_vec(),
        want_holding: false,
        want_reports: false,
        want_recount: false,
        addresses: Vec::new(),
    }
}

struct State {
    issuer: Issuer<'static, KeyPair>,
    ca_pem: String,
    joins: Mutex<Vec<String>>,
    renewals: Mutex<u32>,
    refuse_joins: Mutex<bool>,
    refused: Notify,
    sessions: mpsc::UnboundedSender<Session>,
}

impl State {
    fn chain(&self, csr: &[u8], ago_secs: u64, left_secs: u64) -> String {
        let csr = std::str::from_utf8(csr).unwrap();
        let mut request = CertificateSigningRequestParams::from_pem(csr).unwrap();
        let now = SystemTime::now();
        request.params.not_before = (now - Duration::from_secs(ago_secs)).into();
        request.params.not_after = (now + Duration::from_secs(left_secs)).into();
        request.params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        request.signed_by(&self.issuer).unwrap().pem()
    }

    fn sign(&self, csr: &[u8]) -> JoinResponse {
        JoinResponse {
            certificates: self.chain(csr, 60, 6000).into(),
            roots: self.ca_pem.clone().into(),
            hub_id: "0123".into(),
            incarnation: 1,
        }
    }
}

#[derive(Clone)]
struct Service(Arc<State>);

#[tonic::async_trait]
impl Enroll for Service {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let request = request.into_inner();
        if request.secret != SECRET || *self.0.refuse_joins.lock() {
            self.0.refused.notify_one();
            return Err(Status::permission_denied("no such token"));
        }
        self.0.joins.lock().push(request.cluster);
        Ok(Response::new(self.0.sign(&request.csr)))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<JoinResponse>, Status> {
        *self.0.renewals.lock() += 1;
        Ok(Response::new(self.0.sign(&request.into_inner().csr)))
    }
}

#[tonic::async_trait]
impl Sync for Service {
    type ConnectStream = ReceiverStream<Result<HubMessage, Status>>;

    async fn connect(
        &self,
        request: Request<Streaming<SpokeMessage>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        if request.peer_certs().is_none_or(|chain| chain.is_empty()) {
            return Err(Status::unauthenticated("a certificate is needed"));
        }
        let mut messages = request.into_inner();
        let (send, responses) = mpsc::channel(1);
        let (forward, received) = mpsc::unbounded_channel();
        let sessions = self.0.sessions.clone();
        let mut streams = Some((send, received));
        tokio::spawn(async move {
            let mut reader = to_hub::Reader::default();
            while let Ok(Some(message)) = messages.message().await {
                match reader.accept(message).expect("the spoke sends valid messages") {
                    None => {}
                    Some(ToHub::Hello(hello)) => {
                        let (send, received) = streams.take().expect("one Hello per stream");
                        let _ = sessions.send(Session { hello, send, received });
                    }
                    Some(message) => drop(forward.send(message)),
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(responses)))
    }
}

pub(crate) struct Hub {
    state: Arc<State>,
    ca: Digest,
    address: SocketAddr,
    sessions: mpsc::UnboundedReceiver<Session>,
    // A separate runtime, so that the server can be killed together with its connections.
    server: Option<Runtime>,
}

impl Hub {
    pub(crate) async fn start() -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let ca = params.self_signed(&key).unwrap();
        let (ca_pem, digest) = (ca.pem(), Digest::of(ca.der()));
        let issuer = Issuer::new(params, key);
        let (sessions, accepted) = mpsc::unbounded_channel();
        let state = Arc::new(State {
            issuer,
            ca_pem,
            joins: Mutex::default(),
            renewals: Mutex::default(),
            refuse_joins: Mutex::default(),
            refused: Notify::new(),
            sessions,
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = Some(serve(Arc::clone(&state), listener));
        Self { state, ca: digest, address, sessions: accepted, server }
    }

    pub(crate) fn token(&self, id: &str) -> JoinToken {
        JoinToken { addresses: vec![self.address.to_string()], ca: self.ca, id: id.into(), secret: SECRET.into() }
    }

    pub(crate) fn refuse_joins(&self, refuse: bool) {
        *self.state.refuse_joins.lock() = refuse;
    }

    /// Waits until a join was refused.
    pub(crate) async fn refused(&self) {
        timeout(TIMEOUT, self.state.refused.notified()).await.expect("no join request was refused");
    }

    pub(crate) fn joins(&self) -> Vec<String> {
        self.state.joins.lock().clone()
    }

    pub(crate) fn renewals(&self) -> u32 {
        *self.state.renewals.lock()
    }

    /// Issues a currently valid certificate.
    pub(crate) fn sign(&self, csr: &[u8]) -> Vec<u8> {
        self.state.sign(csr).certificates.to_vec()
    }

    /// Issues a certificate for `key` that became valid `ago_secs` ago and expires in `left_secs`.
    pub(crate) fn sign_aged(&self, key: &str, ago_secs: u64, left_secs: u64) -> String {
        self.state.chain(request(key).as_bytes(), ago_secs, left_secs)
    }

    /// Waits for the next stream and its Hello.
    pub(crate) async fn accept(&mut self) -> Session {
        timeout(TIMEOUT, self.sessions.recv()).await.expect("no spoke connected").unwrap()
    }

    /// Simulates a crash and a restart at the same address.
    pub(crate) async fn restart(&mut self) {
        self.kill();
        let listener = loop {
            // Retry until the kernel has released the port.
            match TcpListener::bind(self.address).await {
                Ok(listener) => break listener,
                Err(_) => tokio::task::yield_now().await,
            }
        };
        self.server = Some(serve(Arc::clone(&self.state), listener));
    }

    fn kill(&mut self) {
        if let Some(server) = self.server.take() {
            server.shutdown_background();
        }
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Creates a certificate signing request for a key. Both are PEM.
pub(crate) fn request(key: &str) -> String {
    let key = KeyPair::from_pem(key).unwrap();
    CertificateParams::default().serialize_request(&key).unwrap().pem().unwrap()
}

fn serve(state: Arc<State>, listener: TcpListener) -> Runtime {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).unwrap();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let leaf = params.signed_by(&key, &state.issuer).unwrap().pem();
    let chain = format!("{leaf}{}", state.ca_pem);
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(chain, key.serialize_pem()))
        .client_ca_root(Certificate::from_pem(&state.ca_pem))
        .client_auth_optional(true);
    let service = Service(state);
    let listener = listener.into_std().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.spawn(async move {
        let listener = TcpListener::from_std(listener).unwrap();
        let _ = Server::builder()
            .tls_config(tls)
            .unwrap()
            .add_service(EnrollServer::new(service.clone()))
            .add_service(SyncServer::new(service))
            .serve_with_incoming(TcpListenerStream::new(listener))
            .await;
    });
    runtime
}

/// A spoke running in the test process.
pub(crate) struct Spoke {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), RunError>>,
}

impl Spoke {
    pub(crate) fn start(dir: PathBuf, token: Option<JoinToken>, cluster: Arc<dyn Cluster>) -> Self {
        let (stop, stopped) = oneshot::channel();
        let config = Config::new(dir, "edge-1".into(), token);
        let task = tokio::spawn(spoke_agent::run(config, Managed::Cluster(cluster), async {
            let _ = stopped.await;
        }));
        Self { stop, task }
    }

    /// Shuts the spoke down gracefully.
    pub(crate) async fn stop(self) {
        let _ = self.stop.send(());
        timeout(TIMEOUT, self.task).await.expect("the spoke did not stop").unwrap().unwrap();
    }

    /// Waits for the spoke to exit with an error.
    pub(crate) async fn fails(self) -> RunError {
        let ended = timeout(TIMEOUT, self.task).await.expect("the spoke did not exit");
        ended.unwrap().expect_err("the spoke exited without an error")
    }
}
