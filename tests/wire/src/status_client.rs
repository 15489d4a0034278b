//! A `StatusService` client with default gRPC settings, and a local copy of the resources that a watch sends.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use hub_server::identity::Context;
use prost::Message as _;
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{
    BundleDeployment, Cluster, FleetStatus, GetFleetStatusRequest, GetFleetStatusResponse, ResourceKind, Rollout,
    Source, Stage, WatchRequest, WatchResponse,
};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::STEP_TIMEOUT;

pub type Client = StatusServiceClient<Channel>;

/// A new, lazily connected channel to one replica, authenticated as the context's operator.
pub fn channel(context: &Context, address: &str) -> Result<Channel> {
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(&context.ca))
        .identity(Identity::from_pem(&context.certificate, &context.key));
    Ok(Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)?.connect_lazy())
}

pub fn client(context: &Context, address: &str) -> Result<Client> {
    channel(context, address).map(Client::new)
}

pub async fn fleet_status(client: &mut Client, request: GetFleetStatusRequest) -> Result<FleetStatus> {
    next_status(&mut client.get_fleet_status(request).await?.into_inner()).await
}

/// Joins the parts of the stream's next status.
pub async fn next_status(stream: &mut Streaming<GetFleetStatusResponse>) -> Result<FleetStatus> {
    let mut status = FleetStatus::default();
    loop {
        let message = stream.message().await?.context("the stream ended before the status was complete")?;
        status.merge(message.part.unwrap_or_default().encode_to_vec().as_slice())?;
        if message.complete {
            return Ok(status);
        }
    }
}

/// The result of applying a watch's messages in order.
#[derive(Debug, Default, PartialEq)]
pub struct Resources {
    pub clusters: BTreeMap<String, Cluster>,
    /// By cluster and bundle.
    pub deployments: BTreeMap<(String, String), BundleDeployment>,
    pub rollouts: BTreeMap<String, Rollout>,
    pub sources: BTreeMap<String, Source>,
    pub stages: BTreeMap<String, Stage>,
}

impl Resources {
    #[must_use]
    pub fn deployment(&self, cluster: &str, bundle: &str) -> Option<&BundleDeployment> {
        self.deployments.get(&(cluster.to_owned(), bundle.to_owned()))
    }

    fn apply(&mut self, message: &WatchResponse) -> Result<()> {
        if message.resync {
            *self = Self::default();
        }
        let key = |item: &BundleDeployment| (item.cluster.clone(), item.bundle.clone());
        self.clusters.extend(message.clusters.iter().map(|item| (item.name.clone(), item.clone())));
        self.deployments.extend(message.deployments.iter().map(|item| (key(item), item.clone())));
        self.rollouts.extend(message.rollouts.iter().map(|item| (item.bundle.clone(), item.clone())));
        self.sources.extend(message.sources.iter().map(|item| (item.name.clone(), item.clone())));
        self.stages.extend(message.stages.iter().map(|item| (item.bundle.clone(), item.clone())));
        for name in &message.removed {
            match name.kind() {
                ResourceKind::Cluster => drop(self.clusters.remove(&name.cluster)),
                ResourceKind::BundleDeployment => {
                    self.deployments.remove(&(name.cluster.clone(), name.bundle.clone()));
                }
                ResourceKind::Rollout => drop(self.rollouts.remove(&name.bundle)),
                ResourceKind::Source => drop(self.sources.remove(&name.source)),
                ResourceKind::Stage => drop(self.stages.remove(&name.bundle)),
                ResourceKind::Unspecified => bail!("a removal has no kind: {name:?}"),
            }
        }
        Ok(())
    }
}

/// An open watch. It reads from its stream only while one of its methods runs.
pub struct Watch {
    /// Holds the last resume token.
    request: WatchRequest,
    stream: Streaming<WatchResponse>,
    is_synced: bool,
    pub resources: Resources,
    /// The number of snapshots that have started.
    pub snapshots: usize,
    pub received_bytes: usize,
    pub largest_message_bytes: usize,
}

impl Watch {
    /// Starts a watch without reading from it.
    pub async fn open(client: &mut Client, request: WatchRequest) -> Result<Self> {
        let stream = client.watch(request.clone()).await?.into_inner();
        let resources = Resources::default();
        Ok(Self {
            request,
            stream,
            is_synced: false,
            resources,
            snapshots: 0,
            received_bytes: 0,
            largest_message_bytes: 0,
        })
    }

    /// Starts a watch and reads its snapshot.
    pub async fn synced(client: &mut Client, request: WatchRequest) -> Result<Self> {
        let mut watch = Self::open(client, request).await?;
        watch.read_until(|_| true).await?;
        Ok(watch)
    }

    /// Replaces the stream with one that continues from the last resume token.
    pub async fn resume(&mut self, client: &mut Client) -> Result<()> {
        self.stream = client.watch(self.request.clone()).await?.into_inner();
        Ok(())
    }

    /// Reads and applies one message. Cancelling this loses none.
    pub async fn read(&mut self) -> Result<WatchResponse> {
        let message = self.stream.message().await?.context("the watch ended")?;
        self.resources.apply(&message)?;
        self.snapshots += usize::from(message.resync);
        self.is_synced = message.synced || (self.is_synced && !message.resync);
        ensure!(self.is_synced != message.resume_token.is_empty(), "expected a token if and only if synced");
        self.request.resume_token.clone_from(&message.resume_token);
        let bytes = message.encoded_len();
        self.received_bytes += bytes;
        self.largest_message_bytes = self.largest_message_bytes.max(bytes);
        Ok(message)
    }

    /// Reads until the snapshot is complete and the resources match.
    pub async fn read_until(&mut self, predicate: impl Fn(&Resources) -> bool) -> Result<()> {
        let read = async {
            while !(self.is_synced && predicate(&self.resources)) {
                self.read().await?;
            }
            Ok(())
        };
        timeout(STEP_TIMEOUT, read).await.context("timed out waiting for a watch")?
    }
}

/// Whether a message has nothing but a resume token.
#[must_use]
pub fn is_keepalive(message: &WatchResponse) -> bool {
    *message == WatchResponse { resume_token: message.resume_token.clone(), ..WatchResponse::default() }
}
