//! The spec types of the declarations. The JSON Schemas are generated from them, with the doc comments as descriptions.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::variant::{Drift, Until};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use super::ansible_spec::*;
pub use super::approval_spec::{Approval, Approvers};
pub use super::content_spec::{FoldersSpec, FromSpec};
pub use super::enroll_grant::EnrollGrant;
pub use super::freeze::FreezeSpec;
pub use super::helm_override::HelmOverride;
pub use super::image_spec::*;
pub use super::metric_spec::*;
pub use super::notification_spec::*;
pub use super::path_spec::{PathEntry, PathSpec};
pub use super::policy_spec::*;
pub use super::report_spec::{FieldTarget, ReportedField};
pub use super::restart_on_change::RestartOnChange;
pub use super::role_binding::{BindingSubject, BindingSubjectKind, Role, RoleBindingSpec};
use super::scalar::Scalar;
pub use super::source_spec::*;
use crate::source::selector::Selector;

/// A cluster in the fleet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterSpec {
    /// Variable values for this cluster. They take precedence over all other values.
    #[serde(default)]
    pub variables: BTreeMap<String, Scalar>,
    /// Maintenance windows. Waves with `windows: cluster` start updating this cluster only during one of them.
    #[serde(default)]
    pub maintenance: Vec<Window>,
    /// The Cluster API clusters that this cluster's spoke may add to the fleet. The first matching entry applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_enroll: Vec<EnrollGrant>,
}

/// Variable values shared by a group of clusters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VariableSetSpec {
    /// Selects clusters by label; `{}` matches all.
    #[serde(default)]
    pub selector: Selector,
    /// Values by variable name.
    #[serde(default)]
    pub variables: BTreeMap<String, Scalar>,
    /// Names that these clusters may supply from their ConfigMap `drover-variables`. Any value in Git takes precedence.
    /// Only in the root source.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub from_cluster: BTreeSet<String>,
    /// Names that these clusters may supply from their Secret `drover-variables`. The values never leave the cluster, so
    /// they work only in manifests. Only in the root source.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub from_secret: BTreeSet<String>,
    /// Values that `lint`, `render` and `plan` assume for names in `fromCluster`. They are never deployed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub examples: BTreeMap<String, Scalar>,
}

/// A set of Kubernetes objects that are deployed together, or an Ansible playbook with its files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BundleSpec {
    /// The bundle's directory, relative to this file. Subdirectories that belong to other bundles are excluded.
    #[serde(default = "current_directory")]
    pub path: String,
    /// Glob patterns of the manifest files below `path`.
    #[serde(default = "default_include")]
    pub include: Vec<String>,
    /// Glob patterns of files to exclude.
    #[serde(default)]
    pub exclude: Vec<String>,
    /// How to render the bundle. By default, a kustomization.yaml selects Kustomize, a Chart.yaml selects Helm, and
    /// other directories are plain manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub render: Option<RenderSpec>,
    /// Namespace for namespaced objects that do not set one. It is created if missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The variables to substitute. References to other names are left unchanged.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, VariableForms>")]
    pub variables: BTreeMap<String, VariableSpec>,
    /// The clusters that get the bundle. The first matching target applies; a cluster that matches none does not get
    /// the bundle.
    #[serde(default)]
    pub targets: Vec<Target>,
    /// Changes for some clusters. Every matching override applies, in order.
    #[serde(default)]
    pub overrides: Vec<Override>,
    /// Kustomize patches, applied after rendering.
    #[serde(default)]
    pub patches: Vec<Json>,
    /// Bundles that must be ready in a cluster before this one is applied there.
    #[serde(default)]
    pub depends_on: Vec<DependsOn>,
    /// Name of the RolloutPolicy. Defaults to the policy named `default`, or else the built-in policy. If the Source
    /// has `may.rollouts`, it must be one of those, and defaults to the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<String>,
    /// How to handle changes that others make to the live objects.
    #[serde(default)]
    #[schemars(with = "DriftSchema")]
    pub drift: Drift,
    /// Fields that Drover stops managing once the object exists.
    #[serde(default)]
    pub ignore: Vec<Ignore>,
    /// Whether to take over existing objects that Drover did not create.
    #[serde(default)]
    pub adopt: Adopt,
    /// Whether to delete or orphan the objects when the bundle is removed or no longer targets a cluster.
    #[serde(default)]
    pub on_removal: OnRemoval,
    /// Custom health checks, in addition to the built-in ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<HealthSpec>,
    /// Service account that the spoke impersonates: `namespace/name`, or `name` in the bundle's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<String>,
    /// Former names of this bundle in the same source. Their objects are transferred to it instead of being deleted.
    #[serde(default)]
    pub replaces: Vec<String>,
    /// Whether Pods restart when a ConfigMap or Secret that they read changes, in this bundle or in one that it depends on.
    /// `all` is the same as `true`.
    #[serde(default)]
    pub restart_on_change: RestartOnChange,
    /// A Helm release in the bundle's namespace whose objects are adopted although the release still exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub take_over_helm_release: Option<String>,
    /// Syntax of variable references. Defaults to `drover`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variable_syntax: Option<VariableSyntax>,
    /// Whether to dry-run all changed objects before the first is applied, so that a rejected bundle changes nothing.
    /// `false` halves the API requests, but a rejected bundle can be left partly applied. Defaults to `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preflight: Option<bool>,
    /// Whether to delete a StatefulSet's Pod that is not ready on a revision that is no longer wanted. Kubernetes does
    /// not replace such a Pod, so it blocks every rollback and fix. By default, only an automatic rollback does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace_stuck_pods: Option<bool>,
    /// Live fields: scalars that each cluster reports from the bundle's live objects. Changing them starts no rollout.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub report: Vec<ReportedField>,
    /// Takes the manifests, chart or kustomization from another Git repository or an OCI artifact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<FromSpec>,
    /// Declares one bundle for each matching folder. `path` is then relative to that folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folders: Option<FoldersSpec>,
    /// Bundles of one source with the same name here are released, approved and rolled back together. They need the same
    /// `rollout`, and update in the order of `dependsOn`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// A bundle of the same source. This one then deploys only commits that the other has proven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_from: Option<String>,
    /// Images that no Pod template of the bundle names, such as those that an operator starts. They may use variables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_images: Vec<String>,
    /// When the post hooks of an install, upgrade or rollback run. Defaults to `afterHealthy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub post_hooks: Option<PostHooks>,
}

/// When post hooks run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum PostHooks {
    /// Once the other objects are Healthy, as with Helm's `--wait`.
    AfterHealthy,
    /// Once they are applied. Use it if Pods need a post hook in order to start.
    AfterApply,
}

/// Syntax of variable references.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum VariableSyntax {
    /// `${name}` and its typed forms.
    Drover,
    /// Also `${name:=default}`, `$${name}` and Flux's `substitute: disabled`.
    Flux,
    /// Like `flux`, and every `$$` gives `$`, as in `flux envsubst`.
    Envsubst,
}

/// A variable's settings, or just its default.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
#[allow(dead_code, reason = "only its schema is used")]
enum VariableForms {
    Long(VariableSpec),
    Short(Scalar),
}

/// How to render a bundle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RenderSpec {
    /// Treat the files as plain manifests, even if the directory has a Chart.yaml or a kustomization.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifests: Option<ManifestsSpec>,
    /// Render with Helm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helm: Option<HelmSpec>,
    /// Render with Kustomize.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kustomize: Option<KustomizeSpec>,
    /// Run a playbook on host spokes, instead of applying objects to Kubernetes clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ansible: Option<AnsibleSpec>,
    /// Kubernetes version to render charts for, instead of each cluster's minor version. `cluster` follows that too,
    /// and holds a cluster whose reported version changes a secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("anyOf" = [{"const": "cluster"}, {"type": ["string", "null"]}]))]
    pub kube_version: Option<String>,
    /// Additional API versions for `.Capabilities.APIVersions` in charts.
    #[serde(default)]
    pub api_versions: Vec<String>,
    /// Names of credentials by repository URL, for chart dependencies and Kustomize's `helmCharts`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub chart_credentials: BTreeMap<String, String>,
    /// Has no effect, because every set of late values is checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub check_all_values: bool,
}

/// Settings for plain manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ManifestsSpec {
    /// The directory of the manifests, relative to the bundle's path. It may use variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

/// Helm settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HelmSpec {
    /// The chart's directory, relative to the bundle's path. With `repo` or `oci`, the chart's name.
    #[serde(default = "current_directory")]
    pub chart: String,
    /// URL of the chart repository (`https://…`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// URL of the OCI registry path that contains the chart (`oci://…`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oci: Option<String>,
    /// The chart's exact version, with `repo` or `oci`. `drover lock` pins its digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Name of a folder in the hub's credentials directory, for a remote chart. An additional source may use only
    /// those listed in its `may.credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Name of the Helm release. Defaults to the bundle's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_name: Option<String>,
    /// Values files, relative to the bundle's path. Later files take precedence.
    #[serde(default)]
    pub values_files: Vec<PathEntry>,
    /// Inline values. They take precedence over `valuesFiles`.
    #[serde(default)]
    pub values: serde_json::Map<String, Json>,
    /// How to handle `lookup` calls in templates. Unless it is set, a chart may look up only objects that it names.
    #[serde(default)]
    pub lookup: Lookup,
    /// URL of the chart's archive (`https://…`), instead of `chart`, `repo` and `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// With `oci`, the digest of the chart's manifest (`sha256:…`), instead of `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Leaves out the `crds/` folders of the chart and its subcharts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_crds: bool,
}

/// How to handle `lookup` calls in templates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Lookup {
    /// Report a defect and hold the bundle.
    Refuse,
    /// Return an empty result, as `helm template` does.
    #[default]
    Empty,
}

/// Kustomize settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KustomizeSpec {
    /// The directory of the kustomization, relative to the bundle's path. It may use variables.
    #[serde(default = "current_directory")]
    pub path: String,
}

/// Settings of a variable.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VariableSpec {
    /// Value to use if no Cluster, override or VariableSet sets one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<Scalar>,
    /// Whether the variable may appear in an object's name or namespace. Changing its value then deletes the object
    /// with the old name.
    #[serde(default)]
    pub identity: bool,
    /// Whether the spoke also binds the variable where Helm values and Kustomize generators use it, so that all values
    /// share one rendering. The chart must only copy the value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// Value for a cluster that may supply the variable and does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback: Option<Scalar>,
    /// Whether only Helm values and paths get the variable. References in the rendered objects, such as a chart's
    /// scripts, are then left unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub values_only: bool,
}

/// Clusters that get the bundle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Target {
    /// Display name of the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Selects clusters by label; `{}` matches all.
    pub selector: Selector,
    /// A different kustomization to build for these clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kustomize: Option<KustomizeSpec>,
}

/// Changes to the bundle for some clusters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Override {
    /// Selects clusters by label or by fact; `{}` matches all.
    pub selector: Selector,
    /// Helm values.
    #[serde(default)]
    pub values: serde_json::Map<String, Json>,
    /// Variable values.
    #[serde(default)]
    pub variables: BTreeMap<String, Scalar>,
    /// Kustomize patches, applied after rendering.
    #[serde(default)]
    pub patches: Vec<Json>,
    /// Helm values files, relative to the bundle's path. This override's `values` take precedence over them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values_files: Vec<PathEntry>,
    /// Kustomize components to add to the kustomization, relative to the bundle's path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub components: Vec<PathEntry>,
    /// Another version or folder of the chart in `render.helm`. Of several matching overrides that set it, the last applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helm: Option<HelmOverride>,
    /// API versions for `.Capabilities.APIVersions` in charts, in addition to `render.apiVersions`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub api_versions: Vec<String>,
}

/// A dependency on another bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DependsOn {
    /// Name of the bundle, or `source/bundle` if it is in another source.
    pub bundle: String,
    /// State that the dependency must reach in the same cluster.
    #[serde(default)]
    #[schemars(with = "UntilSchema")]
    pub until: Until,
    /// A label key, for a dependency that runs on other spokes. A cluster gets new content only once the dependency is
    /// current and healthy on every spoke that has the same value for this label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub same_label: Option<String>,
    /// Selects the clusters that have this dependency, by label. Without it, all have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<Selector>,
}

/// Fields that Drover stops managing once the object exists.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Ignore {
    /// Selects the objects.
    pub target: IgnoreTarget,
    /// JSON pointers (RFC 6901), such as `/spec/replicas`. The segment `*` matches every list item and every map key.
    /// With `driftOnly`, omit them to cover the whole object.
    #[serde(default)]
    pub fields: Vec<String>,
    /// Tolerates changes in the cluster, but still applies the fields whenever Git changes the object.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drift_only: bool,
}

/// Selects objects of a bundle. All fields that are set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IgnoreTarget {
    /// API group; empty for the core group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Object kind, spelled as for kubectl.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Namespace; supports the wildcards `*` and `?`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Object name; supports the wildcards `*` and `?`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Selects objects by label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_selector: Option<Selector>,
}

/// Whether to take over existing objects that Drover did not create.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Adopt {
    /// Adopt the object even if it differs from the manifest.
    Always,
    /// Adopt the object only if it already matches the manifest, apart from labels and annotations.
    #[default]
    IfNoDiff,
    /// Never adopt.
    Never,
}

/// Whether to delete or orphan the objects of a removed bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum OnRemoval {
    /// Delete them.
    #[default]
    Delete,
    /// Leave them in the cluster, unmanaged.
    Orphan,
}

/// Custom health checks, in addition to the built-in ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HealthSpec {
    /// The checks. The first one that selects an object applies.
    #[serde(default)]
    pub checks: Vec<Check>,
}

/// A bundle's own health check. It takes precedence over HealthCheck declarations.
pub type Check = HealthCheckSpec;

/// A health check written in CEL over `object`. It replaces the built-in check for the objects that it selects. If
/// several select an object, the last in file order applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HealthCheckSpec {
    /// API version of the objects, as written in their manifests.
    pub api_version: String,
    /// Kind of the objects.
    pub kind: String,
    /// Object names; supports the wildcards `*` and `?`. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// Selects objects by label; `{}` matches all.
    #[serde(default)]
    pub selector: Selector,
    /// CEL expression that is true when the object is Healthy. Until then, the object is Progressing.
    pub healthy: String,
    /// CEL expression that is true when the object is Degraded. It is evaluated first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<String>,
}

// `proto/model` does not depend on schemars, so these enums mirror its types for the schema.
#[derive(Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
#[allow(dead_code, reason = "only its schema is used")]
enum DriftSchema {
    /// Revert the change.
    #[default]
    Correct,
    /// Report the change without reverting it.
    Report,
    /// Like `correct`, and also remove fields that people added with kubectl.
    Strict,
}

#[derive(Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
#[allow(dead_code, reason = "only its schema is used")]
enum UntilSchema {
    /// The dependency has been Healthy in this cluster at least once.
    #[default]
    Installed,
    /// The dependency is currently Healthy.
    Healthy,
    /// The dependency is Healthy and runs the content currently assigned to it.
    Current,
}

fn current_directory() -> String {
    ".".into()
}

fn default_include() -> Vec<String> {
    ["**/*.yaml", "**/*.yml", "**/*.json"].map(str::to_owned).into()
}
