//! What one rendering is made from.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::{Digest, Settings, Variables};
use serde::Serialize;
use serde_json::{Map, Value as Json};

use super::combination::Tools;
use super::lock::Origin;
use super::patch::Patch;
use crate::source::catalog::spec::Lookup;

/// Rises whenever the same input would render to something else: then everything renders anew.
pub const RENDERER_VERSION: u32 = 6;

/// What is to be rendered for one bundle, or for one combination of its target, overrides and
/// early variables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RenderInput {
    /// Address: equal digests give equal renderings.
    pub digest: Digest,
    /// Full name of the bundle.
    pub bundle: String,
    /// Folder of the bundle, relative to the source's path; empty for its root.
    pub path: String,
    /// Every file that the rendering may read, by path; what is not listed is not there.
    pub files: Vec<InputFile>,
    /// What shapes the rendering and the variant.
    pub settings: Settings,
    /// What turns files into objects.
    pub how: How,
    /// Kustomize patches, run over the objects in their order.
    pub patches: Vec<Arc<Patch>>,
    /// Values of the variables that the rendering itself needs: bound in Helm's values and in what
    /// Kustomize's generators read, before any program sees them.
    pub early: Variables,
    /// The programs that its address speaks of.
    pub tools: Tools,
    /// Set where this fills in the generated values of one cluster.
    pub instance: Option<Instance>,
    /// Content that is put in place before a program runs.
    pub additions: Additions,
    /// The bundles whose CRDs a chart can see, each after its own dependencies.
    pub providers: Vec<Provider>,
}

impl RenderInput {
    /// Its own files and those of its providers.
    pub fn all_files(&self) -> impl Iterator<Item = &InputFile> {
        let providers = self.providers.iter().filter_map(|provider| provider.input.as_deref());
        self.files.iter().chain(providers.flat_map(|input| &input.files))
    }

    /// The charts to fetch: origin, name of the credentials, and digest.
    #[must_use]
    pub fn archives(&self) -> Vec<(&Origin, Option<&str>, Digest)> {
        let own = if let How::Helm(helm) = &self.how { Some(&helm.chart) } else { None };
        let subcharts = self.additions.subcharts.iter().map(|one| &one.chart);
        let inflated = self.additions.inflations.iter().map(|one| &one.helm.chart);
        own.into_iter()
            .chain(subcharts)
            .chain(inflated)
            .filter_map(|chart| match chart {
                Chart::Archive { origin, credentials, digest } => Some((&**origin, credentials.as_deref(), *digest)),
                Chart::Folder(_) => None,
            })
            .collect()
    }
}

/// A bundle that a chart's bundle depends on.
#[derive(Clone, Debug, PartialEq)]
pub struct Provider {
    /// Its full name.
    pub bundle: String,
    /// `None` while it has a defect.
    pub input: Option<Arc<RenderInput>>,
}

/// Content that is put in place before a program runs, so that the program fetches and starts nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Additions {
    /// Pinned chart dependencies.
    pub subcharts: Vec<Subchart>,
    /// Entries of `helmCharts`.
    pub inflations: Vec<Inflation>,
    /// Remote bases, by URL.
    pub bases: BTreeMap<String, Base>,
    /// Folders of the components that overrides add.
    pub components: Vec<String>,
}

impl Additions {
    pub(super) fn extend(&mut self, other: &Self) {
        fn add<T: Clone + PartialEq>(to: &mut Vec<T>, items: &[T]) {
            for item in items {
                if !to.contains(item) {
                    to.push(item.clone());
                }
            }
        }
        add(&mut self.subcharts, &other.subcharts);
        add(&mut self.inflations, &other.inflations);
        add(&mut self.components, &other.components);
        self.bases.extend(other.bases.clone());
    }
}

/// A pinned dependency of a chart in the source.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Subchart {
    /// The folder of the chart that declares it.
    pub parent: String,
    /// Its archive.
    pub chart: Chart,
}

/// An entry of a kustomization's `helmCharts`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Inflation {
    /// The file of the kustomization.
    pub kustomization: String,
    /// The namespace of the release; `None` for the bundle's.
    pub namespace: Option<String>,
    /// The chart and its values.
    pub helm: Helm,
}

/// The stored copy of a remote base.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Base {
    /// The folder with all its files.
    pub folder: String,
    /// The file or folder that replaces the URL.
    pub target: String,
    /// The digest in `drover.lock`.
    pub digest: String,
}

/// A file that is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputFile {
    /// Path, relative to the source's path.
    pub path: String,
    /// Git's id of its content.
    pub id: String,
}

/// What turns files into objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum How {
    /// The files are the objects.
    #[default]
    Manifests,
    /// `kustomize build` of a folder.
    Kustomize {
        /// The folder with the kustomization, relative to the source's path; empty for its root.
        root: String,
    },
    /// `helm template` of a chart.
    Helm(Box<Helm>),
}

/// What `helm template` is given.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Helm {
    /// The chart.
    pub chart: Chart,
    /// Name of the release.
    pub release: String,
    /// Files with values, relative to the source's path; later ones win.
    pub values_files: Vec<String>,
    /// Values over those of the files; later ones win, merged as Helm merges.
    pub values: Vec<Map<String, Json>>,
    /// What `lookup` in a template does.
    pub lookup: Lookup,
    /// The Kubernetes version that the chart finds, `1.33` or `1.33.1`.
    pub kube_version: String,
    /// API versions that the chart finds beside those of that Kubernetes version.
    pub api_versions: Vec<String>,
    /// Whether the bundle sets `lookup` itself, and so needs no note about it.
    pub is_lookup_explicit: bool,
    /// Whether to leave out `crds/`.
    pub skip_crds: bool,
    /// Whether to leave out hooks.
    pub skip_hooks: bool,
}

/// Where a chart lies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Chart {
    /// A folder of the source, relative to its path; empty for its root.
    Folder(String),
    /// An archive from elsewhere.
    Archive {
        /// Where it is fetched.
        origin: Box<Origin>,
        /// Name of the credentials to fetch it with. They shape no byte of what is rendered.
        #[serde(skip)]
        credentials: Option<String>,
        /// SHA-256 of its bytes, as the source's `drover.lock` pins it.
        digest: Digest,
    },
}

impl Default for Chart {
    fn default() -> Self {
        Self::Folder(String::new())
    }
}

/// The rendering of a chart with generated values for one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// Name of the cluster.
    pub cluster: String,
    /// The variant with placeholders.
    pub template: Digest,
    /// Earlier variants of the cluster, whose values are kept. They are not part of the input's digest.
    pub previous: Vec<Digest>,
}

impl RenderInput {
    /// The digest of [`Self::for_cluster`].
    #[must_use]
    pub fn digest_for(&self, cluster: &str) -> Digest {
        Digest::of_parts([&b"instance"[..], &self.digest.0, self.bundle.as_bytes(), cluster.as_bytes()])
    }

    /// The input that fills this input's template for one cluster.
    #[must_use]
    pub fn for_cluster(&self, cluster: &str, template: Digest) -> Self {
        let instance = Instance { cluster: cluster.to_owned(), template, previous: Vec::new() };
        Self { digest: self.digest_for(cluster), instance: Some(instance), ..self.clone() }
    }
}
