//! The spec types of rollout policies and maintenance windows. Their doc comments are the schema descriptions.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::amount::{Amount, DurationSpec};
use super::approval_spec::Approval;
use super::guard::GuardSpec;
use super::metric_spec::{MetricGate, PrometheusSpec};
use crate::source::selector::Selector;

/// Controls how a release rolls out across the fleet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RolloutPolicySpec {
    /// The waves, in order. A cluster belongs to the first wave that it matches; clusters that match none form an
    /// implicit last wave. Defaults to the waves of the built-in policy.
    #[serde(default = "default_waves")]
    pub waves: Vec<Wave>,
    /// Time that each cluster has to become Healthy, counted from when its dependencies are met.
    #[serde(default = "default_deadline")]
    pub deadline: DurationSpec,
    /// Number or percentage of failed clusters tolerated per wave, or per group with `groupBy`.
    #[serde(default = "zero")]
    pub failure_budget: Amount,
    /// Action to take when the failure budget is exceeded.
    #[serde(default)]
    pub on_failure: OnFailure,
    /// How to treat clusters that went offline before they were assigned the release.
    #[serde(default)]
    pub offline: Offline,
    /// Limits on deletions. They can only be stricter than the hub's.
    #[serde(default)]
    pub guard: GuardSpec,
    /// The server that the waves' `metrics` query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prometheus: Option<PrometheusSpec>,
    /// Time for which a known outage may last before the cluster fails: Pods keep crashing, a Service has lost its
    /// endpoints, or a dependent bundle is broken. Defaults to `2m`. A first installation has until the deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_grace: Option<DurationSpec>,
    /// Makes a site undo a change by itself if it cannot open a new connection to the hub for this long afterwards. Off by
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert_if_cut_off: Option<DurationSpec>,
    /// The Helm hooks that a rollback runs. Defaults to `rollback`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_hooks: Option<RollbackHooks>,
    /// With `onFailure: rollback`, stops instead of rolling back once a hook of the release has run and no rollback hook
    /// would revert it. Use it for migrations that the earlier release cannot run on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_after_hooks: Option<bool>,
    /// The other bundles of a cluster that a release must not break. Defaults to `dependents`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watch: Option<Watch>,
}

impl Default for RolloutPolicySpec {
    fn default() -> Self {
        Self::built_in()
    }
}

impl RolloutPolicySpec {
    /// Whether a wave has `windows: cluster`.
    #[must_use]
    pub fn has_cluster_windows(&self) -> bool {
        self.waves.iter().any(|wave| wave.windows == Some(Windows::Cluster))
    }

    /// The policy for bundles that name none: one cluster, then 10%, then the rest.
    #[must_use]
    pub fn built_in() -> Self {
        Self {
            waves: default_waves(),
            deadline: default_deadline(),
            failure_budget: zero(),
            on_failure: OnFailure::default(),
            offline: Offline::default(),
            guard: GuardSpec::default(),
            prometheus: None,
            crash_grace: None,
            revert_if_cut_off: None,
            rollback_hooks: None,
            pause_after_hooks: None,
            watch: None,
        }
    }

    #[must_use]
    pub fn crash_grace(&self) -> DurationSpec {
        self.crash_grace.unwrap_or(DurationSpec::minutes(2))
    }

    #[must_use]
    pub fn has_built_in_waves(&self) -> bool {
        self.waves.iter().map(Wave::with_explicit_soak).eq(default_waves())
    }

    /// Whether the policy is a single wave with default settings, which updates all clusters at once, connected or not.
    #[must_use]
    pub fn is_all_at_once(&self) -> bool {
        // A revert needs a rollout, which fails and can be retried.
        self.waves.iter().map(Wave::with_explicit_soak).eq([Wave::unsoaked()])
            && self.revert_if_cut_off.is_none()
            && self.watch != Some(Watch::All)
    }

    /// Whether both policies put the same clusters behind the same approvals.
    #[must_use]
    pub fn has_same_approvals(&self, other: &Self) -> bool {
        fn gate(wave: &Wave) -> impl PartialEq + '_ {
            (&wave.selector, wave.take, &wave.cover, &wave.approval)
        }
        self.waves.iter().map(gate).eq(other.waves.iter().map(gate))
    }

    /// The requirements of the waves that signed-in people must approve.
    pub fn approvers(&self) -> impl Iterator<Item = &super::approval_spec::Approvers> {
        self.waves.iter().filter_map(|wave| wave.approval.approvers())
    }

    #[must_use]
    pub fn has_cover(&self) -> bool {
        self.waves.iter().any(|wave| wave.cover.is_some())
    }

    #[must_use]
    pub fn has_metric_gates(&self) -> bool {
        self.waves.iter().any(|wave| !wave.metrics.is_empty())
    }

    /// The policy of a rollout that updates all clusters at once.
    #[must_use]
    pub fn single_wave() -> Self {
        Self { waves: vec![Wave::unsoaked()], ..Self::built_in() }
    }

    /// The same policy, but no cluster is updated without an approval.
    #[must_use]
    pub fn with_first_approval(mut self) -> Self {
        if let Some(first) = self.waves.first_mut().filter(|first| first.approval == Approval::None) {
            first.approval = Approval::Required;
        }
        self
    }

    /// Removes all soak times. Used for a bundle's first deployment, which cannot break anything that is running.
    #[must_use]
    pub fn without_soak(mut self) -> Self {
        self.waves.iter_mut().for_each(|wave| wave.soak = Some(DurationSpec::default()));
        self
    }
}

/// A group of clusters that receives a release after the previous wave has finished.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Wave {
    /// Display name of the wave.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Selects clusters by label; `{}` matches all.
    #[serde(default)]
    pub selector: Selector,
    /// Maximum number or percentage of the matching clusters to include. The choice is stable, and prefers the
    /// clusters that were declared first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub take: Option<Amount>,
    /// Label keys. With `take`, adds a cluster for each of their values, and for each changed override, that the wave
    /// lacks, up to 20 clusters. `[]` covers only the overrides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cover: Option<Vec<String>>,
    /// Maximum number or percentage of clusters that update at the same time; always at least 1.
    #[serde(default = "hundred_percent")]
    pub max_concurrent: Amount,
    /// How long all clusters of the wave must stay Healthy before the next wave starts. Defaults to `1m` in the
    /// first wave of a stage if another wave follows it, and otherwise to `0s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub soak: Option<DurationSpec>,
    /// Whether the wave needs an approval before it starts, and whose.
    #[serde(default)]
    pub approval: Approval,
    /// A cluster label. Clusters are grouped by its value, and the groups update one after another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_by: Option<String>,
    /// When updates may start: `cluster` to use each cluster's maintenance windows, or a list of windows. Defaults to
    /// any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows: Option<Windows>,
    /// Prometheus queries that must stay within bounds during the soak. A query without data holds the wave.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<MetricGate>,
    /// Whether each cluster pulls the release's new images before its update, starting when the first wave has passed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepull: bool,
    /// With `prepull`: whether the clusters pull only once the wave has every approval that it needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepull_after_approval: bool,
}

impl Wave {
    /// The default wave with `soak: 0s`, which is how hubs before 0.6.0 have stored it.
    #[must_use]
    pub fn unsoaked() -> Self {
        Self::default().with_explicit_soak()
    }

    /// The declared soak; 0 without one.
    #[must_use]
    pub fn soak_secs(&self) -> u64 {
        self.soak.map_or(0, |soak| soak.secs)
    }

    fn with_explicit_soak(&self) -> Self {
        Self { soak: Some(self.soak.unwrap_or_default()), ..self.clone() }
    }
}

impl Default for Wave {
    fn default() -> Self {
        Self {
            name: None,
            selector: Selector::default(),
            take: None,
            cover: None,
            max_concurrent: hundred_percent(),
            soak: None,
            approval: Approval::default(),
            group_by: None,
            windows: None,
            metrics: Vec::new(),
            prepull: false,
            prepull_after_approval: false,
        }
    }
}

/// The other bundles of a cluster that a rollout watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Watch {
    /// Those that depend on the bundle, directly or through others.
    Dependents,
    /// Every bundle of every source, for DNS, network and admission releases. Only in the root source.
    All,
}

/// The Helm hooks that a rollback runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RollbackHooks {
    /// `pre-rollback` and `post-rollback`, as in `helm rollback`.
    Rollback,
    /// `pre-upgrade` and `post-upgrade` of the earlier release.
    Upgrade,
}

/// Action to take when the failure budget is exceeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum OnFailure {
    /// Stop assigning the release to further clusters.
    #[default]
    Pause,
    /// Roll the updated clusters back to their last good variant.
    Rollback,
    /// Continue the rollout.
    Continue,
}

/// How to treat clusters that went offline before they were assigned the release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Offline {
    /// Wait for them to reconnect.
    Wait,
    /// Continue without them.
    #[default]
    Skip,
    /// Count them as failed.
    Fail,
}

/// A recurring time window.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Window {
    /// Start of the window, as a cron expression with five fields.
    pub schedule: String,
    /// How long the window stays open.
    pub duration: DurationSpec,
    /// IANA time zone of the schedule, such as `Europe/Berlin`.
    #[serde(default = "utc")]
    pub timezone: String,
}

/// When the updates of a wave may start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Windows {
    /// In each cluster's own maintenance windows.
    Cluster,
    Own(Vec<Window>),
}

impl Serialize for Windows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Cluster => serializer.serialize_str("cluster"),
            Self::Own(windows) => windows.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Windows {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Windows;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("`cluster` or a list of windows")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Windows, E> {
                match text {
                    "cluster" => Ok(Windows::Cluster),
                    other => Err(E::invalid_value(de::Unexpected::Str(other), &self)),
                }
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, mut items: A) -> Result<Windows, A::Error> {
                let mut windows = Vec::new();
                while let Some(window) = items.next_element()? {
                    windows.push(window);
                }
                Ok(Windows::Own(windows))
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for Windows {
    fn schema_name() -> Cow<'static, str> {
        "Windows".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let window = generator.subschema_for::<Window>();
        json_schema!({
            "description": "`cluster` to use each cluster's maintenance windows, or a list of windows.",
            "anyOf": [{"const": "cluster"}, {"type": "array", "items": window}],
        })
    }
}

fn default_waves() -> Vec<Wave> {
    let canary = |take| Wave { take: Some(take), soak: Some(DurationSpec::minutes(5)), ..Wave::default() };
    let others = Wave { max_concurrent: Amount::Percent(25), ..Wave::unsoaked() };
    vec![canary(Amount::Count(1)), canary(Amount::Percent(10)), others]
}

fn default_deadline() -> DurationSpec {
    DurationSpec::minutes(15)
}

fn zero() -> Amount {
    Amount::Count(0)
}

fn hundred_percent() -> Amount {
    Amount::Percent(100)
}

fn utc() -> String {
    "UTC".into()
}
