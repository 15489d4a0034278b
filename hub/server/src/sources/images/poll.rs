//! Polls one image repository for all policies that watch it: one list of tags, and one digest per chosen tag.

mod charts;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use hub_desired::image_polling::{Found, Poll, Polled};
use hub_desired::image_updates::Image;
use hub_desired::source::catalog::spec::ImagePolicySpec;
use hub_desired::source::image::PublicKey;
use hub_registry::{Client, Error, ImageDigest, Session};
use hub_render::Renderer;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::limits;
use crate::runtime::{panicked, unix_millis};

type Signature = (ImageDigest, PublicKey);

/// Saves requests in the next poll of the same repository.
#[derive(Default)]
pub(super) struct Cache {
    session: Session,
    /// The signatures that the last poll relied on.
    verified: BTreeSet<Signature>,
    archives: charts::Archives,
}

pub(super) struct Finished {
    pub(super) poll: Poll,
    pub(super) polled: Polled,
    pub(super) cache: Cache,
    pub(super) requests: u64,
}

/// Remembers the registry's answers during one poll.
struct Reader<'a> {
    client: Client<'a>,
    tags: Option<Result<Arc<[String]>, Error>>,
    digests: BTreeMap<String, Result<ImageDigest, Error>>,
    signatures: BTreeMap<Signature, bool>,
    verified_before: BTreeSet<Signature>,
    charts: charts::Charts,
}

pub(super) async fn run(
    poll: Poll,
    mut cache: Cache,
    credentials_dir: Option<PathBuf>,
    renderer: Renderer,
) -> Finished {
    let (mut polled, limit) = (Polled::default(), Duration::from_secs(limits::REGISTRY_POLL_SECS_MAX));
    let reading = Box::pin(read(&poll, &mut cache, credentials_dir, renderer, &mut polled));
    // The scheduler starts no other poll of this repository until it has a result.
    let result = match timeout(limit, AssertUnwindSafe(reading).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(panicked("polling a registry")),
        Err(_) => Err(format!("the poll took more than {} s; delete old tags", limit.as_secs())),
    };
    if let Err(reason) = &result {
        polled.found.resize(poll.queries.len(), Found::Failed(reason.clone()));
    }
    polled.at_unix_millis = unix_millis();
    Finished { poll, polled, cache, requests: result.unwrap_or_default() }
}

/// Returns the number of requests.
async fn read(
    poll: &Poll,
    cache: &mut Cache,
    dir: Option<PathBuf>,
    renderer: Renderer,
    polled: &mut Polled,
) -> Result<u64, String> {
    let name = poll.watch.credentials.clone();
    let access = spawn_blocking(move || hub_credentials::optional_access(dir.as_deref(), name.as_deref())).await;
    let access = access.map_err(|_| panicked("loading credentials"))?.map_err(|error| error.to_string())?;
    let connect = if poll.watch.has_index { Client::for_index } else { Client::new };
    let client = connect(poll.watch.repository.clone(), poll.watch.is_plain_http, access, &mut cache.session);
    let mut reader = Reader {
        client: client.map_err(|error| error.to_string())?,
        tags: None,
        digests: BTreeMap::new(),
        signatures: BTreeMap::new(),
        verified_before: std::mem::take(&mut cache.verified),
        charts: charts::Charts::new(poll, renderer, std::mem::take(&mut cache.archives)),
    };
    for query in &poll.queries {
        let found = match &query.spec.chart {
            Some(chart) if poll.watch.has_index => Box::pin(reader.find_in_index(&query.spec, chart)).await,
            Some(_) => Box::pin(reader.find_oci_chart(&query.spec)).await,
            None => Box::pin(reader.find(&query.spec)).await,
        };
        match found {
            Ok(found) => polled.found.push(found),
            // No further request can succeed, so the remaining policies get the same answer.
            Err(error @ (Error::Throttled { .. } | Error::Unreachable { .. })) => {
                if let Error::Throttled { retry_after, .. } = &error {
                    polled.retry_after_millis = Some(retry_after.as_secs() * 1_000);
                }
                polled.found.resize(poll.queries.len(), Found::Failed(error.to_string()));
                break;
            }
            Err(error) => polled.found.push(Found::Failed(error.to_string())),
        }
    }
    cache.verified = reader.signatures.into_iter().filter_map(|(one, is_valid)| is_valid.then_some(one)).collect();
    cache.archives = reader.charts.archives;
    Ok(reader.client.requests())
}

impl Reader<'_> {
    async fn find(&mut self, spec: &ImagePolicySpec) -> Result<Found, Error> {
        let rule = spec.selection().compile().map_err(|error| Error::Setup(error.message))?;
        let tags = if rule.fixed_tag().is_some() { Arc::default() } else { self.tags().await? };
        let count = tags.len();
        let newest = spawn_blocking(move || rule.newest(&tags).map(str::to_owned).ok_or_else(|| rule.advice(&tags)));
        let tag = match newest.await.map_err(|_| Error::Setup(panicked("choosing a tag")))? {
            Ok(tag) => tag,
            Err(_) if count == 0 => return Ok(Found::NoTag(format!("{} has no tags; push an image", spec.repository))),
            Err(advice) => {
                let repository = &spec.repository;
                return Ok(Found::NoTag(format!("the policy allows no tag of {repository} ({count} found); {advice}")));
            }
        };
        let digest = self.digest(&tag).await?;
        let image = Image { name: spec.repository.clone(), tag, digest: digest.to_string() };
        self.verify(spec, image, digest).await
    }

    /// Checks the signature of the manifest with this digest, if the policy requires one.
    async fn verify(&mut self, spec: &ImagePolicySpec, image: Image, digest: ImageDigest) -> Result<Found, Error> {
        let Some(pem) = &spec.cosign_key else { return Ok(Found::Image(image)) };
        let key = pem.parse::<PublicKey>().map_err(|message| Error::Setup(message.into()))?;
        Ok(if self.is_signed((digest, key)).await? { Found::Image(image) } else { Found::Unsigned(image) })
    }

    async fn tags(&mut self) -> Result<Arc<[String]>, Error> {
        let tags = match self.tags.take() {
            Some(known) => known,
            None => self.client.tags().await.map(Into::into),
        };
        self.tags.insert(tags).clone()
    }

    async fn digest(&mut self, tag: &str) -> Result<ImageDigest, Error> {
        if let Some(known) = self.digests.get(tag) {
            return known.clone();
        }
        let digest = self.client.digest(tag).await;
        self.digests.insert(tag.to_owned(), digest.clone());
        digest
    }

    async fn is_signed(&mut self, signature: Signature) -> Result<bool, Error> {
        let is_valid = match self.signatures.get(&signature) {
            Some(known) => *known,
            None if self.verified_before.contains(&signature) => true,
            None => self.client.is_signed(&signature.0, &signature.1).await?,
        };
        self.signatures.insert(signature, is_valid);
        Ok(is_valid)
    }
}
