//! Health functions for kinds that upgrade a cluster. They stay Ready or Available meanwhile, so versions and counts decide.

use proto_model::object::annotation;
use proto_model::upgrade_path::{UpgradeKind, Version};
use serde_json::Value as Json;

use super::super::conditions::Conditions;
use super::super::{Assessment, count, generation_lag, number, text};
use super::custom::{first_shortfall, machines};

/// A Plan has no observed generation: until `latestVersion` follows the spec, `Complete` is about the previous version.
pub(super) fn plan(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let (wanted, latest) = (text(object, "/spec/version"), text(object, "/status/latestVersion"));
    // A channel is polled only every 15 minutes. One such as `.../channels/v1.33` shows what it will resolve to.
    let channel = text(object, "/spec/channel").rsplit('/').next().and_then(Version::parse);
    let is_outdated = match wanted {
        "" => Version::parse(latest).zip(channel).is_some_and(|(latest, channel)| latest.is_before(channel)),
        wanted => wanted.replace('+', "-") != latest,
    };
    if latest.is_empty() || is_outdated {
        return Some(Assessment::progressing("its controller has not resolved the version yet"));
    }
    // Old controllers have only `applying`.
    match conditions.get("Complete").filter(|complete| complete.status != "True") {
        Some(complete) if complete.reason.ends_with("Failed") => Some(Assessment::degraded(complete.describe())),
        Some(complete) => Some(Assessment::progressing(complete.describe())),
        None => object.pointer("/status/applying/0").map(|_| Assessment::progressing("is being applied to nodes")),
    }
}

pub(super) fn cluster_version(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    if let Some(lag) = generation_lag(object) {
        return Some(lag);
    }
    let when_false = |name: &str| conditions.get(name).filter(|condition| condition.status == "False");
    let failure = conditions.when_true("Invalid").or(when_false("ReleaseAccepted")).or(conditions.when_true("Failing"));
    if let Some(failure) = failure {
        return Some(Assessment::degraded(failure.describe()));
    }
    if let Some(unfinished) = conditions.when_true("Progressing").or(when_false("Available")) {
        return Some(Assessment::progressing(unfinished.describe()));
    }
    let (wanted, newest) = (&object["spec"]["desiredUpdate"], &object["status"]["history"][0]);
    let field = if text(wanted, "/version").is_empty() { "/image" } else { "/version" };
    let is_reached = newest["state"] == "Completed" && ["", text(newest, field)].contains(&text(wanted, field));
    (!is_reached).then(|| Assessment::progressing("has not completed the desired update yet"))
}

pub(super) fn machine_config_pool(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let counts = [
        ("up to date", count(object, "/status/updatedMachineCount")),
        ("ready", count(object, "/status/readyMachineCount")),
    ];
    let is_behind =
        !["", text(object, "/status/configuration/name")].contains(&text(object, "/spec/configuration/name"));
    generation_lag(object)
        .or_else(|| first_shortfall(count(object, "/status/machineCount"), "machines", &counts))
        .or_else(|| is_behind.then(|| Assessment::progressing("has not reached its new configuration yet")))
}

/// A pool stays Running while its machines are replaced. `upToDateReplicas` ignores their version, so it shows only
/// that some are being deleted.
pub(super) fn machine_pool(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    generation_lag(object).or_else(|| outdated_nodes(object)).or_else(|| {
        let updated =
            number(object, "/status/upToDateReplicas").or(number(object, "/status/v1beta2/upToDateReplicas"))?;
        first_shortfall(count(object, "/status/replicas"), "machines", &[("up to date", updated)])
    })
}

/// Cluster API 1.14 lists the versions of a pool's kubelets. A managed pool may run a newer patch than it asked for.
fn outdated_nodes(object: &Json) -> Option<Assessment> {
    let wanted = Version::at(object, "/spec/template/spec/version")?;
    let versions = object["status"]["versions"].as_array()?;
    let old =
        versions.iter().filter_map(|entry| Version::at(entry, "/version")).find(|found| found.is_before(wanted))?;
    Some(Assessment::progressing(format!("is upgrading from {} to {}", old.text, wanted.text)))
}

pub(super) fn kubeadm_control_plane(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    machines(object, conditions).or_else(|| version_lag(object))
}

/// The fields that Cluster API's contract defines for every provider. Managed control planes have no machines.
pub(in crate::object::health) fn provider_control_plane(
    object: &Json,
    conditions: &Conditions<'_>,
) -> Option<Assessment> {
    let is_paused = annotation(object, "cluster.x-k8s.io/paused").is_some() || conditions.when_true("Paused").is_some();
    if UpgradeKind::of(object) != Some(UpgradeKind::ControlPlane) || is_paused {
        return None;
    }
    version_lag(object).or_else(|| {
        let updated = number(object, "/status/upToDateReplicas").or(number(object, "/status/updatedReplicas"))?;
        first_shortfall(count(object, "/status/replicas"), "machines", &[("up to date", updated)])
    })
}

/// `status.version` is that of the oldest API server.
fn version_lag(object: &Json) -> Option<Assessment> {
    let (wanted, oldest) = (Version::at(object, "/spec/version")?, Version::at(object, "/status/version")?);
    oldest
        .is_before(wanted)
        .then(|| Assessment::progressing(format!("is upgrading from {} to {}", oldest.text, wanted.text)))
}
