//! The entry point for rendering: fetches an input's remote charts and runs the engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::desired::lock::{LOCK_FILE, Origin};
use hub_desired::desired::{Provider, RenderInput, Tools, kube_version};
use proto_model::Digest;

use crate::chart_cache::ChartCache;
use crate::decryption::{Decryption, DecryptionKeys};
use crate::engine::encrypted;
use crate::engine::helm::{self, version_of};
use crate::engine::input::{Files, Read, archive_path, verify_copy};
use crate::error::{RenderError, at_file, hold_bundle, too_many_bytes};
use crate::exec::{Programs, Runner};
use crate::limits;
use crate::rendered::Rendered;

/// The Kubernetes version that a chart is checked with, where no cluster has reported one.
pub const KUBE_VERSION: &str = "1.33";

#[derive(Clone, Debug)]
pub struct Renderer {
    /// See [`KUBE_VERSION`].
    pub kube_version: String,
    pub programs: Arc<Programs>,
    pub charts: ChartCache,
    pub keys: DecryptionKeys,
    pub late_scope: LateScope,
    /// Called for a working tree, with the finished and the total number of a step's parts.
    pub on_progress: Option<fn(Progress, usize, usize)>,
}

/// The steps of evaluating a working tree, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Rendering,
    CheckingValues,
    BindingVariables,
}

/// The late values that are checked in a working tree, besides the samples.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LateScope {
    #[default]
    All,
    Cluster(String),
}

impl Default for Renderer {
    fn default() -> Self {
        Self {
            kube_version: KUBE_VERSION.into(),
            programs: Arc::default(),
            charts: ChartCache::default(),
            keys: DecryptionKeys::default(),
            late_scope: LateScope::default(),
            on_progress: None,
        }
    }
}

impl Renderer {
    pub(crate) fn report(&self, step: Progress, done: usize, total: usize) {
        self.on_progress.into_iter().for_each(|report| report(step, done, total));
    }

    /// The program versions, which are part of each rendering's digest. Blocks if an executable has changed.
    #[must_use]
    pub fn tools(&self) -> Tools {
        Tools { kustomize: self.programs.kustomize_version(), helm: self.programs.helm_version() }
    }

    /// Whether all remote charts of an input are cached. Blocks.
    #[must_use]
    pub fn is_cached(&self, input: &RenderInput) -> bool {
        input.archives().iter().all(|(_, _, digest)| self.charts.is_cached(digest))
    }

    /// Fetches the remote charts of an input that are not cached, and verifies their digests. Blocks.
    pub fn fetch(&self, input: &RenderInput) -> Result<(), RenderError> {
        self.archives(input).map(drop)
    }

    /// Downloads one version of a chart, and returns the digest to pin. Blocks.
    pub fn chart_digest(&self, origin: &Origin, credentials: Option<&str>) -> Result<Digest, String> {
        let archive = self.charts.fetch(&self.programs, origin, credentials)?;
        // Helm saves whatever the server sends, such as a sign-in page.
        match version_of(&archive) {
            Some(version) if version.trim_start_matches('v') == origin.version.trim_start_matches('v') => {
                Ok(Digest::of(&archive))
            }
            _ => Err(format!(
                "{} is not a chart archive of that version; check the repository's index",
                origin.describe()
            )),
        }
    }

    /// Renders one input. `read` returns the content of a file. Blocks while programs run, and kills them when
    /// `is_wanted` returns `false`.
    pub fn render(
        &self,
        input: &RenderInput,
        read: impl Fn(&str) -> Option<Arc<[u8]>> + Sync,
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Result<Rendered, RenderError> {
        self.render_with(input, &read, is_wanted, Decryption::Keys(&self.keys))
    }

    pub(crate) fn render_with(
        &self,
        input: &RenderInput,
        read: Read<'_>,
        is_wanted: &(dyn Fn() -> bool + Sync),
        decryption: Decryption<'_>,
    ) -> Result<Rendered, RenderError> {
        let mut archives = self.archives(input)?;
        add_vendored_charts(input, read, &mut archives)?;
        let inputs = [input].into_iter().chain(input.baseline.as_deref());
        let links: BTreeMap<&str, &str> = inputs
            .flat_map(RenderInput::all_files)
            .filter_map(|file| Some((&*file.path, file.target.as_deref()?)))
            .collect();
        let read = |path: &str| {
            let path = links.get(path).copied().unwrap_or(path);
            archives.get(path).cloned().or_else(|| read(path)).or_else(|| self.provider_archive(input, path))
        };
        let render =
            |input: &RenderInput| encrypted::render(Runner::new(&self.programs, is_wanted, decryption), input, &read);
        verify_copy(input, &read).map_err(|defects| hold_bundle(input, defects))?;
        if input.instance.is_none() && input.charts().any(|chart| helm::needs_cluster_version(input, chart, &read)) {
            return Ok(Rendered { variant: kube_version::variant(), ..Rendered::default() });
        }
        let rendered = render(input)?;
        crate::baseline::check(input, &rendered, render)?;
        crate::supplied::check(input, &rendered, render)?;
        Ok(rendered)
    }

    fn archives(&self, input: &RenderInput) -> Result<Files, RenderError> {
        let defect = |message| at_file(LOCK_FILE, message).sanitized().with_held_bundle(&input.bundle);
        let (mut archives, mut total) = (Files::new(), 0);
        for (origin, credentials, digest) in input.archives() {
            let bytes = self.charts.get(&self.programs, origin, credentials, &digest);
            let bytes = bytes.map_err(|message| RenderError::transient(defect(message)))?;
            total += bytes.len();
            if total > limits::BUNDLE_BYTES_MAX {
                // The digests pin the sizes, so a retry cannot help.
                return Err(vec![defect(too_many_bytes())].into());
            }
            archives.insert(archive_path(&digest), bytes);
        }
        Ok(archives)
    }

    /// Fetched on demand, because many charts never ask for custom APIs. The provider's own bundle reports a failure.
    fn provider_archive(&self, input: &RenderInput, path: &str) -> Option<Arc<[u8]>> {
        let providers = input.providers.iter().flat_map(Provider::inputs);
        let (origin, credentials, digest) =
            providers.flat_map(RenderInput::archives).find(|(_, _, digest)| archive_path(digest) == path)?;
        self.charts.get(&self.programs, origin, credentials, &digest).ok()
    }
}

/// A damaged copy is a defect and is not downloaded instead, so that `lint` finds it before it reaches an isolated hub.
fn add_vendored_charts(input: &RenderInput, read: Read<'_>, archives: &mut Files) -> Result<(), RenderError> {
    let defect = |file: &str, message: String| RenderError::from(hold_bundle(input, vec![at_file(file, message)]));
    let intact = |digest: &Digest, file: &str| read(file).filter(|bytes| Digest::of(bytes) == *digest);
    for (digest, file) in &input.additions.vendored_charts {
        let message = format!(
            "the chart does not match its digest in {LOCK_FILE}; run `drover lock`, and commit it without Git LFS"
        );
        archives.insert(archive_path(digest), intact(digest, &file.path).ok_or_else(|| defect(&file.path, message))?);
    }
    if archives.values().map(|bytes| bytes.len()).sum::<usize>() > limits::BUNDLE_BYTES_MAX {
        return Err(defect(LOCK_FILE, too_many_bytes()));
    }
    // A provider's own bundle reports its damaged copy.
    let providers = input.providers.iter().flat_map(Provider::inputs);
    for (digest, file) in providers.flat_map(|provider| &provider.additions.vendored_charts) {
        archives.extend(intact(digest, &file.path).map(|bytes| (archive_path(digest), bytes)));
    }
    Ok(())
}
