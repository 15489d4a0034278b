//! The table of health rules, grouped by project, and the constructors that its rows use.

mod compute;
mod data;
mod delivery;
mod kubevirt;
mod network;
mod openshift;
mod platform;
mod storage;
mod upgrade;

use super::KindHealth;
use super::rule::{FailureCondition, RequiredCondition, Rule, WhenFalse};
use compute::KUBERAY;
use data::{CLOUD_NATIVE_PG, STRIMZI};
use delivery::{ARGO, CERT_MANAGER, FLAGGER, FLUX};
use kubevirt::KUBEVIRT;
use network::{GATEWAY, ISTIO, KNATIVE};
use openshift::{DEPLOYMENT_CONFIGS, OLM, ROUTES};
use platform::{CLUSTER_API, EXTERNAL_SECRETS, KEDA, PROMETHEUS, SEALED_SECRETS};
use storage::{ELASTIC, ROOK, SNAPSHOTS};
use upgrade::UPGRADES;

/// The kinds of one project.
pub(super) struct Family {
    #[cfg_attr(not(test), expect(dead_code, reason = "used to generate the health reference"))]
    pub(super) name: &'static str,
    pub(super) rows: &'static [Row],
}

/// Kinds that share a rule. If several rows match a kind, the first applies.
pub(super) struct Row {
    pub(super) group: &'static str,
    pub(super) kinds: &'static [&'static str],
    pub(super) health: KindHealth,
}

/// Every kind of a group.
pub(super) const ANY: &[&str] = &["*"];

const fn with_rule(group: &'static str, kinds: &'static [&'static str], rule: &'static Rule) -> Row {
    Row { group, kinds, health: KindHealth::Rule(rule) }
}

const fn without_status(group: &'static str, kinds: &'static [&'static str]) -> Row {
    Row { group, kinds, health: KindHealth::NoStatus }
}

const fn degraded_if(name: &'static str) -> FailureCondition {
    FailureCondition { name, unless: &[] }
}

/// A condition that must exist and be True. False means Degraded.
const fn must_be_true(name: &'static str) -> RequiredCondition {
    RequiredCondition { name, when_false: WhenFalse::Degraded, unless: &[], must_exist: true }
}

impl RequiredCondition {
    /// These reasons swap the meaning of False between Degraded and Progressing.
    const fn unless(self, reasons: &'static [&'static str]) -> Self {
        Self { unless: reasons, ..self }
    }

    const fn if_present(self) -> Self {
        Self { must_exist: false, ..self }
    }

    /// False means Progressing instead of Degraded.
    const fn or_progressing(self) -> Self {
        Self { when_false: WhenFalse::Progressing, ..self }
    }

    /// False means Degraded only with severity Error.
    const fn by_severity(self) -> Self {
        Self { when_false: WhenFalse::BySeverity, ..self }
    }
}

/// The common convention: Ready is True when healthy, False on failure and Unknown in between.
const READY: Rule = Rule { required: &[must_be_true("Ready")], ..Rule::NONE };

pub(super) const LIBRARY: &[Family] = &[
    Family { name: "cert-manager", rows: CERT_MANAGER },
    Family { name: "Argo Rollouts, Argo CD, Argo Workflows", rows: ARGO },
    Family { name: "Flux", rows: FLUX },
    Family { name: "Gateway API", rows: GATEWAY },
    Family { name: "Cluster API", rows: CLUSTER_API },
    Family { name: "Cluster upgrades", rows: UPGRADES },
    Family { name: "Prometheus operator", rows: PROMETHEUS },
    Family { name: "Knative", rows: KNATIVE },
    Family { name: "KEDA", rows: KEDA },
    Family { name: "External Secrets", rows: EXTERNAL_SECRETS },
    Family { name: "Istio", rows: ISTIO },
    Family { name: "CloudNativePG", rows: CLOUD_NATIVE_PG },
    Family { name: "Strimzi", rows: STRIMZI },
    Family { name: "Sealed Secrets", rows: SEALED_SECRETS },
    Family { name: "Operator Lifecycle Manager", rows: OLM },
    Family { name: "OpenShift Routes", rows: ROUTES },
    Family { name: "OpenShift DeploymentConfigs", rows: DEPLOYMENT_CONFIGS },
    Family { name: "Rook", rows: ROOK },
    Family { name: "Elastic Cloud on Kubernetes", rows: ELASTIC },
    Family { name: "KubeVirt", rows: KUBEVIRT },
    Family { name: "KubeRay", rows: KUBERAY },
    Family { name: "Flagger", rows: FLAGGER },
    Family { name: "Volume snapshots", rows: SNAPSHOTS },
];
