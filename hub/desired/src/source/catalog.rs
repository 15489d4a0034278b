//! The catalog: the clusters, variable sets, bundles, rollout policies, health checks and sources that a commit
//! declares.
//!
//! [`parse`] reads the declarations of one snapshot. An invalid document never affects another document and never
//! replaces its own last valid version. That version stays in the catalog and, if it is a bundle, the bundle is held.
//!
//! **Invariant:** nothing in a declaration is silently ignored. An unknown field is a defect.

mod admission;
mod amount;
mod ansible_spec;
mod applications;
mod approval_spec;
mod blank_keys;
mod content_spec;
mod cycles;
mod document;
mod enroll_grant;
mod facts;
mod folders;
mod freeze;
mod guard;
mod helm_override;
mod ignored_files;
mod image_policies;
mod image_spec;
pub(crate) mod known_labels;
mod metric_spec;
mod namespaces;
mod notification_spec;
mod notifications;
mod parse;
mod path_spec;
mod permissions;
mod policy_spec;
mod references;
mod report_spec;
mod restart_on_change;
mod role_binding;
mod scalar;
mod schema;
pub(crate) mod slips;
mod source_spec;
pub mod spec;
mod stages;
mod validate;
mod workload_claims;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::name;
use proto_model::variant::ServiceAccount;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::limits;

pub use admission::Admissions;
pub(crate) use admission::UNSET_PREFIX;
pub use amount::{Amount, DurationSpec};
pub use facts::CLUSTER_VERSION;
pub use guard::{Allowance, Guard, GuardSpec};
pub use ignored_files::IgnoredFile;
pub use namespaces::{EncryptedFor, foreign_file};
pub use notifications::is_repository;
pub(crate) use parse::directory;
pub use parse::{Cache, Parsed, parse, parse_with_ignored, parse_within};
pub use scalar::Scalar;
pub use schema::schemas;
pub use validate::url as check_url;

use spec::{BundleSpec, ClusterSpec, HealthCheckSpec, May, RolloutPolicySpec, SourceSpec, VariableSetSpec};

/// The `apiVersion` of all declarations.
pub const API_VERSION: &str = "drover.dev/v1alpha1";

/// Bundles that name no rollout policy use the one with this name, from their own source or else from the root source.
pub(crate) const DEFAULT_POLICY: &str = "default";

/// The declarations of one source. Full names have the form `source/name`; cluster names are global.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Catalog {
    pub clusters: BTreeMap<String, Declared<ClusterSpec>>,
    /// In file order; later sets take precedence.
    pub variable_sets: Vec<Declared<VariableSetSpec>>,
    /// In file order; later checks take precedence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub health_checks: Vec<Declared<HealthCheckSpec>>,
    /// By full name. A bundle that is also in `held` is the last valid version.
    pub bundles: BTreeMap<String, Declared<BundleSpec>>,
    /// By full name.
    pub policies: BTreeMap<String, Declared<RolloutPolicySpec>>,
    /// The names of the policies whose declaration is invalid. The change may have been meant to add a gate, so they hold
    /// the bundles of other sources too. Only the leader needs them, so they are not stored.
    #[serde(skip)]
    pub invalid_policies: BTreeSet<String>,
    /// Additional sources, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, Declared<SourceSpec>>,
    /// By name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub receivers: BTreeMap<String, Declared<spec::ReceiverSpec>>,
    /// By name, without the source.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notifications: BTreeMap<String, Declared<spec::NotificationSpec>>,
    /// By name, without the source. An invalid one has no last valid version.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub image_policies: BTreeMap<String, Declared<spec::ImagePolicySpec>>,
    /// By name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub freezes: BTreeMap<String, Declared<spec::FreezeSpec>>,
    /// By name. They are stored in `Fleet`, not with the catalog, and an invalid one has no last valid version.
    #[serde(skip)]
    pub role_bindings: BTreeMap<String, Declared<spec::RoleBindingSpec>>,
    /// The permissions that the root source grants to this source; `None` for the root source itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may: Option<May>,
    /// Bundles with an invalid declaration, by full name, with the reason. They keep their previous goal. A bundle
    /// without a last valid version appears only here.
    pub held: BTreeMap<String, String>,
    /// Unused. Accepted because versions without rollouts wrote it.
    #[serde(default, skip_serializing)]
    held_policies: IgnoredAny,
    /// Directories of bundles whose declaration is invalid. Other bundles must not pick up files there.
    pub boundaries: BTreeSet<String>,
}

/// A declaration and its location.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Declared<S> {
    pub source: String,
    /// Without the source prefix.
    pub name: String,
    /// Relative to the source's path.
    pub file: String,
    /// The first line of the document, starting at 1.
    pub line: u32,
    pub labels: BTreeMap<String, String>,
    /// The line of each field, by a path such as `spec.rollout` or `spec.dependsOn.0`.
    pub lines: BTreeMap<String, u32>,
    pub spec: S,
    /// For a bundle that `folders` generated, the name of its declaration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// An error in a source or, if `note` is set, a warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Defect {
    /// Relative to the source's path; empty if the defect concerns the whole source.
    pub file: String,
    /// Starts at 1; 0 if the defect concerns the whole file.
    pub line: u32,
    /// The problem and the next step. Never contains object content.
    pub message: String,
    /// The full name of the bundle that this defect holds.
    pub bundle: Option<String>,
    /// A note is informational and holds no bundle.
    pub note: bool,
    /// `None` for an ordinary note or error in a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<DefectReason>,
}

proto_model::status_enum! {
    /// The class of a [`Defect`], for programs. It is stored, so a new value needs a fleet level.
    DefectReason {
        /// The bundle is still being rendered. This is no error.
        Rendering,
        /// The renderer rejected the bundle's files, or could not finish.
        RenderFailed,
        /// A chart or remote base needs `drover lock`.
        NotPinned,
        /// Helm or Kustomize is missing or cannot run.
        ToolUnavailable,
        /// Only in the notes that hubs before 0.6.0 have stored.
        Sampled,
    }
}

impl Catalog {
    /// The bytes that are stored and digested.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Serializing plain maps cannot fail. If it did, the empty result would fail to decode.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(bytes)
    }

    /// Whether the source's bundles may target a cluster with these labels.
    #[must_use]
    pub fn can_target(&self, labels: &BTreeMap<String, String>) -> bool {
        self.may.as_ref().is_none_or(|may| may.can_target(labels))
    }

    /// The policy that a bundle names, or else its source's `default` policy. `None` if the source has no such policy.
    #[must_use]
    pub fn policy_of(&self, bundle: &Declared<BundleSpec>) -> Option<&Declared<RolloutPolicySpec>> {
        let name = bundle.spec.rollout.as_deref().unwrap_or(DEFAULT_POLICY);
        self.policies.get(&full_name(&bundle.source, name))
    }

    /// The name of a bundle's policy, which need not exist.
    #[must_use]
    pub fn policy_name<'a>(&'a self, spec: &'a BundleSpec) -> &'a str {
        let offered = self.may.as_ref().and_then(|may| may.policy_for(spec));
        offered.or(spec.rollout.as_deref()).unwrap_or(DEFAULT_POLICY)
    }

    /// Like [`Self::policy_of`], but with `may.rollouts` it is a policy of `root`.
    #[must_use]
    pub fn policy_with<'a>(
        &'a self,
        root: &'a Self,
        bundle: &Declared<BundleSpec>,
    ) -> Option<&'a Declared<RolloutPolicySpec>> {
        match self.uses_root_policies() {
            true => root.policy_named(self.may.as_ref()?.policy_for(&bundle.spec)?),
            false => self.policy_of(bundle),
        }
    }

    /// `name` has no source prefix.
    #[must_use]
    pub fn policy_named(&self, name: &str) -> Option<&Declared<RolloutPolicySpec>> {
        self.policies.values().find(|policy| policy.name == name)
    }

    pub(crate) fn uses_root_policies(&self) -> bool {
        self.may.as_ref().is_some_and(|may| may.rollouts.is_some())
    }
}

impl<S> Declared<S> {
    /// `source/name`.
    #[must_use]
    pub fn full_name(&self) -> String {
        full_name(&self.source, &self.name)
    }

    /// The line of a field, or of the document if the field is absent.
    #[must_use]
    pub fn line_of(&self, path: &str) -> u32 {
        self.lines.get(path).copied().unwrap_or(self.line)
    }

    /// A defect located at the field `path`.
    #[must_use]
    pub fn defect(&self, path: &str, message: impl Into<String>) -> Defect {
        Defect::new(&self.file, self.line_of(path), message)
    }
}

impl Defect {
    /// A defect that holds no bundle.
    #[must_use]
    pub fn new(file: &str, line: u32, message: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, message: message.into(), bundle: None, note: false, reason: None }
    }

    /// Sets the reason, unless a more specific one is set already.
    #[must_use]
    pub fn with_reason(self, reason: DefectReason) -> Self {
        Self { reason: self.reason.or(Some(reason)), ..self }
    }

    /// Marks this defect as holding `bundle`.
    #[must_use]
    pub fn with_held_bundle(self, bundle: &str) -> Self {
        Self { bundle: Some(bundle.into()), ..self }
    }

    /// Prepares the defect for storage and display. It may quote arbitrary input, so it is stripped of control
    /// characters and truncated.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        const MAX: usize = limits::DEFECT_BYTES_MAX;
        (self.file, self.message) = (sanitize(&self.file, MAX), sanitize(&self.message, MAX));
        self.bundle = self.bundle.map(|bundle| sanitize(&bundle, MAX));
        self
    }

    #[must_use]
    pub fn as_note(self) -> Self {
        Self { note: true, ..self }
    }
}

impl std::fmt::Display for Defect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.note { "note" } else { "defect" };
        match (self.file.as_str(), self.line) {
            ("", _) => write!(f, "{kind}: {}", self.message),
            (file, 0) => write!(f, "{file}: {kind}: {}", self.message),
            (file, line) => write!(f, "{file}:{line}: {kind}: {}", self.message),
        }
    }
}

/// Replaces control characters and truncates the text to `bytes_max`. The middle is cut, because both ends tend to
/// matter.
#[must_use]
pub fn sanitize(text: &str, bytes_max: usize) -> String {
    const CUT: &str = " … ";
    let clean = |part: &str| part.replace(char::is_control, " ");
    if text.len() <= bytes_max {
        return clean(text);
    }
    let half = bytes_max.saturating_sub(CUT.len()) / 2;
    let (head, tail) = (text.floor_char_boundary(half), text.ceil_char_boundary(text.len() - half));
    format!("{}{CUT}{}", clean(&text[..head]), clean(&text[tail..]))
}

/// Prefixes `name` with the source unless it already has a prefix.
#[must_use]
pub fn full_name(source: &str, name: &str) -> String {
    if name.contains('/') { name.into() } else { format!("{source}/{name}") }
}

/// Parses a bundle's `serviceAccount`: either `namespace/name`, or `name` in the bundle's namespace.
pub fn service_account(text: &str, namespace: Option<&str>) -> Result<ServiceAccount, String> {
    let (namespace, name) = match (text.split_once('/'), namespace) {
        (Some((namespace, name)), _) => (namespace, name),
        (None, Some(namespace)) => (namespace, text),
        (None, None) => {
            return Err(format!(
                "service account {text:?} has no namespace; set the bundle's namespace, or write NAMESPACE/{text}"
            ));
        }
    };
    name::check_label("namespace", namespace, 63).map_err(|error| error.to_string())?;
    // Service account names may contain dots.
    if name.len() > 253 {
        return Err("the service account name is longer than 253 bytes".into());
    }
    for part in name.split('.') {
        name::check_label("service account", part, 253).map_err(|error| error.to_string())?;
    }
    Ok(ServiceAccount { namespace: namespace.to_owned(), name: name.to_owned() })
}

#[cfg(test)]
mod slip_tests;
#[cfg(test)]
mod tests;
