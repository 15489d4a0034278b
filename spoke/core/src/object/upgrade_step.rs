//! Chooses the version that an object with `drover.dev/upgrade-path` may ask for now.
//!
//! Only the cluster's live state decides, so the rule also holds for rollbacks, drift corrections and after a restart.

use proto_model::upgrade_path::{ANNOTATION, UpgradeKind, UpgradePath, Version};
use proto_model::{Health, object};
use serde_json::Value as Json;

use super::health::{self, Checks};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UpgradeStep {
    /// Apply the manifest as it is.
    Last,
    /// Apply it with another version in the field at `pointer`, and decide again later.
    Intermediate { pointer: &'static str, version: String, message: String },
    /// The API server's version has not been read yet.
    AwaitServerVersion,
}

/// `server` is the API server's version. An error says why nothing may be applied.
pub(crate) fn next(manifest: &Json, live: Option<&Json>, server: Option<&str>) -> Result<UpgradeStep, String> {
    let Some(UpgradePath { kind, steps, target }) = UpgradePath::read(manifest)? else { return Ok(UpgradeStep::Last) };
    let mut progress = live.and_then(|live| progress(kind, live));
    // A new or outdated Plan does not show what the cluster runs. Other Plans upgrade something else, such as the OS.
    if kind == UpgradeKind::Plan && is_kubernetes(&target) {
        let Some(server) = server.and_then(Version::parse) else { return Ok(UpgradeStep::AwaitServerVersion) };
        // A Plan that selects no node is Complete at any version, so it may be far ahead of the cluster.
        let next_minor = (server.minor.0, server.minor.1.saturating_add(1));
        progress = progress
            .filter(|(asked, _)| !asked.is_before(server) && asked.minor <= next_minor)
            .map(|(asked, is_complete)| (asked, is_complete && !server.is_before(asked)))
            .or(Some((server, true)));
    }
    let (current, is_finished) = match progress {
        Some(progress) => progress,
        None if live.is_none() => return Ok(UpgradeStep::Last),
        None => return Err(format!("has no version to upgrade from; deploy it once without {ANNOTATION}")),
    };
    let (from, to) = (current.text, target.text);
    let is_older_build = build(target).zip(build(current)).is_some_and(|(own, other)| own < other);
    if target.is_before(current) || is_older_build && !current.is_before(target) {
        return Err(format!(
            "refusing the downgrade from {from} to {to}; ask for {from} or later, or remove {ANNOTATION} to allow it"
        ));
    }
    let minor = (current.minor.0, current.minor.1.saturating_add(u32::from(is_finished)));
    if target.minor <= minor {
        return Ok(UpgradeStep::Last);
    }
    // An unfinished step is applied again, so that a later patch or a fix to another field reaches it.
    let listed = steps.into_iter().find(|step| step.minor == minor && !step.is_before(current));
    let step = listed.or((!is_finished).then_some(current)).ok_or_else(|| {
        format!(
            "cannot upgrade from {from} to {to} in one step; add a version of {}.{} to {ANNOTATION}",
            minor.0, minor.1
        )
    })?;
    let message = format!("is upgrading to {} first, on the way to {to}", step.text);
    Ok(UpgradeStep::Intermediate { pointer: kind.spec_pointer(), version: step.text.into(), message })
}

/// Whether a Plan with this version upgrades the API server.
pub(crate) fn is_kubernetes(version: &Version<'_>) -> bool {
    ["k3s", "rke2"].iter().any(|name| version.text.contains(name))
}

/// Clears the fields that `oc adm upgrade` left in a ClusterVersion and Git does not set. The old image would contradict the new
/// version, and `force` would waive its verification.
pub(crate) fn clear_previous_update(manifest: &mut Json, live: &Json) {
    if UpgradeKind::of(manifest) != Some(UpgradeKind::ClusterVersion) {
        return;
    }
    let Some(Json::Object(update)) = manifest.pointer_mut("/spec/desiredUpdate") else { return };
    if !update.contains_key("version") && !update.contains_key("image") {
        return;
    }
    for (field, unset) in [("version", Json::from("")), ("image", "".into()), ("force", false.into())] {
        if live["spec"]["desiredUpdate"].get(field).is_some_and(|value| *value != unset) {
            update.entry(field).or_insert(unset);
        }
    }
}

/// The number that ends `v1.34.2+k3s1` or `v1.34.2+rke2r1`.
fn build(version: Version<'_>) -> Option<u32> {
    ["k3s", "rke2r"].into_iter().find_map(|name| version.text.rsplit_once(name)?.1.parse().ok())
}

/// The version that a live object has or is upgrading to, and whether it has arrived.
fn progress(kind: UpgradeKind, live: &Json) -> Option<(Version<'_>, bool)> {
    let (asked, reported) = (Version::at(live, kind.spec_pointer()), Version::at(live, kind.status_pointer()));
    // A managed control plane takes patches by itself, so only a later minor version overrides the spec.
    let current = asked.filter(|asked| reported.is_none_or(|reported| reported.minor <= asked.minor)).or(reported)?;
    let assessment = health::assess(&object::identity(live).ok()?.kind, live, &Checks::default());
    // A paused object is Healthy at any version.
    Some((
        current,
        assessment.health == Health::Healthy && reported.is_some_and(|reported| !reported.is_before(current)),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn manifest(group: &str, kind: &str, path: &str, spec: Json) -> Json {
        let metadata = json!({"name": "a", "annotations": {ANNOTATION: path}});
        json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": metadata, "spec": spec})
    }

    fn plan(version: &str) -> Json {
        manifest(
            "upgrade.cattle.io",
            "Plan",
            "v1.32.9+k3s1, v1.33.6+k3s1",
            json!({"version": format!("v{version}+k3s1")}),
        )
    }

    #[track_caller]
    fn expect(manifest: &Json, live: Option<&Json>, server: &str, expected: &str) {
        let found = match next(manifest, live, Some(server)) {
            Ok(UpgradeStep::Intermediate { version, .. }) => format!("step {version}"),
            other => format!("{other:?}"),
        };
        assert!(found.contains(expected), "{found} lacks {expected}, for {live:?} on {server}");
    }

    #[test]
    fn a_plan_takes_one_minor_version_at_a_time_and_never_goes_back() {
        for (asked, seen, complete, server, expected) in [
            ("1.31.2", "1.31.2", "True", "1.31.2", "step v1.32.9+k3s1"),
            ("1.32.9", "1.31.2", "True", "1.31.2", "step v1.32.9+k3s1"),
            ("1.32.9", "1.32.9", "False", "1.32.9", "step v1.32.9+k3s1"),
            ("1.32.1", "1.32.1", "False", "1.31.2", "step v1.32.9+k3s1"),
            ("1.32.10", "1.32.10", "False", "1.31.2", "step v1.32.10+k3s1"),
            ("1.32.9", "1.32.9", "True", "1.32.9", "step v1.33.6+k3s1"),
            ("1.32.9", "1.32.9", "True", "1.31.2", "step v1.32.9+k3s1"),
            ("1.32.9", "1.32.9", "True", "1.32.1", "step v1.32.9+k3s1"),
            ("1.34.2", "1.34.2", "True", "1.31.2", "step v1.32.9+k3s1"),
            ("1.33.6", "1.33.6", "True", "1.33.6", "Last"),
            ("1.34.1", "1.34.1", "False", "1.33.6", "Last"),
            ("1.31.2", "1.31.2", "True", "1.33.1", "Last"),
            ("1.30.2", "1.30.2", "True", "1.30.2", "add a version of 1.31"),
            ("1.34.10", "1.34.10", "False", "1.34.2", "downgrade from v1.34.10"),
            ("1.34.2", "1.34.2", "True", "1.35.0", "downgrade from 1.35.0"),
        ] {
            let mut live = plan(asked);
            live["status"] = json!({"latestVersion": format!("v{seen}-k3s1"), "conditions": [{"type": "Complete", "status": complete}]});
            expect(&plan("1.34.2"), Some(&live), server, expected);
        }
        for (server, expected) in [
            ("1.31.0", "step v1.32.9"),
            ("1.34.2", "Last"),
            ("1.34.3", "downgrade"),
            ("", "Await"),
            ("v1.34.2+k3s2", "downgrade"),
            ("v1.34.1+k3s2", "Last"),
        ] {
            expect(&plan("1.34.2"), None, server, expected);
        }
    }

    #[test]
    fn other_kinds_start_from_their_own_status() {
        let openshift = |spec| manifest("config.openshift.io", "ClusterVersion", "4.18.9", spec);
        let mut live = openshift(json!({}));
        live["status"] =
            json!({"desired": {"version": "4.17.3"}, "history": [{"state": "Completed", "version": "4.17.3"}]});
        expect(&openshift(json!({"desiredUpdate": {"version": "4.19.5"}})), Some(&live), "1.30.1", "step 4.18.9");

        let kubeadm = |spec| manifest("controlplane.cluster.x-k8s.io", "KubeadmControlPlane", "", spec);
        let mut paused = kubeadm(json!({"version": "v1.33.0", "paused": true}));
        paused["status"] = json!({"version": "v1.32.0"});
        expect(&kubeadm(json!({"version": "v1.34.0"})), Some(&paused), "1.36.0", "step v1.33.0");
        expect(&kubeadm(json!({"version": "v1.34.0"})), None, "1.36.0", "Last");
    }

    #[test]
    fn invalid_paths_are_refused() {
        for (kind, path, version, expected) in [
            ("Other", "", "1.3", "is for a Plan"),
            ("Plan", "1.2, 1.1", "1.3", "oldest first"),
            ("Plan", "1.1+a 1.2+a", "1.3", "oldest first"),
            ("Plan", "", "latest", "needs a version"),
        ] {
            expect(&manifest("upgrade.cattle.io", kind, path, json!({"version": version})), None, "", expected);
        }
    }
}
