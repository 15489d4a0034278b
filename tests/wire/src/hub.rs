//! Runs a hub process on a fresh Git repository and provides clients for its APIs.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use hub_server::identity::authority::{Request, SERVER_NAME};
use hub_server::identity::{Authority, Context, Identity, Name};
use hub_server::storage::data_dir::DataDir;
use hub_store::SealingKey;
use proto_model::limits;
use proto_model::token::JoinToken;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{CreateJoinToken, ExecuteRequest, ExecuteResponse};
use proto_wire::enroll::enroll_client::EnrollClient;
use proto_wire::enroll::{JoinRequest, JoinResponse, RenewRequest};
use proto_wire::status::{ClusterDetails, FleetStatus, GetFleetStatusRequest};
use rcgen::{CertificateParams, KeyPair};
use tests_tools::fleet::Fleet;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Response, Status};

use crate::{STEP_TIMEOUT, status_client};

/// The context with which the hub seals its CA key on disk.
const AUTHORITY_KEY: &[u8] = b"drover ca key";

/// Declares clusters `a` and `b`, and a bundle `web` that targets both.
pub const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  targets: [{name: all, selector: {}}]
";

/// A ConfigMap with one value, as YAML.
#[must_use]
pub fn config_map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{key: \"{value}\"}}\n")
}

/// A certificate and its key, both PEM.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub certificate: String,
    pub key: String,
}

/// A running hub, with access to its data directory.
pub struct Hub {
    /// The hub process, its repository and any spoke processes.
    pub fleet: Fleet,
    /// The first administrator's context.
    pub context: Context,
    /// The hub's CA and MAC keys, for crafting credentials and fences that its API would never issue.
    pub identity: Identity,
    requests: AtomicU64,
}

impl Hub {
    /// Starts a hub on a repository with [`DECLARATIONS`] and one object.
    pub fn start() -> Result<Self> {
        Self::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])
    }

    /// Starts a hub on a repository with these files, and waits until it has published them.
    pub fn start_with(files: &[(&str, &str)]) -> Result<Self> {
        let hub = Self::start_with_args(files, &[])?;
        // Rollouts order clusters by when the hub learned of them. Joins racing the first commit would change that
        // order.
        let head = hub.head()?;
        hub.fleet.wait("the first commit is published", |status| status["sources"][0]["commit"] == *head)?;
        Ok(hub)
    }

    /// Starts a hub with extra arguments. Does not wait for the first publish.
    pub fn start_with_args(files: &[(&str, &str)], args: &[&str]) -> Result<Self> {
        let mut fleet = Fleet::new()?;
        fleet.hub_args(args);
        for (path, text) in files {
            fleet.repo.write(path, text)?;
        }
        fleet.repo.commit("initial commit")?;
        fleet.start_hub()?;
        let context =
            serde_json::from_slice(&fs::read(fleet.context())?).context("the context file is not valid JSON")?;
        let dir = DataDir::new(fleet.hub_dir());
        let identity = Identity::load(&dir, &SealingKey::load(&dir.sealing_key())?)?;
        Ok(Self { fleet, context, identity, requests: AtomicU64::new(0) })
    }

    /// Kills the hub with SIGKILL and starts it again.
    pub fn restart(&mut self) -> Result<()> {
        self.fleet.kill_hub();
        self.fleet.start_hub()
    }

    pub fn pid(&self) -> Result<u32> {
        self.fleet.hub_pid().context("the hub is not running")
    }

    /// Writes and commits a file. Returns the full commit id.
    pub fn commit(&self, path: &str, text: &str) -> Result<String> {
        self.fleet.repo.write(path, text)?;
        self.fleet.repo.commit("a change")
    }

    pub fn head(&self) -> Result<String> {
        Ok(self.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned())
    }

    /// The address that the hub advertises in tokens.
    pub fn address(&self) -> Result<&str> {
        Ok(self.context.addresses.first().context("no address in the context file")?)
    }

    /// A lazily connected channel with the same small flow-control windows as a real spoke.
    pub fn channel(&self, credentials: Option<&Credentials>) -> Result<Channel> {
        channel(&self.context, self.address()?, credentials)
    }

    #[must_use]
    pub fn admin(&self) -> Credentials {
        Credentials { certificate: self.context.certificate.clone(), key: self.context.key.clone() }
    }

    pub fn control(&self, credentials: Option<&Credentials>) -> Result<ControlClient<Channel>> {
        let client = ControlClient::new(self.channel(credentials)?);
        Ok(client.max_decoding_message_size(64 * limits::CONTROL_MESSAGE_BYTES_MAX))
    }

    /// Watches the status until it matches. On timeout the error includes the last status.
    pub async fn status_until(&self, predicate: impl Fn(&FleetStatus) -> bool) -> Result<FleetStatus> {
        let request = GetFleetStatusRequest { follow: true, ..Default::default() };
        let mut watch = self.status_client(Some(&self.admin()))?.get_fleet_status(request).await?.into_inner();
        let mut last = None;
        let wait = async {
            loop {
                let status = status_client::next_status(&mut watch).await?;
                if predicate(&status) {
                    return Ok(status);
                }
                last = Some(status);
            }
        };
        match tokio::time::timeout(STEP_TIMEOUT, wait).await {
            Ok(found) => found,
            Err(_) => bail!("timed out waiting for the status; last seen: {last:#?}"),
        }
    }

    pub fn status_client(&self, credentials: Option<&Credentials>) -> Result<status_client::Client> {
        self.channel(credentials).map(status_client::Client::new)
    }

    pub async fn cluster(&self, name: &str) -> Result<ClusterDetails> {
        let clusters = self.status_until(|_| true).await?.clusters;
        clusters.into_iter().find(|cluster| cluster.name == name).with_context(|| format!("no cluster {name}"))
    }

    /// The message of the cluster's hold; empty if it has none.
    pub async fn hold(&self, cluster: &str) -> Result<String> {
        Ok(self.cluster(cluster).await?.hold.unwrap_or_default().message)
    }

    /// Executes a command as the first administrator.
    pub async fn execute(&self, command: Command) -> Result<ExecuteResponse, Status> {
        let request_id = format!("request-{}", self.requests.fetch_add(1, Ordering::Relaxed));
        let request = ExecuteRequest { request_id, reason: "a test".into(), command: Some(command) };
        let mut control = self.control(Some(&self.admin())).map_err(|error| Status::internal(error.to_string()))?;
        control.execute(request).await.map(Response::into_inner)
    }

    /// Creates a join token for the cluster name pattern `names`.
    pub async fn token(&self, names: &str, uses: u32, ttl_secs: u64) -> Result<JoinToken> {
        let request = CreateJoinToken { names: vec![names.into()], uses, ttl_secs, ..Default::default() };
        let response = self.execute(Command::CreateJoinToken(request)).await?;
        Ok(JoinToken::parse(&response.token)?)
    }

    pub async fn join(&self, token: &JoinToken, cluster: &str, key: &KeyPair) -> Result<JoinResponse, Status> {
        let internal = |error: anyhow::Error| Status::internal(error.to_string());
        let request = JoinRequest {
            token_id: token.id.clone(),
            secret: token.secret.clone(),
            cluster: cluster.into(),
            csr: csr(key).map_err(internal)?.into(),
        };
        let mut client = EnrollClient::new(self.channel(None).map_err(internal)?);
        client.join(request).await.map(Response::into_inner)
    }

    /// Requests renewal of a certificate, which may have expired.
    pub async fn renew(&self, certificate: &str, key: &KeyPair) -> Result<JoinResponse, Status> {
        let internal = |error: anyhow::Error| Status::internal(error.to_string());
        let request = RenewRequest {
            certificate: certificate.as_bytes().to_vec().into(),
            csr: csr(key).map_err(internal)?.into(),
        };
        let mut client = EnrollClient::new(self.channel(None).map_err(internal)?);
        client.renew(request).await.map(Response::into_inner)
    }

    /// Signs a certificate for `key` with the hub's CA, as if issued at time `at`.
    pub fn sign(&self, key: &KeyPair, name: &Name, at: SystemTime) -> Result<String> {
        Ok(self.identity.authority().sign(&Request::parse(&csr(key)?)?, name, at)?)
    }

    /// Loads this hub's CA with a different hub id.
    pub fn authority_of(&self, hub_id: &str) -> Result<Authority> {
        let dir = DataDir::new(self.fleet.hub_dir());
        let sealed = fs::read(dir.authority_key())?;
        let key = SealingKey::load(&dir.sealing_key())?.open(AUTHORITY_KEY, &sealed)?;
        let roots = fs::read_to_string(dir.authority_certificate())?;
        Ok(Authority::load(hub_id, roots, std::str::from_utf8(&key)?)?)
    }
}

/// Issues a certificate for a new key.
pub fn issue(authority: &Authority, name: &Name, at: SystemTime) -> Result<Credentials> {
    let (certificate, key) = authority.issue(name, at)?;
    Ok(Credentials { certificate, key: key.to_string() })
}

#[must_use]
pub fn ago(secs: u64) -> SystemTime {
    SystemTime::now() - Duration::from_secs(secs)
}

/// A lazily connected channel to one hub replica.
pub fn channel(context: &Context, address: &str, credentials: Option<&Credentials>) -> Result<Channel> {
    let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&context.ca)).domain_name(SERVER_NAME);
    if let Some(Credentials { certificate, key }) = credentials {
        tls = tls.identity(tonic::transport::Identity::from_pem(certificate, key));
    }
    let endpoint = Endpoint::from_shared(format!("https://{address}"))?
        .initial_stream_window_size(limits::SYNC_WINDOW_BYTES)
        .initial_connection_window_size(limits::SYNC_WINDOW_BYTES);
    Ok(endpoint.tls_config(tls)?.connect_lazy())
}

/// A PEM certificate signing request.
pub fn csr(key: &KeyPair) -> Result<Vec<u8>> {
    Ok(CertificateParams::default().serialize_request(key)?.pem()?.into_bytes())
}
