//! What renders: the programs of this machine, and what charts are rendered for.

use std::sync::Arc;

use hub_core::desired::lock::LOCK_FILE;
use hub_core::desired::{RenderInput, Tools};
use proto_model::limits;

use crate::chart_cache::Charts;
use crate::engine::input::{Files, archive_path};
use crate::engine::manifests::{Rendered, at_file, too_many_bytes};
use crate::error::Unrendered;
use crate::exec::Programs;

/// The Kubernetes version that charts are rendered for where nobody says one.
pub const KUBE_VERSION: &str = "1.33";

/// What renders.
#[derive(Clone, Debug)]
pub struct Renderer {
    /// The Kubernetes version that charts are rendered for where their bundle says none.
    pub kube_version: String,
    /// Helm and Kustomize.
    pub programs: Arc<Programs>,
    /// Charts from elsewhere.
    pub charts: Charts,
}

impl Default for Renderer {
    fn default() -> Self {
        Self { kube_version: KUBE_VERSION.into(), programs: Arc::default(), charts: Charts::default() }
    }
}

impl Renderer {
    /// The versions of the programs, which are part of what addresses a rendering. Blocks where one is new.
    #[must_use]
    pub fn tools(&self) -> Tools {
        Tools { kustomize: self.programs.kustomize_version(), helm: self.programs.helm_version() }
    }

    /// Whether nothing need be fetched for an input. Blocks.
    #[must_use]
    pub fn is_here(&self, input: &RenderInput) -> bool {
        input.archives().iter().all(|(_, _, digest)| self.charts.keeps(digest))
    }

    /// Fetches the remote charts of an input that are not cached. Blocks.
    ///
    /// # Errors
    /// It cannot be fetched, or is not what was pinned.
    pub fn fetch(&self, input: &RenderInput) -> Result<(), String> {
        self.archives(input).map(drop)
    }

    /// Renders one input; `read` gives the content of a file. Blocks while programs run; one under way is ended where
    /// nobody wants it any more.
    ///
    /// # Errors
    /// All that is wrong with it; its bundle is held.
    pub fn render(
        &self,
        input: &RenderInput,
        read: impl Fn(&str) -> Option<Arc<[u8]>>,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Rendered, Unrendered> {
        let unfetched = |message| Unrendered::passing(at_file(LOCK_FILE, message).shown().holding(&input.bundle));
        let archives = self.archives(input).map_err(unfetched)?;
        let read = |path: &str| {
            archives.get(path).cloned().or_else(|| read(path)).or_else(|| self.provider_archive(input, path))
        };
        self.programs.render(input, read, is_wanted)
    }

    fn archives(&self, input: &RenderInput) -> Result<Files, String> {
        let (mut archives, mut total) = (Files::new(), 0);
        for (origin, credentials, digest) in input.archives() {
            let bytes = self.charts.get(&self.programs, origin, credentials, &digest)?;
            total += bytes.len();
            if total > limits::BUNDLE_BYTES_MAX {
                return Err(too_many_bytes());
            }
            archives.insert(archive_path(&digest), bytes);
        }
        Ok(archives)
    }

    /// Fetched on demand, because many charts never ask for custom APIs. The provider's own bundle reports a failure.
    fn provider_archive(&self, input: &RenderInput, path: &str) -> Option<Arc<[u8]>> {
        let providers = input.providers.iter().filter_map(|provider| provider.input.as_deref());
        let (origin, credentials, digest) =
            providers.flat_map(RenderInput::archives).find(|(_, _, digest)| archive_path(digest) == path)?;
        self.charts.get(&self.programs, origin, credentials, &digest).ok()
    }
}
