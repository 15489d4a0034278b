//! A scripted spoke that processes the hub's messages only when the test drives it.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use prost::Message as _;
use proto_model::assign::{self, Entry, RULES};
use proto_model::delta::{Delta, HeldEntry, Hello, Refusal, ToHub, ToSpoke, reports_digest};
use proto_model::live_fields::{FieldDefinitions, FieldReport, Reading};
use proto_model::query::{Capabilities, QueryKind};
use proto_model::{Digest, Fence, Health, Report, Sync, Variant, limits};
use proto_wire::sync::HubMessage;
use proto_wire::to_spoke::{FromHub, Reader};
use proto_wire::{compress, to_hub};
use rcgen::KeyPair;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::hub::{Credentials, Hub};
use crate::{STEP_TIMEOUT, raw};

/// Spoke state that survives reconnects.
pub struct Spoke {
    pub cluster: String,
    /// PEM.
    pub certificate: String,
    pub key: KeyPair,
    /// Sent on the next connection.
    pub hello: Hello,
    /// Current assignments by bundle.
    pub entries: BTreeMap<String, Entry>,
    /// The last report for each bundle.
    pub reports: BTreeMap<String, Report>,
    /// The live fields that the hub has requested, by bundle.
    pub fields: BTreeMap<String, FieldDefinitions>,
    /// Variants and objects.
    pub bodies: BTreeMap<Digest, Vec<u8>>,
    /// Number of accepted deltas.
    pub deltas: usize,
    /// Suppresses reports, so that the hub counts nothing as applied.
    pub is_silent: bool,
}

/// One sync stream, with statistics on received messages.
pub struct Stream {
    out: mpsc::Sender<Bytes>,
    messages: Streaming<HubMessage>,
    reader: Reader,
    /// Number of messages received.
    pub count: usize,
    /// Size of the largest message received.
    pub largest_bytes: usize,
}

impl Spoke {
    /// Creates a join token and enrolls with it.
    pub async fn join(hub: &Hub, cluster: &str) -> Result<Self> {
        let token = hub.token(cluster, 1, 0).await?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let joined = hub.join(&token, cluster, &key).await?;
        Ok(Self::new(cluster, String::from_utf8(joined.certificates.to_vec())?, key))
    }

    /// A spoke that has enrolled and never connected.
    #[must_use]
    pub fn new(cluster: &str, certificate: String, key: KeyPair) -> Self {
        let hello = Hello {
            fence: Fence::default(),
            fence_mac: Vec::new(),
            root: assign::root(&BTreeMap::new()),
            reports_digest: reports_digest([]),
            session_token: Vec::new(),
            cluster_uid: format!("uid-of-{cluster}"),
            rules: RULES,
            version: "test".into(),
            queries: Capabilities { kinds: [QueryKind::Diff].into() },
            interrupted: Default::default(),
            backend: proto_model::ansible::Backend::Kubernetes,
            receipts: None,
            age_recipients: Default::default(),
            is_observing: false,
            apply_rules: 0,
            suspended: false,
        };
        Self {
            cluster: cluster.into(),
            certificate,
            key,
            hello,
            entries: BTreeMap::new(),
            reports: BTreeMap::new(),
            fields: BTreeMap::new(),
            bodies: BTreeMap::new(),
            deltas: 0,
            is_silent: false,
        }
    }

    #[must_use]
    pub fn credentials(&self) -> Credentials {
        Credentials { certificate: self.certificate.clone(), key: self.key.serialize_pem() }
    }

    /// Connects and sends Hello.
    pub async fn connect(&self, hub: &Hub) -> Result<Stream, Status> {
        let stream = self.open(hub).await?;
        stream.send(&ToHub::Hello(self.hello.clone())).await;
        Ok(stream)
    }

    /// Joins, connects and accepts the first assignments.
    pub async fn attached(hub: &Hub, cluster: &str) -> Result<(Self, Stream)> {
        let mut spoke = Self::join(hub, cluster).await?;
        let mut stream = spoke.connect(hub).await?;
        spoke.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await?;
        Ok((spoke, stream))
    }

    /// Connects without sending Hello.
    pub async fn open(&self, hub: &Hub) -> Result<Stream, Status> {
        let channel = hub.channel(Some(&self.credentials())).map_err(|error| Status::internal(error.to_string()))?;
        Stream::open(channel).await
    }

    /// Processes the hub's messages until `done` returns true.
    pub async fn sync_until(&mut self, stream: &mut Stream, done: impl Fn(&Self) -> bool) -> Result<()> {
        let mut pending: Option<Delta> = None;
        while !done(self) {
            match stream.next().await?.context("the stream ended")? {
                ToSpoke::Welcome { session_token, want_holding, want_reports, .. } => {
                    self.hello.session_token = session_token;
                    if want_holding {
                        stream.send(&ToHub::Holding(self.holding())).await;
                    }
                    for report in self.reports.values().filter(|_| want_reports) {
                        stream.send(&ToHub::Report(report.clone())).await;
                    }
                }
                ToSpoke::Delta(delta) => pending = Some(delta),
                ToSpoke::Variant(part) => self.store_body(part.digest, part.base, &part.bytes)?,
                ToSpoke::Body(part) => self.store_body(part.digest, part.base, &part.bytes)?,
                ToSpoke::FieldRequest(request) => drop(self.fields.insert(request.bundle, request.fields)),
                other => bail!("unexpected: {other:?}"),
            }
            if let Some(delta) = pending.take_if(|delta| self.has_all_bodies(delta)) {
                self.accept_delta(delta, stream).await;
            }
        }
        Ok(())
    }

    /// A message with these values for the first of a bundle's requested fields.
    #[must_use]
    pub fn field_report(&self, bundle: &str, values: &[&str]) -> ToHub {
        let fields = self.fields.get(bundle).into_iter().flat_map(|fields| fields.iter());
        let readings = fields.zip(values).map(|(field, value)| Reading {
            id: field.id,
            value: Ok((*value).into()),
            age_millis: 0,
        });
        ToHub::Fields(FieldReport { bundle: bundle.into(), readings: readings.collect() })
    }

    fn holding(&self) -> BTreeMap<String, HeldEntry> {
        let held = |entry: &Entry| match entry {
            Entry::Run(run) => HeldEntry { digest: entry.digest(), variant: Some(run.variant) },
            Entry::Remove(_) => HeldEntry { digest: entry.digest(), variant: None },
        };
        self.entries.iter().map(|(name, entry)| (name.clone(), held(entry))).collect()
    }

    fn store_body(&mut self, digest: Digest, base: Option<Digest>, bytes: &[u8]) -> Result<()> {
        let base = match base {
            Some(base) => Some(
                self.bodies
                    .get(&base)
                    .context("the hub used a compression base that this spoke does not have")?
                    .as_slice(),
            ),
            None => None,
        };
        let body = compress::decompress(bytes, base, limits::OBJECT_BYTES_MAX)?;
        ensure!(Digest::of(&body) == digest, "body digest mismatch");
        self.bodies.insert(digest, body);
        Ok(())
    }

    fn has_all_bodies(&self, delta: &Delta) -> bool {
        delta.set.values().all(|entry| match entry {
            Entry::Remove(_) => true,
            Entry::Run(run) => self
                .bodies
                .get(&run.variant)
                .and_then(|list| Variant::decode(list).ok())
                .is_some_and(|variant| variant.objects.iter().all(|digest| self.bodies.contains_key(digest))),
        })
    }

    /// Acknowledges a delta and reports its bundles as applied and healthy.
    async fn accept_delta(&mut self, delta: Delta, stream: &Stream) {
        self.deltas += 1;
        self.hello.fence = delta.fence.clone();
        self.hello.fence_mac = delta.fence_mac;
        self.entries.extend(delta.set.clone());
        self.entries.retain(|name, _| !delta.forget.contains(name));
        self.reports.retain(|name, _| !delta.forget.contains(name));
        let generation = delta.fence.generation;
        stream.send(&ToHub::Ack { generation, root: delta.root }).await;
        if !self.is_silent {
            for (bundle, entry) in &delta.set {
                let report = healthy_report(bundle, entry, generation);
                stream.send(&ToHub::Report(report.clone())).await;
                self.reports.insert(bundle.clone(), report);
            }
        }
        let digests = self.entries.iter().map(|(name, entry)| (name.clone(), entry.digest())).collect();
        self.hello.root = assign::root(&digests);
        self.hello.reports_digest = reports_digest(self.reports.values());
    }

    /// Whether any received body contains this text.
    #[must_use]
    pub fn has_body_containing(&self, text: &str) -> bool {
        self.bodies.values().any(|body| String::from_utf8_lossy(body).contains(text))
    }
}

fn healthy_report(bundle: &str, entry: &Entry, generation: u64) -> Report {
    let (variant, variables, objects) = match entry {
        Entry::Run(run) => (Some(run.variant), run.variables.digest(), 1),
        Entry::Remove(_) => (None, Digest::of(b""), 0),
    };
    Report {
        bundle: bundle.to_owned(),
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
    }
}

impl Stream {
    /// Opens a stream without sending Hello.
    pub async fn open(channel: Channel) -> Result<Self, Status> {
        let (out, messages) = mpsc::channel(16);
        let messages = raw::connect(channel, ReceiverStream::new(messages)).await?;
        Ok(Self { out, messages, reader: Reader::default(), count: 0, largest_bytes: 0 })
    }

    /// Sends a message. It is dropped if the hub has closed the stream.
    pub async fn send(&self, payload: &ToHub) {
        for message in to_hub::encode(payload).unwrap_or_default() {
            self.send_bytes(message.encode_to_vec()).await;
        }
    }

    /// Sends bytes as one message.
    pub async fn send_bytes(&self, bytes: impl Into<Bytes>) {
        // A closed stream is detected on the next read.
        let _ = self.out.send(bytes.into()).await;
    }

    /// The next message from the hub, or `None` if the hub closed the stream.
    pub async fn next(&mut self) -> Result<Option<ToSpoke>> {
        loop {
            let message = timeout(STEP_TIMEOUT, self.messages.message())
                .await
                .context("timed out waiting for a message from the hub")??;
            let Some(message) = message else { return Ok(None) };
            self.count += 1;
            self.largest_bytes = self.largest_bytes.max(message.encoded_len());
            match self.reader.accept(message)? {
                Some(FromHub::Payload(payload)) => return Ok(Some(payload)),
                Some(FromHub::Move(_)) => bail!("there is no other replica to move to"),
                None => {}
            }
        }
    }

    /// Skips messages until the refusal that ends the stream.
    pub async fn refusal(&mut self) -> Result<Refusal> {
        loop {
            if let ToSpoke::Refused(reason) = self.next().await?.context("the stream ended without a reason")? {
                ensure!(self.next().await?.is_none(), "received a message after a refusal");
                return Ok(reason);
            }
        }
    }

    /// Skips messages until a redirect to other replicas, and returns their addresses.
    pub async fn wait_redirect(&mut self) -> Result<Vec<String>> {
        loop {
            let message = timeout(STEP_TIMEOUT, self.messages.message())
                .await
                .context("timed out waiting for a message from the hub")??;
            let message = message.context("the stream ended without a reason")?;
            if let Some(FromHub::Move(addresses)) = self.reader.accept(message)? {
                ensure!(self.end().await?.is_none(), "the stream ended with an error");
                return Ok(addresses);
            }
        }
    }

    /// Waits for the hub to end the stream with an error status.
    pub async fn wait_error(&mut self) -> Result<Status> {
        self.end().await?.context("the stream ended without an error")
    }

    /// Skips messages until the stream ends. Returns the error status, if any.
    pub async fn end(&mut self) -> Result<Option<Status>> {
        loop {
            match timeout(STEP_TIMEOUT, self.messages.message())
                .await
                .context("timed out waiting for the stream to end")?
            {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(status) => return Ok(Some(status)),
            }
        }
    }
}
