//! Custom health functions for kinds that need counts or comparisons instead of a condition lookup.
//!
//! Each function returns the reason that the object is not Healthy, or `None` if it finds none.

use proto_model::Health;
use proto_model::plural::counted;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::super::conditions::Conditions;
use super::super::{Assessment, count, generation_lag, generic, number, text};

/// Reports the first count that is below `desired`.
pub(super) fn first_shortfall(desired: i64, noun: &str, counts: &[(&str, i64)]) -> Option<Assessment> {
    let (state, actual) = counts.iter().find(|(_, actual)| *actual < desired)?;
    Some(Assessment::progressing(format!("{actual} of {desired} {noun} {state}")))
}

/// An OpenShift DeploymentConfig. Its old Pods keep it Available during an update, and the condition Progressing describes
/// the previous update until the deployer Pod exists.
pub(super) fn deployment_config(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    if let Some(lag) = generation_lag(object) {
        return Some(lag);
    }
    // A test deployment is scaled to zero when it ends.
    let desired = if object["spec"]["test"] == true { 0 } else { count(object, "/spec/replicas") };
    let counts = [
        ("updated", count(object, "/status/updatedReplicas")),
        ("available", count(object, "/status/availableReplicas")),
    ];
    let shortfall = first_shortfall(desired, "replicas", &counts);
    match conditions.get("Progressing") {
        Some(progress) if progress.status == "False" => Some(Assessment::degraded(progress.describe())),
        Some(progress) if progress.reason != "NewReplicationControllerAvailable" => {
            shortfall.or_else(|| Some(Assessment::progressing(progress.describe())))
        }
        _ => shortfall,
    }
}

/// An Argo CD Application: its own health, or the error that prevents Argo CD from computing it.
pub(super) fn application(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let health = text(object, "/status/health/status");
    if matches!(health, "Healthy" | "Suspended") {
        return None;
    }
    // Its conditions have no status; their presence means True.
    if let Some(error) = conditions.iter().find(|condition| condition.name.ends_with("Error")) {
        return Some(Assessment::degraded(truncate_message(&format!("condition {}: {}", error.name, error.message()))));
    }
    let message = text(object, "/status/health/message");
    let description = match (health, message) {
        ("", _) => "has no health status yet".to_owned(),
        (health, "") => format!("health is {health}"),
        (health, message) => truncate_message(&format!("health is {health}: {message}")),
    };
    Some(if health == "Degraded" { Assessment::degraded(description) } else { Assessment::progressing(description) })
}

/// A Cluster API MachineDeployment, MachineSet or control plane.
pub(super) fn machines(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    if let Some(lag) = generation_lag(object) {
        return Some(lag);
    }
    for pointer in ["/status/failureMessage", "/status/failureReason"] {
        let failure = text(object, pointer);
        if !failure.is_empty() {
            return Some(Assessment::degraded(truncate_message(&format!("failed: {failure}"))));
        }
    }
    let desired = number(object, "/spec/replicas").unwrap_or(1);
    let actual = count(object, "/status/replicas");
    // The field was renamed in v1beta2. Before that, a MachineSet did not have it.
    let updated =
        number(object, "/status/upToDateReplicas").or(number(object, "/status/updatedReplicas")).unwrap_or(actual);
    first_shortfall(desired, "machines", &[("created", actual), ("up to date", updated)])
        .or_else(|| {
            (actual > desired)
                .then(|| Assessment::progressing(counted(actual - desired, "machine") + " pending deletion"))
        })
        .or_else(|| first_shortfall(desired, "machines", &[("ready", count(object, "/status/readyReplicas"))]))
}

/// A Cluster API MachineHealthCheck.
pub(super) fn machine_health_check(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let Some(healthy) = number(object, "/status/currentHealthy") else {
        // The field is omitted when it is zero.
        let is_counted = number(object, "/status/expectedMachines").is_some();
        return (!is_counted).then(|| Assessment::progressing("has not counted its machines yet"));
    };
    let expected = count(object, "/status/expectedMachines");
    (healthy < expected).then(|| Assessment::degraded(format!("{healthy} of {expected} machines are healthy")))
}

/// A ClusterExternalSecret or ClusterPushSecret. The last of its conditions applies.
pub(super) fn cluster_secret(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let names = ["Ready", "PartiallyReady", "NotReady"];
    let Some(last) = conditions.iter().filter(|condition| names.contains(&condition.name)).last() else {
        return Some(Assessment::progressing("has no condition Ready yet"));
    };
    if (last.name, last.status) == ("Ready", "True") {
        return None;
    }
    if last.status == "Unknown" {
        return Some(Assessment::progressing(last.describe()));
    }
    let failed = object.pointer("/status/failedNamespaces/0").map(|item| {
        let (namespace, reason) = (text(item, "/namespace"), text(item, "/reason"));
        format!("; namespace {namespace}: {reason}")
    });
    Some(Assessment::degraded(truncate_message(&format!("{}{}", last.describe(), failed.unwrap_or_default()))))
}

/// Errors from Istio's configuration analysis.
pub(super) fn istio(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let messages = object.pointer("/status/validationMessages").and_then(Json::as_array)?;
    let error = messages.iter().find(|item| text(item, "/level").eq_ignore_ascii_case("error"))?;
    let description = ["/type/code", "/code", "/type/name", "/message", "/documentationUrl"];
    let description: Vec<&str> =
        description.iter().map(|pointer| text(error, pointer)).filter(|part| !part.is_empty()).collect();
    Some(Assessment::degraded(truncate_message(&format!("validation error: {}", description.join(": ")))))
}

/// A CloudNativePG Pooler.
pub(super) fn pooler(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let desired = number(object, "/spec/instances").unwrap_or(1);
    first_shortfall(desired, "instances", &[("created", count(object, "/status/instances"))])
}

/// A CloudNativePG Database, Publication or Subscription. The operator writes the observed generation only on success.
pub(super) fn applied(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let lag = generation_lag(object);
    let is_observed = lag.is_none() && number(object, "/status/observedGeneration").is_some();
    let message = match text(object, "/status/message") {
        "" => String::new(),
        message => format!(": {message}"),
    };
    match object.pointer("/status/applied").and_then(Json::as_bool) {
        Some(true) => lag,
        Some(false) if is_observed => {
            Some(Assessment::degraded(truncate_message(&format!("applied is false{message}"))))
        }
        Some(false) => Some(Assessment::progressing(truncate_message(&format!("applied is false{message}")))),
        None => Some(Assessment::progressing("has not been applied to its database yet")),
    }
}

/// A RayCluster. KubeRay stores a new `observedGeneration` only together with another change of the status.
pub(super) fn ray_cluster(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let found = generic::assess(object, conditions);
    (found.health != Health::Healthy).then_some(found)
}

/// A StrimziPodSet.
pub(super) fn pod_set(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let desired = object.pointer("/spec/pods").and_then(Json::as_array).map_or(0, Vec::len);
    let desired = i64::try_from(desired).unwrap_or(i64::MAX);
    let counts = [("current", count(object, "/status/currentPods")), ("ready", count(object, "/status/readyPods"))];
    generation_lag(object).or_else(|| first_shortfall(desired, "pods", &counts))
}

/// An OLM Subscription. An installed operator keeps working without its catalog or install plan.
pub(super) fn olm_subscription(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let state = text(object, "/status/state");
    let pending = conditions.when_true("InstallPlanPending");
    if state == "UpgradeFailed" {
        return Some(Assessment::degraded("state is UpgradeFailed"));
    }
    // Manual approval is how a version is pinned, so that upgrade may wait forever.
    let is_pinned = pending.is_some_and(|condition| condition.reason == "RequiresApproval")
        && !text(object, "/status/installedCSV").is_empty();
    if is_pinned || (state == "AtLatestKnown" && pending.is_none()) {
        return None;
    }
    let blocked =
        conditions.when_true("CatalogSourcesUnhealthy").or_else(|| conditions.when_true("InstallPlanMissing"));
    Some(match (blocked, pending) {
        (Some(condition), _) => Assessment::degraded(condition.describe()),
        (None, Some(condition)) => Assessment::progressing(condition.describe()),
        (None, None) if state.is_empty() => Assessment::progressing("has no state yet"),
        (None, None) => Assessment::progressing(truncate_message(&format!("state is {state}"))),
    })
}

/// Ceph's own health. `HEALTH_WARN` is accepted: Ceph serves data, and warnings can last for weeks.
pub(super) fn ceph_cluster(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    if text(object, "/status/ceph/health") == "HEALTH_ERR" {
        return Some(Assessment::degraded("Ceph health is HEALTH_ERR"));
    }
    generation_lag(object)
}

/// The orchestration phase of an Elasticsearch cluster.
pub(super) fn elasticsearch(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    generation_lag(object).or_else(|| match text(object, "/status/phase") {
        "Ready" => None,
        "" => Some(Assessment::progressing("has no phase yet")),
        phase @ ("Invalid" | "Stalled") => Some(Assessment::degraded(format!("phase is {phase}"))),
        phase => Some(Assessment::progressing(truncate_message(&format!("phase is {phase}")))),
    })
}

/// A VolumeSnapshot or VolumeSnapshotContent.
pub(super) fn volume_snapshot(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    (object["status"]["readyToUse"] != true).then(|| match text(object, "/status/error/message") {
        "" => Assessment::progressing("is not ready to use yet"),
        error => Assessment::degraded(truncate_message(&format!("snapshot failed: {error}"))),
    })
}

/// A cert-manager Certificate. It stays valid while it is renewed, which can take weeks if its issuer is unavailable.
pub(super) fn certificate(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let issuing = conditions.get("Issuing").filter(|condition| condition.is_current);
    let Some(ready) = conditions.get("Ready") else {
        return Some(Assessment::progressing("has no condition Ready yet"));
    };
    Some(match issuing {
        _ if !ready.is_current => Assessment::progressing("condition Ready refers to an older generation"),
        _ if ready.status == "True" => Assessment { is_routine: issuing.is_some(), ..Assessment::healthy() },
        Some(failed) if failed.status == "False" => {
            Assessment::degraded(ready.describe().followed_by(&failed.describe()))
        }
        _ if ready.reason == "Expired" => Assessment::degraded(ready.describe()),
        Some(issuing) => Assessment::progressing(match text(object, "/spec/issuerRef/name") {
            "" => issuing.describe(),
            issuer => truncate_message(&format!("is waiting for the issuer {issuer}: {}", issuing.describe())).into(),
        }),
        // cert-manager sets Issuing in a second write.
        None => Assessment::progressing(ready.describe()),
    })
}
