//! Says where the workloads of a custom resource or CronJob are, and how to recognize them.
//!
//! Owner references lead from a workload to its resource. A kind that links them in another way is a row of [`HELM_RELEASES`]
//! or [`OWNER_LABELS`]. They are not followed to a kind that [judges its own workloads](judges_its_workloads).

use proto_model::decrypted::Redactor;
use proto_model::{GroupKind, Identity, object};
use serde_json::Value as Json;

use super::health::{self, Checks};
use super::live::Depth;

const HELM_RELEASE_ANNOTATION: &str = "meta.helm.sh/release-name";

/// The group and kind of each resource whose workloads belong to the Helm release of its name, and the field that moves
/// them out of its namespace. Without such a field, they can be in any namespace.
const HELM_RELEASES: [(&str, &str, Option<&str>); 2] =
    [("helm.cattle.io", "HelmChart", Some("/spec/targetNamespace")), ("helm.cattle.io", "HelmChartConfig", None)];

/// The group and kind of each resource that names its owner in a label, that label, and the owner's kind in the same group.
const OWNER_LABELS: [(&str, &str, &str, &str); 1] =
    [("kafka.strimzi.io", "KafkaNodePool", "strimzi.io/cluster", "Kafka")];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkloadOwner {
    /// Empty for all namespaces.
    pub(crate) namespace: String,
    helm_release: Option<String>,
    /// An operator may copy decrypted values into its workloads.
    pub(crate) redactor: Option<Redactor>,
}

impl WorkloadOwner {
    /// `None` for other built-in kinds, for kinds without a controller, and if a custom check or the controller has the last word.
    pub(crate) fn of(identity: &Identity, object: Option<&Json>, checks: &Checks) -> Option<Self> {
        let kind = &identity.kind;
        let is_custom =
            !health::is_built_in(&kind.group) && health::depth(kind) == Depth::Whole && !judges_its_workloads(kind);
        if !is_custom && !is_cron_job(identity) || object.is_some_and(|object| checks.decides(kind, object)) {
            return None;
        }
        // The Pods of fenced instances are meant to be unready, and the operator updates no other until they are back.
        if kind.is("postgresql.cnpg.io", "Cluster") && object.is_some_and(health::is_fenced) {
            return None;
        }
        let row = HELM_RELEASES.iter().find(|(group, name, _)| kind.is(group, name));
        let namespace = match row {
            Some((_, _, None)) => "",
            Some((_, _, Some(field))) => {
                let named = object.and_then(|object| object.pointer(field)?.as_str());
                named.filter(|name| !name.is_empty()).unwrap_or(&identity.namespace)
            }
            None => &identity.namespace,
        };
        Some(Self {
            namespace: namespace.to_owned(),
            helm_release: row.map(|_| identity.name.clone()),
            redactor: object.and_then(Redactor::of),
        })
    }

    /// Whether a workload is its own, although no owner reference says so.
    pub(crate) fn has_installed(&self, workload: &Json) -> bool {
        self.helm_release.is_some()
            && object::annotation(workload, HELM_RELEASE_ANNOTATION) == self.helm_release.as_deref()
    }
}

/// The resource that an object belongs to, although no owner reference says so.
pub(crate) fn owner_by_label(resource: &Json) -> Option<Identity> {
    let Identity { kind, namespace, .. } = object::identity(resource).ok()?;
    let (_, _, label, owner) = OWNER_LABELS.iter().find(|(group, name, ..)| kind.is(group, name))?;
    let name = object::label(resource, label)?.to_owned();
    Some(Identity { kind: GroupKind { kind: (*owner).to_owned(), ..kind }, namespace, name })
}

/// Whether a kind runs workloads that are allowed to fail, as with a dry-run metric or a retried step. Its status has the result.
pub(crate) fn judges_its_workloads(kind: &GroupKind) -> bool {
    kind.group == "argoproj.io" && matches!(kind.kind.as_str(), "AnalysisRun" | "Experiment" | "Workflow")
}

pub(crate) fn is_cron_job(identity: &Identity) -> bool {
    identity.kind.is("batch", "CronJob")
}
