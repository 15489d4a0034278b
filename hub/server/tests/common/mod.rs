//! Test fixtures: an in-process hub, TLS clients and a fake spoke.
#![allow(dead_code, unreachable_pub, reason = "not every test file uses all of it")]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hub_git::{CHILD_ARG, Fetcher};
use hub_server::args::Run;
use hub_server::identity::{self, Context};
use hub_server::storage::data_dir::DataDir;
use hub_server::{Running, start_with};
use proto_model::assign::{self, Entry, RULES};
use proto_model::delta::{Delta, HeldEntry, Hello, Refusal, ToHub, ToSpoke, reports_digest};
use proto_model::query::Capabilities;
use proto_model::token::JoinToken;
use proto_model::{Digest, Fence, Health, Report, Sync};
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command as Operator;
use proto_wire::control::{CreateJoinToken, ExecuteRequest, ExecuteResponse};
use proto_wire::enroll::enroll_client::EnrollClient;
use proto_wire::enroll::{JoinRequest, JoinResponse};
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{FleetStatus, GetFleetStatusRequest};
use proto_wire::sync::sync_client::SyncClient;
use proto_wire::sync::{HubMessage, SpokeMessage};
use proto_wire::to_spoke::FromHub;
use proto_wire::{to_hub, to_spoke};
use rcgen::{CertificateParams, KeyPair};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Status, Streaming};

pub const TIMEOUT: Duration = Duration::from_secs(240);

/// A hub with its data directory and Git repository.
pub struct World {
    pub temp: tempfile::TempDir,
    pub hub: Option<Running>,
    pub context: Context,
    /// Bound but not listening, so that no other test gets the port while the hub is stopped.
    _port: tokio::net::TcpSocket,
}

impl World {
    /// Starts a hub on a repository with these files, and waits until it has published them.
    pub async fn start(files: &[(&str, &str)]) -> Self {
        let temp = tempfile::tempdir().unwrap();
        git(&temp.path().join("repo"), &["init", "-q", "-b", "main"]);
        let dir = DataDir::new(temp.path().join("hub"));
        let open = ["127.0.0.1:0".to_owned()];
        let created = identity::init(&dir, &open, None, None, std::time::SystemTime::now()).await.unwrap();
        let context: Context = serde_json::from_slice(&std::fs::read(created.context).unwrap()).unwrap();
        let port = tokio::net::TcpSocket::new_v4().unwrap();
        port.set_reuseaddr(true).unwrap();
        port.bind(context.addresses[0].parse().unwrap()).unwrap();
        let mut world = Self { temp, hub: None, context, _port: port };
        // Roll out in a single wave: these tests are not about rollouts.
        let at_once =
            "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\nspec: {waves: [{}]}\n";
        world.commit(&[("rollout.drover.yaml", at_once)]);
        let head = world.commit(files);
        world.boot().await;
        world.status_until(|status| status.sources.iter().any(|source| source.commit == head)).await;
        world
    }

    pub fn hub_dir(&self) -> DataDir {
        DataDir::new(self.temp.path().join("hub"))
    }

    pub fn repo(&self) -> std::path::PathBuf {
        self.temp.path().join("repo")
    }

    pub async fn boot(&mut self) {
        self.boot_with(|_| {}).await;
    }

    /// Like [`Self::boot`], with changed arguments.
    pub async fn boot_with(&mut self, change: impl FnOnce(&mut Run)) {
        let mut run = Run {
            advertise: Vec::new(),
            websocket: Default::default(),
            timeouts: hub_server::args::Timeouts::default(),
            keepalive: Duration::from_secs(25),
            rebalance_after: Duration::from_secs(60),
            dir: self.hub_dir().root().to_path_buf(),
            listen: "127.0.0.1:0".parse().unwrap(),
            source: Some(self.repo().to_string_lossy().into_owned()),
            reference: "main".into(),
            path: String::new(),
            credentials_dir: None,
            poll: None,
            hooks: None,
            hooks_tls: None,
            hook_secret_file: None,
            token_file: None,
            credentials: None,
            decryption_key: None,
            verify_with: None,
            unverified: false,
            metrics: None,
            otlp_endpoint: None,
            helm: None,
            kustomize: None,
            kube_version: hub_render::KUBE_VERSION.into(),
            body_grace_secs: hub_server::limits::UNREFERENCED_BODY_SECS,
            history_retention: Duration::from_secs(86_400),
            print_ready: false,
            peers: Default::default(),
            web: Default::default(),
        };
        change(&mut run);
        let fetcher = Fetcher::new(env!("CARGO_BIN_EXE_drover-hub"), [CHILD_ARG]);
        let hub = Box::pin(start_with(run, fetcher)).await.unwrap();
        assert_eq!(self.context.addresses, [hub.address().to_string()], "the port is kept");
        self.hub = Some(hub);
    }

    pub async fn stop(&mut self) {
        self.hub.take().unwrap().stop().await;
        // A plan on the blocking pool outlives its task, and keeps the store open. A real hub's process would end.
        let store = std::fs::File::open(self.hub_dir().root().join("bodies/bodies.redb")).unwrap();
        let deadline = std::time::Instant::now() + Duration::from_secs(5);
        while store.try_lock().is_err() && std::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub fn running(&self) -> &Running {
        self.hub.as_ref().unwrap()
    }

    /// Commits the files, deleting those with empty content, and returns the commit id.
    pub fn commit(&self, files: &[(&str, &str)]) -> String {
        let repo = self.repo();
        for (path, content) in files {
            let path = repo.join(path);
            if content.is_empty() {
                std::fs::remove_file(&path).unwrap();
                continue;
            }
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        git(&repo, &["add", "-A"]);
        git(&repo, &["commit", "-q", "--allow-empty", "-m", "a change"]);
        git(&repo, &["rev-parse", "HEAD"])
    }

    pub fn channel(&self, identity: Option<(&str, &str)>) -> Channel {
        let mut tls =
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&self.context.ca)).domain_name("drover-hub");
        if let Some((certificate, key)) = identity {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        let address = format!("https://{}", self.running().address());
        Endpoint::from_shared(address).unwrap().tls_config(tls).unwrap().connect_lazy()
    }

    pub fn admin(&self) -> ControlClient<Channel> {
        let Context { certificate, key, .. } = &self.context;
        ControlClient::new(self.channel(Some((certificate, key))))
    }

    pub fn reader(&self) -> StatusServiceClient<Channel> {
        StatusServiceClient::new(self.channel(Some((&self.context.certificate, &self.context.key))))
    }

    pub async fn status(&self) -> FleetStatus {
        self.status_until(|_| true).await
    }

    /// Watches the status until `wanted` returns true.
    pub async fn status_until(&self, wanted: impl Fn(&FleetStatus) -> bool) -> FleetStatus {
        let request = GetFleetStatusRequest { follow: true, ..Default::default() };
        let mut watch = self.reader().get_fleet_status(request).await.unwrap().into_inner();
        let mut last = None;
        let found = tokio::time::timeout(TIMEOUT, async {
            while let Some(message) = watch.message().await.unwrap() {
                assert!(message.complete, "the fleet of a test fits into one part");
                let status = message.part.unwrap();
                if wanted(&status) {
                    return status;
                }
                last = Some(status);
            }
            panic!("the watch ended");
        });
        match found.await {
            Ok(status) => status,
            Err(_) => panic!("timed out waiting for the status; last: {last:#?}"),
        }
    }

    pub async fn execute(&self, id: &str, command: Operator) -> Result<ExecuteResponse, Status> {
        let request = ExecuteRequest { request_id: id.into(), reason: "a test".into(), command: Some(command) };
        self.admin().execute(request).await.map(tonic::Response::into_inner)
    }

    pub async fn token(&self, id: &str, names: &str) -> JoinToken {
        let args = CreateJoinToken { names: vec![names.into()], uses: 10, ..Default::default() };
        let response = self.execute(id, Operator::CreateJoinToken(args)).await.unwrap();
        JoinToken::parse(&response.token).unwrap()
    }

    pub async fn join(&self, token: &JoinToken, cluster: &str, key: &KeyPair) -> Result<JoinResponse, Status> {
        let request = JoinRequest {
            token_id: token.id.clone(),
            secret: token.secret.clone(),
            cluster: cluster.into(),
            csr: csr(key).into(),
        };
        let mut client = EnrollClient::new(self.channel(None));
        client.join(request).await.map(tonic::Response::into_inner)
    }

    /// Enrolls a fake spoke.
    pub async fn spoke(&self, cluster: &str) -> Spoke {
        let token = self.token(&format!("token-{cluster}"), cluster).await;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let joined = self.join(&token, cluster, &key).await.unwrap();
        Spoke {
            cluster: cluster.into(),
            certificate: String::from_utf8(joined.certificates.to_vec()).unwrap(),
            key,
            session_token: Vec::new(),
            fence: Fence::default(),
            fence_mac: Vec::new(),
            entries: BTreeMap::new(),
            reports: BTreeMap::new(),
            bodies: BTreeMap::new(),
            queries: Capabilities::all(),
            delta_bytes: 0,
        }
    }
}

pub fn csr(key: &KeyPair) -> Vec<u8> {
    CertificateParams::default().serialize_request(key).unwrap().pem().unwrap().into_bytes()
}

pub fn git(dir: &Path, args: &[&str]) -> String {
    std::fs::create_dir_all(dir).unwrap();
    let output = Command::new("git")
        .args(["-c", "user.name=test", "-c", "user.email=test@example.com"])
        .args(args)
        .current_dir(dir)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .output()
        .unwrap();
    assert!(output.status.success(), "git {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// The state that a fake spoke keeps across streams.
pub struct Spoke {
    pub cluster: String,
    pub certificate: String,
    pub key: KeyPair,
    pub session_token: Vec<u8>,
    pub fence: Fence,
    pub fence_mac: Vec<u8>,
    pub entries: BTreeMap<String, Entry>,
    pub reports: BTreeMap<String, Report>,
    pub bodies: BTreeMap<Digest, Vec<u8>>,
    /// The capabilities sent in Hello.
    pub queries: Capabilities,
    /// Bytes of deltas, variants and bodies received on the current stream.
    pub delta_bytes: usize,
}

pub struct Stream {
    out: mpsc::Sender<SpokeMessage>,
    messages: Streaming<HubMessage>,
    reader: to_spoke::Reader,
}

impl Spoke {
    fn hello(&self) -> Hello {
        let digests = self.entries.iter().map(|(name, one)| (name.clone(), one.digest())).collect();
        Hello {
            fence: self.fence.clone(),
            fence_mac: self.fence_mac.clone(),
            root: assign::root(&digests),
            reports_digest: reports_digest(self.reports.values()),
            session_token: self.session_token.clone(),
            cluster_uid: format!("uid-of-{}", self.cluster),
            rules: RULES,
            version: "test".into(),
            queries: self.queries.clone(),
            interrupted: Default::default(),
            backend: proto_model::ansible::Backend::Kubernetes,
            receipts: None,
            age_recipients: Default::default(),
            is_observing: false,
            apply_rules: 0,
            suspended: false,
        }
    }

    /// Connects and sends Hello.
    pub async fn connect(&mut self, world: &World) -> Result<Stream, Status> {
        self.delta_bytes = 0;
        let key = self.key.serialize_pem();
        let channel = world.channel(Some((&self.certificate, &key)));
        let (out, messages) = mpsc::channel(16);
        for message in to_hub::encode(&ToHub::Hello(self.hello())).unwrap() {
            out.send(message).await.unwrap();
        }
        let response = SyncClient::new(channel).connect(ReceiverStream::new(messages)).await?;
        Ok(Stream { out, messages: response.into_inner(), reader: to_spoke::Reader::default() })
    }

    /// Processes the hub's messages until `done` returns true.
    pub async fn follow(&mut self, stream: &mut Stream, done: impl Fn(&Self) -> bool) {
        let mut delta: Option<Delta> = None;
        while !done(self) {
            match stream.next().await {
                ToSpoke::Welcome { session_token, want_holding, want_reports, .. } => {
                    self.session_token = session_token;
                    if want_holding {
                        let held = self.entries.iter().map(|(name, entry)| {
                            let variant = match entry {
                                Entry::Run(run) => Some(run.variant),
                                Entry::Remove(_) => None,
                            };
                            (name.clone(), HeldEntry { digest: entry.digest(), variant })
                        });
                        stream.send(&ToHub::Holding(held.collect())).await;
                    }
                    if want_reports {
                        for report in self.reports.values() {
                            stream.send(&ToHub::Report(report.clone())).await;
                        }
                    }
                }
                ToSpoke::Delta(head) => delta = Some(head),
                ToSpoke::Variant(part) => self.keep(part.digest, part.base, &part.bytes),
                ToSpoke::Body(part) => self.keep(part.digest, part.base, &part.bytes),
                other => panic!("unexpected: {other:?}"),
            }
            if let Some(head) = delta.take_if(|head| self.has_all(head)) {
                self.take(head, stream).await;
            }
        }
    }

    fn keep(&mut self, digest: Digest, base: Option<Digest>, bytes: &[u8]) {
        self.delta_bytes += bytes.len();
        let base = base.map(|base| self.bodies[&base].clone());
        let body = proto_wire::compress::decompress(bytes, base.as_deref(), 1 << 22).unwrap();
        assert_eq!(Digest::of(&body), digest);
        self.bodies.insert(digest, body);
    }

    fn has_all(&self, delta: &Delta) -> bool {
        delta.set.values().all(|entry| match entry {
            Entry::Remove(_) => true,
            Entry::Run(run) => self.bodies.get(&run.variant).is_some_and(|list| {
                let variant = proto_model::Variant::decode(list).unwrap();
                variant.objects.iter().all(|digest| self.bodies.contains_key(digest))
            }),
        })
    }

    /// Acknowledges a delta and reports every bundle as healthy.
    async fn take(&mut self, delta: Delta, stream: &Stream) {
        self.delta_bytes += 1;
        self.fence = delta.fence.clone();
        self.fence_mac = delta.fence_mac;
        self.entries.extend(delta.set.clone());
        self.entries.retain(|name, _| !delta.forget.contains(name));
        self.reports.retain(|name, _| !delta.forget.contains(name));
        let generation = delta.fence.generation;
        stream.send(&ToHub::Ack { generation, root: delta.root }).await;
        for (bundle, entry) in delta.set {
            let (variant, variables, objects) = match &entry {
                Entry::Run(run) => (Some(run.variant), run.variables.digest(), 1),
                Entry::Remove(_) => (None, Digest::of(b""), 0),
            };
            let report = Report {
                bundle: bundle.clone(),
                generation,
                variant,
                variables,
                sync: Sync::Applied,
                health: Health::Healthy,
                drifted: false,
                suspended: false,
                installed: true,
                objects,
                problems: Vec::new(),
                problems_more: 0,
                release: Default::default(),
                since_unix_millis: 1,
            };
            stream.send(&ToHub::Report(report.clone())).await;
            self.reports.insert(bundle, report);
        }
    }
}

impl Stream {
    pub async fn send(&self, item: &ToHub) {
        for message in to_hub::encode(item).unwrap() {
            self.out.send(message).await.unwrap();
        }
    }

    pub async fn next(&mut self) -> ToSpoke {
        self.try_next().await.expect("the stream ended")
    }

    pub async fn try_next(&mut self) -> Option<ToSpoke> {
        loop {
            let message = tokio::time::timeout(TIMEOUT, self.messages.message()).await.expect("a message from the hub");
            match self.reader.accept(message.ok()??).unwrap() {
                Some(FromHub::Payload(item)) => return Some(item),
                Some(FromHub::Move(_)) => panic!("unexpected Move"),
                None => {}
            }
        }
    }

    /// Waits for the Move message of a stopping hub, and for the end of the stream.
    pub async fn moved(&mut self) {
        loop {
            let message = self.messages.message().await.unwrap().expect("the stream ended without a Move");
            if let Some(FromHub::Move(_)) = self.reader.accept(message).unwrap() {
                assert!(self.messages.message().await.unwrap().is_none(), "no message follows a Move");
                return;
            }
        }
    }

    /// The error that a stream ends with before its first message.
    pub async fn error(&mut self) -> Status {
        tokio::time::timeout(TIMEOUT, self.messages.message()).await.expect("an answer from the hub").unwrap_err()
    }

    /// Waits for the refusal that ends the stream.
    pub async fn refusal(&mut self) -> Refusal {
        loop {
            if let ToSpoke::Refused(reason) = self.next().await {
                assert!(self.try_next().await.is_none(), "no message follows a refusal");
                return reason;
            }
        }
    }
}
