//! Decides, before anything is changed, whether to install a spoke, leave the cluster alone or refuse. Does no I/O.

use proto_install::failure::Failure;
use proto_install::installed::{Installed, enrollment};
use proto_model::join::KEY_FILE;

const START_OVER: &str = "remove the cluster from its fleet with `drover cluster remove` and delete the namespace \
                          drover-system";

/// The hub's record of the name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Membership {
    /// A key is enrolled under the name.
    pub(super) is_joined: bool,
    pub(super) is_connected: bool,
    pub(super) incarnation: u64,
    pub(super) applied_index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    AlreadyJoined,
    Install,
    /// The Deployment belongs to this tool, so the spoke only gets a new token.
    Restart(&'static str),
    /// The spoke is configured in another way, so the command only waits for it.
    Wait,
}

pub(super) fn decide(name: &str, hub_id: &str, hub: Membership, found: &Installed) -> Result<Decision, Failure> {
    let refuse = |message: String| Err(Failure::new("preflight", &message));
    let enrollment = enrollment(&found.identity);
    let status = found.hub_and_cluster_in_status();
    let mut hubs = enrollment["hubId"].as_str().into_iter().chain(status.map(|(hub, _)| hub));
    if let Some(other) = hubs.find(|id| *id != hub_id) {
        return refuse(format!(
            "this cluster belongs to another hub, {other}; check --kubeconfig and --kube-context, or {START_OVER}"
        ));
    }
    let names = [enrollment["cluster"].as_str(), found.argument("--cluster"), status.map(|(_, cluster)| cluster)];
    if let Some(other) = names.into_iter().flatten().find(|other| *other != name) {
        return refuse(format!(
            "this cluster has the spoke of {other:?}; check --kubeconfig and --kube-context, or {START_OVER}"
        ));
    }
    let (has_deployment, is_enrolled) = (!found.deployment.is_null(), !enrollment.is_null());
    let uses_directory = has_deployment && found.argument("--identity") != Some("secret");
    let is_replaced = enrollment["incarnation"].as_u64().is_some_and(|own| (1..hub.incarnation).contains(&own));
    let is_refused = found.report.as_ref().is_some_and(|report| report.failure.as_ref().is_some_and(|f| f.is_final));
    let is_member = is_enrolled && !is_replaced || uses_directory && status.is_some();
    if hub.is_connected && has_deployment && is_member && !is_refused {
        return Ok(Decision::AlreadyJoined);
    }
    // The hub may have enrolled the stored key just before the spoke was stopped. Only the hub can tell.
    let may_be_member = is_member || !is_enrolled && !found.identity["data"][KEY_FILE].is_null();
    if hub.is_connected && !is_member || hub.is_joined && !may_be_member {
        return refuse(format!(
            "the name {name:?} is in use by another cluster, or by a spoke whose identity is not here; choose another \
             name, or run `drover cluster replace {name}` to give it to this cluster"
        ));
    }
    Ok(by_installer(found))
}

/// The decision that leaves the Deployment to the tool that installed it.
pub(super) fn by_installer(found: &Installed) -> Decision {
    let metadata = &found.deployment["metadata"];
    if !found.deployment.is_null() && (found.argument("--identity") != Some("secret") || !found.reads_token_secret()) {
        Decision::Wait
    } else if !metadata["labels"]["drover.dev/owner"].is_null() {
        Decision::Restart("a bundle")
    } else if !metadata["annotations"]["meta.helm.sh/release-name"].is_null() {
        Decision::Restart("Helm")
    } else {
        Decision::Install
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use proto_install::manifests::TOKEN_SECRET;
    use proto_model::join::ENROLLMENT_FILE;
    use serde_json::{Value as Json, json};

    use super::*;

    const FREE: Membership = Membership { is_joined: false, is_connected: false, incarnation: 1, applied_index: 0 };
    const OFFLINE: Membership = Membership { is_joined: true, ..FREE };
    const CONNECTED: Membership = Membership { is_connected: true, ..OFFLINE };

    fn deployed(args: Json) -> Installed {
        let env = json!([{"valueFrom": {"secretKeyRef": {"name": TOKEN_SECRET}}}]);
        let deployment = json!({"spec": {"template": {"spec": {"containers": [{"args": args, "env": env}]}}}});
        Installed { deployment, ..Installed::default() }
    }

    fn with_key() -> Installed {
        let identity = json!({"data": {KEY_FILE: ""}});
        Installed { identity, ..deployed(json!(["--cluster", "a", "--identity", "secret"])) }
    }

    fn enrolled() -> Installed {
        let file = STANDARD.encode(json!({"cluster": "a", "hubId": "h1", "incarnation": 1}).to_string());
        Installed { identity: json!({"data": {KEY_FILE: "", ENROLLMENT_FILE: file}}), ..with_key() }
    }

    #[test]
    fn repeats_only_an_unfinished_join() {
        let decide = |hub, found: Installed| decide("a", "h1", hub, &found).unwrap();
        assert_eq!(decide(FREE, Installed::default()), Decision::Install);
        assert_eq!(decide(OFFLINE, with_key()), Decision::Install);
        assert_eq!(decide(OFFLINE, enrolled()), Decision::Install);
        assert_eq!(decide(Membership { incarnation: 2, ..FREE }, enrolled()), Decision::Install);
        assert_eq!(decide(CONNECTED, enrolled()), Decision::AlreadyJoined);
        let mut in_bundle = enrolled();
        in_bundle.deployment["metadata"] = json!({"labels": {"drover.dev/owner": "x"}});
        assert_eq!(decide(OFFLINE, in_bundle), Decision::Restart("a bundle"));
    }

    #[test]
    fn refuses_other_names_hubs_and_clusters() {
        let refusal = |name, id, hub, found: Installed| decide(name, id, hub, &found).unwrap_err().message;
        assert!(refusal("b", "h1", FREE, with_key()).contains("has the spoke of \"a\""));
        assert!(refusal("a", "h2", CONNECTED, enrolled()).contains("another hub, h1"));
        let replaced = Membership { incarnation: 2, ..CONNECTED };
        for (hub, found) in [(OFFLINE, Installed::default()), (CONNECTED, with_key()), (replaced, enrolled())] {
            assert!(refusal("a", "h1", hub, found).contains("in use by another cluster"));
        }
    }

    #[test]
    fn leaves_a_spoke_with_a_directory_alone() {
        let status = |hub: &str| json!({"data": {"status": format!("cluster      a\nhub          {hub}\n")}});
        let found = |hub| Installed { status: status(hub), ..deployed(json!(["--cluster=a"])) };
        assert_eq!(decide("a", "h1", CONNECTED, &found("h1, connected")), Ok(Decision::AlreadyJoined));
        assert_eq!(decide("a", "h1", OFFLINE, &found("h1, unreachable")), Ok(Decision::Wait));
        assert!(decide("a", "h1", CONNECTED, &found("h2, connected")).unwrap_err().message.contains("another hub"));
        assert!(decide("a", "h1", CONNECTED, &found("none: not part of a fleet")).is_err());
    }
}
