//! Finds the newest version of a chart, and the digest of its archive, during a poll.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::lock::Origin;
use hub_desired::image_polling::{Found, Poll};
use hub_desired::image_updates::Image;
use hub_desired::source::catalog::spec::ImagePolicySpec;
use hub_desired::source::image::index::{self, Index};
use hub_registry::Error;
use hub_render::Renderer;
use tokio::task::spawn_blocking;

use super::Reader;
use crate::runtime::panicked;

/// The digests of archives. A key has the digest of the manifest or of the index's entry, so an overwritten version is
/// read again.
pub(super) type Archives = BTreeMap<Image, String>;

pub(super) struct Charts {
    renderer: Renderer,
    /// The charts that the poll's policies watch.
    names: BTreeSet<String>,
    index: Option<Result<Arc<Index>, Error>>,
    /// From the last poll.
    before: Archives,
    pub(super) archives: Archives,
}

impl Charts {
    pub(super) fn new(poll: &Poll, renderer: Renderer, before: Archives) -> Self {
        let names = poll.queries.iter().filter_map(|query| query.spec.chart.clone()).collect();
        Self { renderer, names, index: None, before, archives: Archives::new() }
    }

    fn known(&self, listed: &Image) -> Option<String> {
        // Gitea's index has no digests, so only a download shows that a version was overwritten.
        let before = self.before.get(listed).filter(|_| !listed.digest.is_empty());
        self.archives.get(listed).or(before).cloned()
    }

    fn remember(&mut self, listed: Image, digest: String) -> Image {
        self.archives.insert(listed.clone(), digest.clone());
        Image { digest, ..listed }
    }
}

impl Reader<'_> {
    pub(super) async fn find_oci_chart(&mut self, spec: &ImagePolicySpec) -> Result<Found, Error> {
        // A tag cannot have a plus sign, so Helm pushes an underscore.
        let versions = self.tags().await?.iter().map(|tag| tag.replace('_', "+")).collect();
        let version = match newest(spec, versions).await {
            Ok(version) => version,
            Err(reason) => return Ok(Found::NoTag(reason)),
        };
        let tag = version.replace('+', "_");
        let manifest = self.digest(&tag).await?;
        let listed = Image { name: spec.full_name(), tag: version, digest: manifest.to_string() };
        let digest = match self.charts.known(&listed) {
            Some(digest) => digest,
            None => self.client.chart_archive(&tag, &manifest).await?.to_string(),
        };
        let chart = self.charts.remember(listed, digest);
        self.verify(spec, chart, manifest).await
    }

    /// Helm downloads the archive, as it does for `drover lock`. The digest in an index is optional and can be stale.
    pub(super) async fn find_in_index(&mut self, spec: &ImagePolicySpec, chart: &str) -> Result<Found, Error> {
        let mut entries = self.index(spec).await?.get(chart).cloned().unwrap_or_default();
        let version = match newest(spec, entries.keys().cloned().collect()).await {
            Ok(version) => version,
            Err(reason) => return Ok(Found::NoTag(reason)),
        };
        let digest = entries.remove(&version).unwrap_or_default();
        let listed = Image { name: spec.full_name(), tag: version.clone(), digest };
        let digest = match self.charts.known(&listed) {
            Some(digest) => digest,
            None => {
                let origin = Origin { repo: Some(spec.repository.clone()), oci: None, chart: chart.into(), version };
                let (renderer, credentials) = (self.charts.renderer.clone(), spec.credentials.clone());
                let pulled = spawn_blocking(move || renderer.chart_digest(&origin, credentials.as_deref())).await;
                let pulled = pulled.unwrap_or_else(|_| Err(panicked("fetching a chart")));
                format!("sha256:{}", pulled.map_err(Error::Setup)?)
            }
        };
        Ok(Found::Image(self.charts.remember(listed, digest)))
    }

    async fn index(&mut self, spec: &ImagePolicySpec) -> Result<Arc<Index>, Error> {
        let index = match self.charts.index.take() {
            Some(known) => known,
            None => self.fetch_index(&spec.repository).await,
        };
        self.charts.index.insert(index).clone()
    }

    async fn fetch_index(&mut self, url: &str) -> Result<Arc<Index>, Error> {
        let bytes = self.client.index().await?;
        let names = self.charts.names.clone();
        let index = spawn_blocking(move || index::read(&bytes, &names)).await;
        let invalid = || Error::Setup(format!("{url} has no valid index.yaml; check that it is a chart repository"));
        index.map_err(|_| Error::Setup(panicked("reading an index")))?.map(Arc::new).ok_or_else(invalid)
    }
}

async fn newest(spec: &ImagePolicySpec, versions: Vec<String>) -> Result<String, String> {
    let rule = spec.selection().compile().map_err(|error| error.message)?;
    let (name, count) = (spec.full_name(), versions.len());
    let newest = spawn_blocking(move || rule.newest_version(&versions).map(str::to_owned)).await;
    newest.map_err(|_| panicked("choosing a version"))?.ok_or_else(|| match count {
        0 => format!("{name} has no versions; check the chart's name"),
        _ => format!("the policy allows no version of {name} ({count} found); check its rule"),
    })
}
