//! Extracts the parts of a live object that are compared with another object, or with the API server's version.

use proto_model::object::annotation;
use proto_model::time::{parse_duration, parse_unix_secs};
use proto_model::upgrade_path::Version;
use proto_model::{Digest, GroupKind};
use serde_json::Value as Json;

use super::{Checks, number, text};
use crate::object::{managed_fields, progressive, upgrade_step};

/// Flagger's default and its minimum.
const INTERVAL_SECS: u64 = 60;
const INTERVAL_SECS_MIN: u64 = 10;
/// The controller ignores a HelmChart with this annotation.
const UNMANAGED_CHART: &str = "helmcharts.helm.cattle.io/unmanaged";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A workload that a Rollout or Canary may release.
    Workload {
        generation: i64,
        applied_unix_secs: Option<u64>,
    },
    /// A Rollout with a `workloadRef`, and the workload's generation that its status describes.
    Rollout {
        workload_generation: i64,
    },
    Canary(CanaryStatus),
    /// A Plan that upgrades Kubernetes.
    Plan {
        version: String,
    },
    HelmChart(ChartRevision),
}

/// Identifies the spec of a k3s HelmChart, whose result only its Job shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChartRevision {
    generation: Option<i64>,
    pub(crate) applied_unix_secs: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CanaryStatus {
    /// Digests of the Pod template and the configuration that Flagger saw last.
    pub(crate) template: Digest,
    pub(crate) configs: Digest,
    pub(crate) tracks_configs: bool,
    pub(crate) is_template_promoted: bool,
    pub(crate) has_failed: bool,
    /// Flagger looks for no new revision until it has finished with the previous one.
    pub(crate) is_promoting: bool,
    pub(crate) phase_since_unix_secs: Option<u64>,
    pub(crate) interval_secs: u64,
    pub(crate) is_suspended: bool,
}

impl Signal {
    pub(crate) fn of(kind: &GroupKind, object: &Json, manager: &str, checks: &Checks) -> Option<Self> {
        if kind.group == "apps" {
            let applied_unix_secs = applied_unix_secs(object, manager);
            return Some(Self::Workload { generation: number(object, "/metadata/generation")?, applied_unix_secs });
        }
        let signal = if progressive::is_canary(kind) {
            Self::Canary(CanaryStatus::of(object))
        } else if progressive::is_rollout(kind) {
            Self::Rollout { workload_generation: text(object, "/status/workloadObservedGeneration").parse().ok()? }
        } else if kind.is("upgrade.cattle.io", "Plan") {
            let version = Version::at(object, "/status/latestVersion").filter(upgrade_step::is_kubernetes)?;
            Self::Plan { version: version.text.into() }
        } else if kind.is("helm.cattle.io", "HelmChart") && annotation(object, UNMANAGED_CHART).is_none() {
            let generation = number(object, "/metadata/generation");
            Self::HelmChart(ChartRevision { generation, applied_unix_secs: applied_unix_secs(object, manager) })
        } else {
            return None;
        };
        checks.for_object(kind, object).is_none().then_some(signal)
    }
}

fn applied_unix_secs(object: &Json, manager: &str) -> Option<u64> {
    let own = managed_fields::entries(object).find(|entry| entry.is_applied_by(manager))?;
    parse_unix_secs(own.text("time"))
}

impl CanaryStatus {
    pub(super) fn of(object: &Json) -> Self {
        let template = text(object, "/status/lastAppliedSpec");
        let intervals = ["/spec/analysis/interval", "/spec/canaryAnalysis/interval"];
        let interval = intervals.iter().find_map(|pointer| parse_duration(text(object, pointer)).ok());
        Self {
            template: Digest::of(template.as_bytes()),
            configs: Digest::of_json(&object["status"]["trackedConfigs"]),
            tracks_configs: object["status"]["trackedConfigs"].as_object().is_some_and(|all| !all.is_empty()),
            is_template_promoted: !template.is_empty() && template == text(object, "/status/lastPromotedSpec"),
            has_failed: text(object, "/status/phase") == "Failed",
            is_promoting: matches!(text(object, "/status/phase"), "Promoting" | "Finalising"),
            // `status.lastTransitionTime` moves with every check of a failed Canary.
            phase_since_unix_secs: parse_unix_secs(text(object, "/status/conditions/0/lastUpdateTime")),
            interval_secs: interval.unwrap_or(INTERVAL_SECS).max(INTERVAL_SECS_MIN),
            is_suspended: object["spec"]["suspend"] == true,
        }
    }
}
