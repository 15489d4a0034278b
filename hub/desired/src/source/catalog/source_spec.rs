//! The spec types of additional sources and their permissions. Their doc comments are the schema descriptions.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::amount::DurationSpec;
use super::metric_spec::PrometheusSpec;
use crate::source::selector::Selector;

/// An additional Git repository for the hub to read. Only the root source can declare one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SourceSpec {
    /// URL of the repository, without user name or password. Changing it starts a new history, so the next commit is
    /// not treated as a rewind.
    pub url: String,
    /// The branch, tag or commit to follow.
    #[serde(default = "default_ref", rename = "ref")]
    pub reference: String,
    /// The folder to read within the repository. Defaults to its root.
    #[serde(default)]
    pub path: String,
    /// Name of a folder in the hub's credentials directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// How often to poll for new commits. Defaults to about one minute. A webhook triggers a fetch immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub poll: Option<DurationSpec>,
    /// Action to take when the ref moves to a commit that does not descend from the previous one, as after a force
    /// push.
    #[serde(default)]
    pub on_rewind: OnRewind,
    /// Whether commits must be signed.
    #[serde(default)]
    pub verify: Verify,
    /// Public keys of the allowed signers: one line for an SSH key, ASCII armor for an OpenPGP key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// Permissions: the kinds that the source may declare, and the clusters and namespaces that it may deploy to.
    #[serde(default)]
    pub may: May,
    /// Name of a folder in the hub's credentials directory with the age keys that decrypt the source's Helm values and
    /// generator inputs. Anyone who can write to the source can read every file that is encrypted for these keys. The
    /// source therefore gets no key if the root source uses the same folder, or a source with other `may.namespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decryption_key: Option<String>,
}

/// Action to take when the ref moves to a commit that does not descend from the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum OnRewind {
    /// Wait until an operator approves the commit.
    #[default]
    Hold,
    /// Accept the commit.
    Follow,
}

/// Whether commits must be signed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Verify {
    /// Signatures are not checked.
    #[default]
    Off,
    /// Reject a head commit that has no valid signature from one of `keys`.
    Required,
}

/// The permissions of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct May {
    /// Kinds that the source may declare. With `RolloutPolicy`, its bundles can avoid the root source's approvals.
    #[serde(default = "default_declare")]
    pub declare: BTreeSet<Declarable>,
    /// Clusters that the source's bundles may target; they never match others. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clusters: Option<ClusterLimit>,
    /// Required. Names or glob patterns of the namespaces that the source may deploy to. No pattern matches `drover`,
    /// `drover-*`, `kube-system`, `kube-public` or `kube-node-lease`; only the exact name does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<Vec<String>>,
    /// The service account that spokes impersonate for all of the source's bundles: `NAME` in each bundle's namespace,
    /// or `NAMESPACE/NAME`. A bundle that names another is a defect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<String>,
    /// Whether the source may deploy cluster-scoped objects, such as Namespaces, CRDs and ClusterRoles, and custom
    /// kinds not listed in `namespacedKinds`.
    #[serde(default)]
    pub cluster_scoped: bool,
    /// Whether the source may declare Ansible bundles. Anyone who can write to the source can then run any command on
    /// the host spokes that `clusters` selects, and on the hosts that they reach.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ansible: bool,
    /// Custom kinds that are namespaced, as `Kind.group` or `plural.group`. The hub knows the scope of built-in kinds only.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub namespaced_kinds: BTreeSet<String>,
    /// Names of the credentials that the source's bundles may use to fetch charts. Anyone who can write to the source
    /// can send them to any server, so do not share them with other sources.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub credentials: BTreeSet<String>,
    /// The Prometheus servers that the source's rollout policies may query. A policy must use the same `url`,
    /// `credentials` and `tenant` as one of them. Anyone who can write to the source can read their metrics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prometheus: Vec<PrometheusSpec>,
    /// Names of the Receivers that the source's Notifications may use.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub receivers: BTreeSet<String>,
    /// Permits ImagePolicies within these limits. They push to the source's repository with its credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images: Option<super::image_spec::MayImages>,
    /// Names in a VariableSet's `fromSecret` that the source's bundles may use. Anyone who can write to the source can
    /// read their values.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secret_variables: BTreeSet<String>,
    /// Names of the root source's RolloutPolicies among which the source's bundles must choose. A bundle that names none
    /// gets the first. The source can then declare no policy of its own. Without it, bundles get the root's `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollouts: Option<Vec<String>>,
}

/// Kinds that a source can be permitted to declare. Clusters and Sources belong in the root source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Declarable {
    /// Bundles.
    Bundle,
    /// Rollout policies for the source's own bundles.
    RolloutPolicy,
    /// Variable sets, which apply to the bundles of all sources.
    VariableSet,
    /// Health checks, which apply to the bundles of all sources.
    HealthCheck,
}

/// Restricts a source to some clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterLimit {
    /// Selects clusters by label; `{}` matches all.
    pub selector: Selector,
}

impl Default for May {
    fn default() -> Self {
        Self {
            declare: default_declare(),
            clusters: None,
            namespaces: None,
            service_account: None,
            cluster_scoped: false,
            ansible: false,
            namespaced_kinds: BTreeSet::new(),
            credentials: BTreeSet::new(),
            prometheus: Vec::new(),
            receivers: BTreeSet::new(),
            images: None,
            secret_variables: BTreeSet::new(),
            rollouts: None,
        }
    }
}

impl SourceSpec {
    /// Whether one of `all` sources has the same `decryptionKey` and other namespaces. Helm values and generator inputs
    /// name no namespace, so only the key tells whose they are.
    pub fn shares_key<'a>(&self, mut all: impl Iterator<Item = &'a Self>) -> bool {
        self.decryption_key.is_some()
            && all
                .any(|other| other.decryption_key == self.decryption_key && other.may.namespaces != self.may.namespaces)
    }
}

impl May {
    /// Whether the source's bundles may target a cluster with these labels.
    #[must_use]
    pub fn can_target(&self, labels: &BTreeMap<String, String>) -> bool {
        self.clusters.as_ref().is_none_or(|limit| limit.selector.matches(labels))
    }
}

fn default_ref() -> String {
    "main".into()
}

fn default_declare() -> BTreeSet<Declarable> {
    [Declarable::Bundle].into()
}
