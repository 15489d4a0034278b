//! Defines [`RenderInput`], which holds everything that determines one rendering.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::bind::Form;
use proto_model::{Digest, Settings, Value, Variables};
use serde::Serialize;
use serde_json::{Map, Value as Json};

use super::early_binding::ListedVariables;
use super::lock::Origin;
use crate::source::catalog::spec::Lookup;

/// Increase this whenever the same input would render differently. It invalidates all cached renderings.
pub const RENDERER_VERSION: u32 = 9;

/// The input for one combination of a bundle's target, overrides and early variables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RenderInput {
    /// The cache key: equal digests give equal renderings.
    pub digest: Digest,
    /// The bundle's full name.
    pub bundle: String,
    /// The bundle's folder, relative to the source's path; empty for its root.
    pub path: String,
    /// The only files that the rendering can read, sorted by path.
    pub files: Vec<InputFile>,
    pub settings: Settings,
    pub engine: Engine,
    /// Kustomize patches, applied to the rendered objects in order.
    pub patches: Vec<Arc<Patch>>,
    /// Values to substitute in Helm values and Kustomize generator inputs before the program runs.
    pub early: Variables,
    /// The variables that only Helm values get, and that `settings` therefore lacks.
    pub values_only: ListedVariables,
    /// The names in `early` whose values a cluster chose.
    pub supplied: BTreeSet<String>,
    /// Set if the program gets placeholders for some variables, which the spoke then binds.
    pub late: Option<LateValues>,
    /// Set if it depends on facts: the input without them, whose secrets it must have.
    pub baseline: Option<Arc<Self>>,
    /// The program versions that `digest` was computed with.
    pub tools: Tools,
    /// Set where this fills in the generated values of one cluster, or checks its late values.
    pub instance: Option<Instance>,
    /// Content that is put in place before a program runs.
    pub additions: Additions,
    /// The bundles whose CRDs a chart can see, each after its own dependencies.
    pub providers: Vec<Provider>,
    /// The name of the credentials that decrypt the files of the bundle's source.
    pub decryption_key: Option<String>,
    /// The `may.namespaces` of that source, outside which no file is decrypted; `None` for the root source.
    pub source_namespaces: Option<Vec<String>>,
}

impl RenderInput {
    /// Its own files and those of its providers.
    pub fn all_files(&self) -> impl Iterator<Item = &InputFile> {
        let provided = self.providers.iter().flat_map(Provider::files);
        self.files.iter().chain(self.additions.other_files()).chain(provided)
    }

    /// The charts to fetch: origin, name of the credentials, and digest.
    #[must_use]
    pub fn archives(&self) -> Vec<(&Origin, Option<&str>, Digest)> {
        let own = if let Engine::Helm(helm) = &self.engine { Some(&helm.chart) } else { None };
        let subcharts = self.additions.subcharts.iter().map(|item| &item.chart);
        let inflated = self.additions.inflations.iter().map(|item| &item.helm.chart);
        own.into_iter()
            .chain(subcharts)
            .chain(inflated)
            .filter_map(|chart| match chart {
                Chart::Archive { origin, credentials, digest } => Some((&**origin, credentials.as_deref(), *digest)),
                Chart::Folder(_) => None,
            })
            .filter(|(.., digest)| self.additions.vendored_charts.iter().all(|(vendored, _)| vendored != digest))
            .collect()
    }
}

/// The variables of a rendering that are marked `late: true`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LateValues {
    /// Each is text or an integer.
    pub names: BTreeMap<String, Form>,
    /// The values in the order of `names`, by the name of the cluster.
    pub clusters: OrdMap<String, Vec<String>>,
    /// The input's digest without these values.
    pub shared: Digest,
}

/// The late values with which a shared rendering failed its check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedValues {
    /// The cluster that the defects name. Others can have the same values.
    pub cluster: String,
    pub values: Vec<String>,
}

impl LateValues {
    /// One cluster for each different set of values.
    #[must_use]
    pub fn representatives(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        self.clusters.iter().filter(|(_, values)| seen.insert(*values)).map(|(cluster, _)| cluster.as_str()).collect()
    }

    /// Pairs the names with these values.
    #[must_use]
    pub fn table(&self, values: &[String]) -> Variables {
        self.names.keys().cloned().zip(values.iter().cloned().map(Value::Text)).collect()
    }
}

/// A bundle that a chart's bundle depends on.
#[derive(Clone, Debug, PartialEq)]
pub struct Provider {
    pub bundle: String,
    /// `None` while it has a defect.
    pub input: Option<Arc<RenderInput>>,
    /// Its inputs in other clusters of the chart, for the case that `input` does not render.
    pub fallbacks: Vec<Arc<RenderInput>>,
}

impl Provider {
    /// In the order in which they are tried.
    pub fn inputs(&self) -> impl Iterator<Item = &RenderInput> {
        self.input.iter().chain(&self.fallbacks).map(Arc::as_ref)
    }

    /// The files of all its inputs, each once.
    pub fn files(&self) -> impl Iterator<Item = &InputFile> {
        let mut seen = BTreeSet::new();
        let all = self.inputs().flat_map(|input| input.files.iter().chain(input.additions.chart_files()));
        all.filter(move |file| seen.insert(&file.path))
    }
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
    /// The folders that kustomizations reach through symbolic links, by the path that they name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub linked_folders: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_links: Vec<BrokenLink>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<PinnedCopy>,
    /// The source's copies of pinned charts, each with the digest that it must have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vendored_charts: Vec<(Digest, InputFile)>,
}

/// The stored copy of a bundle's `from`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PinnedCopy {
    pub url: String,
    pub base: Base,
    /// The files that the engine does not read. They are needed to verify the digest.
    pub other_files: Vec<InputFile>,
}

/// A link in a chart that cannot be followed. Only the renderer sees all templates, and so whether it matters.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BrokenLink {
    /// The chart's folder.
    pub chart: String,
    /// Relative to `chart`.
    pub path: String,
    pub message: String,
}

impl Additions {
    pub(super) fn other_files(&self) -> impl Iterator<Item = &InputFile> {
        self.copy.iter().flat_map(|copy| &copy.other_files).chain(self.chart_files())
    }

    fn chart_files(&self) -> impl Iterator<Item = &InputFile> {
        self.vendored_charts.iter().map(|(_, file)| file)
    }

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
        add(&mut self.vendored_charts, &other.vendored_charts);
        add(&mut self.components, &other.components);
        add(&mut self.broken_links, &other.broken_links);
        self.linked_folders.extend(other.linked_folders.clone());
        self.bases.extend(other.bases.clone());
    }
}

/// A pinned dependency of a chart in the source.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Subchart {
    /// The folder of the chart that declares it.
    pub parent: String,
    pub chart: Chart,
}

/// An entry of a kustomization's `helmCharts`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Inflation {
    /// The file of the kustomization.
    pub kustomization: String,
    /// The namespace of the release; `None` for the bundle's.
    pub namespace: Option<String>,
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InputFile {
    /// Relative to the source's path.
    pub path: String,
    /// The Git blob id.
    pub id: String,
    /// The file's own path, if `path` reaches it through a symbolic link.
    pub target: Option<String>,
}

impl InputFile {
    pub(super) fn new(path: &str, stored: &str, id: &str) -> Self {
        Self { path: path.to_owned(), id: id.to_owned(), target: (stored != path).then(|| stored.to_owned()) }
    }

    /// The path under which a snapshot has the content.
    #[must_use]
    pub fn stored_path(&self) -> &String {
        self.target.as_ref().unwrap_or(&self.path)
    }
}

/// The engine that turns files into objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Engine {
    /// The files are plain manifests.
    #[default]
    Manifests,
    Kustomize {
        /// The kustomization's folder, relative to the source's path; empty for its root.
        root: String,
    },
    Helm(Box<Helm>),
    /// The files travel as they are. Sorted by path.
    Ansible(Vec<AnsibleFile>),
}

/// The inputs of `helm template`. Field names and order are part of the cache key.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Helm {
    pub chart: Chart,
    pub release: String,
    /// Relative to the source's path. Later files take precedence.
    pub values_files: Vec<String>,
    /// Merged over the files, in order, by Helm's rules.
    pub values: Vec<Values>,
    pub lookup: Lookup,
    /// `1.33` or `1.33.1`.
    pub kube_version: String,
    pub kube_version_source: KubeVersionSource,
    /// API versions in addition to those that `kube_version` serves.
    pub api_versions: Vec<String>,
    /// Whether the bundle sets `lookup` itself, and so needs no note about it.
    pub is_lookup_explicit: bool,
    pub skip_crds: bool,
    pub skip_hooks: bool,
}

/// Whether the version of each cluster replaces [`Helm::kube_version`], in a chart that reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum KubeVersionSource {
    #[default]
    Fixed,
    Cluster,
    /// With `kubeVersion: cluster`: the version that a spoke reports must also change no secret.
    GuardedCluster,
}

/// One layer of Helm values.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Values {
    Plain(Map<String, Json>),
    /// The path of an input file, which SOPS may have encrypted.
    #[serde(rename = "Encrypted")]
    File(String),
}

impl Values {
    /// The values if they are inline.
    #[must_use]
    pub fn plain(&self) -> Option<Json> {
        match self {
            Self::Plain(values) => Some(Json::Object(values.clone())),
            Self::File(_) => None,
        }
    }

    #[must_use]
    pub fn file(&self) -> Option<&str> {
        match self {
            Self::Plain(_) => None,
            Self::File(path) => Some(path),
        }
    }
}

/// The location of a chart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Chart {
    /// A folder, relative to the source's path; empty for its root.
    Folder(String),
    /// An archive in a chart repository or registry.
    Archive {
        origin: Box<Origin>,
        /// The name of the credentials. Not serialized, because they do not affect the output.
        #[serde(skip)]
        credentials: Option<String>,
        /// The archive's SHA-256, as pinned in `drover.lock`.
        digest: Digest,
    },
}

impl Default for Chart {
    fn default() -> Self {
        Self::Folder(String::new())
    }
}

/// Why a shared input is rendered again for one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Compares the shared rendering with one for the cluster's late values. Its result is the shared rendering.
    LateCheck,
    GeneratedValues,
}

/// A rendering for one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub purpose: Purpose,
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
    pub fn digest_for(&self, purpose: Purpose, cluster: &str) -> Digest {
        let shared = self.late.as_ref().map_or(self.digest, |late| late.shared);
        // Clusters with equal values share a check. A changed value needs a new one, and may be in a certificate.
        let values = self.late.iter().filter_map(|late| late.clusters.get(cluster)).flatten().map(String::as_bytes);
        let bundle = self.bundle.as_bytes();
        match purpose {
            Purpose::GeneratedValues => {
                Digest::of_parts([&b"instance"[..], &shared.0, bundle, cluster.as_bytes()].into_iter().chain(values))
            }
            Purpose::LateCheck => Digest::of_parts([&b"late check"[..], &shared.0, bundle].into_iter().chain(values)),
        }
    }

    /// The input for one cluster. `template` is this input's variant.
    #[must_use]
    pub fn for_cluster(&self, purpose: Purpose, cluster: &str, template: Digest) -> Self {
        let instance = Instance { purpose, cluster: cluster.to_owned(), template, previous: Vec::new() };
        Self { digest: self.digest_for(purpose, cluster), instance: Some(instance), ..self.clone() }
    }

    #[must_use]
    pub fn is_late_check(&self) -> bool {
        self.instance.as_ref().is_some_and(|instance| instance.purpose == Purpose::LateCheck)
    }
}

/// The versions of Kustomize and Helm, which affect the output; `None` if a program is unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tools {
    pub kustomize: Option<String>,
    pub helm: Option<String>,
}

/// A file of an Ansible bundle. Field names and order are part of the cache key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AnsibleFile {
    /// Relative to the folder in which the playbook runs.
    pub path: String,
    /// Relative to the source's path.
    pub source: String,
    pub is_executable: bool,
    /// A symbolic link in a collection, which the renderer replaces with its target.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_link: bool,
}

/// A patch for the rendered objects, shared by all combinations that use it.
#[derive(Clone, Debug, PartialEq)]
pub struct Patch {
    /// The file that declares it, relative to the source's path.
    pub file: String,
    pub line: u32,
    /// For messages: the field, such as `spec.patches.0`, and the patch file if there is one.
    pub name: String,
    /// A kustomization's patch entry, with `path` replaced by `patch`.
    pub content: Json,
    pub(super) digest: Digest,
}

impl Patch {
    #[must_use]
    pub fn new(file: &str, line: u32, name: &str, content: Json) -> Self {
        let digest = Digest::of_json(&content);
        Self { file: file.to_owned(), line, name: name.to_owned(), content, digest }
    }
}
