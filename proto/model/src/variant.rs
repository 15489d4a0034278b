//! Variants: a bundle's rendered objects and settings, before per-cluster variables are bound.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::ansible::{Backend, Playbooks};
use crate::health_check::{LabelRule, glob_matches};
use crate::stored::is_default;
use crate::{Digest, HealthCheck, Identity};

/// An ordered list of object digests with the render and apply settings that shape them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Variant {
    pub settings: Settings,
    /// Object digests, in rendering order.
    pub objects: Vec<Digest>,
}

impl Variant {
    /// The bytes that are stored, sent and digested: JSON with fields in the order of the type.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Serializing plain maps to memory cannot fail, and an empty result would not decode.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Fails on unknown fields, because a setting that this version does not understand must never be silently ignored.
    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(bytes)
    }

    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&self.encode())
    }
}

/// The bundle settings that affect the spoke. Field names and order feed the variant's digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The default namespace for namespaced objects; created if missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The variables that the bundle binds, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub binds: BTreeMap<String, Binds>,
    /// Bundles in the same cluster that must be ready first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<Dependency>,
    #[serde(default)]
    pub drift: Drift,
    /// Custom health checks; the first that selects an object applies. Omitted when empty, so that spokes without
    /// health check support still accept the variant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub health: Vec<HealthCheck>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignore: Vec<Ignore>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub adopt: Adopt,
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_removal: OnRemoval,
    /// The service account to impersonate for applies, reads and deletes. Defaults to the spoke's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ServiceAccount>,
    /// Bundles whose objects this one takes over, by full name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// If true, pods are not restarted when a variable changes a ConfigMap or Secret that they use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_pods: bool,
    /// The apply rules version that the objects require: at most [`APPLY_RULES`], or 0 if any will do. An older spoke
    /// rejects the variant, so that it cannot delete an object that is annotated to be kept.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apply_rules: u32,
    /// A Helm release in the bundle's namespace whose objects are adopted although the release still exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helm_release: Option<String>,
    /// Set for an Ansible bundle, whose objects are files. Of the other settings, a host spoke reads only `depends_on` and `drift`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ansible: Option<Box<Playbooks>>,
    /// If true, new content is applied without a dry-run first. Set it with [`Self::skip_preflight`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub skips_preflight: bool,
    /// If true, pods restart when any ConfigMap or Secret of the bundle that they use changes. Set it with
    /// [`Self::restart_on_any_change`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts_on_any_change: bool,
    /// If true, a StatefulSet's Pod that is stuck on an abandoned revision is deleted. Set it with
    /// [`Self::replace_stuck_pods`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub replaces_stuck_pods: bool,
    /// Unbound. Only the hub reads them; they are here so that they are promoted and rolled back with the objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_images: Vec<String>,
    /// If true, post hooks do not wait until the other objects are Healthy. Set it with [`Self::run_post_hooks_after_apply`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub runs_post_hooks_after_apply: bool,
}

impl Settings {
    /// Turns the preflight dry-run off, and requires a spoke that can decode that setting.
    pub fn skip_preflight(&mut self) {
        self.skips_preflight = true;
        self.apply_rules = self.apply_rules.max(SKIP_PREFLIGHT_RULES);
    }

    /// Makes plain ConfigMaps and Secrets restart Pods too, and requires a spoke that can decode that setting.
    pub fn restart_on_any_change(&mut self) {
        self.restarts_on_any_change = true;
        self.apply_rules = self.apply_rules.max(POD_SETTINGS_RULES);
    }

    /// Turns on `replaceStuckPods`, and requires a spoke that can decode that setting.
    pub fn replace_stuck_pods(&mut self) {
        self.replaces_stuck_pods = true;
        self.apply_rules = self.apply_rules.max(POD_SETTINGS_RULES);
    }

    /// Turns on `postHooks: afterApply`, and requires a spoke that can decode that setting.
    pub fn run_post_hooks_after_apply(&mut self) {
        self.runs_post_hooks_after_apply = true;
        self.apply_rules = self.apply_rules.max(POST_HOOKS_RULES);
    }

    /// The rules whose fields a change in Git does not reach.
    pub fn ignored_in_updates(&self) -> impl Iterator<Item = &Ignore> {
        self.ignore.iter().filter(|rule| !rule.drift_only)
    }

    /// The kind of spoke that can run the variant.
    #[must_use]
    pub fn backend(&self) -> Backend {
        if self.ansible.is_some() { Backend::Ansible } else { Backend::Kubernetes }
    }
}

/// The newest apply rules that this build supports. Raise it for every setting or annotation that older spokes would reject or
/// ignore, and require the new version only of variants that use the feature. `docs/upgrading.md` lists the versions.
pub const APPLY_RULES: u32 = 9;
/// The first apply rules with [`Settings::runs_post_hooks_after_apply`].
pub const POST_HOOKS_RULES: u32 = 8;
/// The first apply rules with [`Settings::restarts_on_any_change`] and [`Settings::replaces_stuck_pods`].
const POD_SETTINGS_RULES: u32 = 5;
/// The first apply rules with [`Settings::skips_preflight`].
const SKIP_PREFLIGHT_RULES: u32 = 4;
/// The apply rules that every released spoke supports: the annotations of [`crate::ObjectPolicy`].
pub const BASELINE_APPLY_RULES: u32 = 1;

/// Fields that are set on creation and ignored afterwards, and the objects that this applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ignore {
    /// `None` matches any group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `None` matches any kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// A pattern with `*` and `?`; `None` matches any namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// A pattern with `*` and `?`; `None` matches any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<LabelRule>,
    /// JSON pointers (RFC 6901); the segment `*` matches every item of a list and every key of a map.
    pub fields: Vec<String>,
    /// A changed manifest is applied with these fields. Without `fields`, the rule covers the whole object.
    #[serde(default, skip_serializing_if = "crate::stored::is_default")]
    pub drift_only: bool,
}

impl Ignore {
    /// Whether the rule selects an object, disregarding labels.
    #[must_use]
    pub fn may_select(&self, identity: &Identity) -> bool {
        let matches_glob =
            |glob: &Option<String>, text: &str| glob.as_deref().is_none_or(|glob| glob_matches(glob, text));
        self.group.as_ref().is_none_or(|group| *group == identity.kind.group)
            && self.kind.as_ref().is_none_or(|text| crate::kind_name::names(text, &identity.kind))
            && matches_glob(&self.namespace, &identity.namespace)
            && matches_glob(&self.name, &identity.name)
    }

    /// Whether the rule selects a bound or live object.
    #[must_use]
    pub fn selects(&self, identity: &Identity, object: &Json) -> bool {
        self.may_select(identity)
            && self.labels.iter().all(|rule| rule.matches(crate::object::label(object, &rule.key)))
    }
}

/// When to adopt an existing object that Drover did not create.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Adopt {
    Always,
    /// Only if it already matches the manifest, apart from metadata.
    #[default]
    IfNoDiff,
    Never,
}

/// The policy for a bundle's objects when the bundle is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum OnRemoval {
    #[default]
    Delete,
    /// Leave them in the cluster without an owner.
    Orphan,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceAccount {
    pub namespace: String,
    pub name: String,
}

/// How a bundle binds one variable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binds {
    /// Whether the variable may appear in a name or namespace. Changing it then deletes the old object.
    #[serde(default)]
    pub identity: bool,
    /// Whether the bundle uses Flux's syntax for defaults and escapes. The same for all variables of a bundle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flux: bool,
    /// Whether every `$$` gives `$`. Only with `flux`, and the same for all variables of a bundle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dollars: bool,
}

/// A bundle that must be ready first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dependency {
    /// Full name of the bundle, `source/bundle`.
    pub bundle: String,
    pub until: Until,
}

/// The state that a dependency must reach in the same cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Until {
    /// It has been Healthy at least once.
    #[default]
    Installed,
    /// It is Healthy now.
    Healthy,
    /// It is Healthy now, on its current assignment.
    Current,
}

/// How to handle manual changes to live objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Drift {
    /// Revert them.
    #[default]
    Correct,
    /// Report them without reverting.
    Report,
    /// Like `Correct`, and also remove fields that people added with kubectl.
    Strict,
}
