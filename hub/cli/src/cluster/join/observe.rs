//! `--observe` in a cluster that already has a spoke: changes that one flag, and keeps the identity and all other options.

use anyhow::{Result, ensure};
use proto_install::installed::Installed;
use proto_install::manifests::NAME;
use proto_install::options::OBSERVE_FLAG;
use proto_model::join::NAMESPACE;
use proto_wire::status::RolloutPhase;
use serde_json::{Value as Json, json};

use super::preflight::{Decision, by_installer};
use crate::client::Client;
use crate::fleet::compare::remaining_owners;
use crate::output;

fn arguments(found: &Installed) -> impl Iterator<Item = &str> {
    found.container().and_then(|spoke| spoke["args"].as_array()).into_iter().flatten().filter_map(Json::as_str)
}

pub(super) fn is_observing(found: &Installed) -> bool {
    arguments(found).any(|argument| argument == OBSERVE_FLAG)
}

/// The patch for the Deployment; `None` if there is none, or if it has this mode.
pub(super) fn patch(found: &Installed, observe: bool) -> Result<Option<Json>> {
    let Some(container) = found.container().filter(|_| is_observing(found) != observe) else { return Ok(None) };
    ensure!(
        by_installer(found) == Decision::Install,
        "this command did not install the spoke, so it cannot change its mode; set the chart's value observe={observe}, \
         or edit {OBSERVE_FLAG} in the spoke's manifest"
    );
    ensure!(
        !observe || arguments(found).all(|argument| argument != "--cluster-api"),
        "the spoke runs with --cluster-api and installs other spokes, so it cannot only observe"
    );
    let others = arguments(found).filter(|argument| *argument != OBSERVE_FLAG);
    let container =
        json!({"name": container["name"], "args": others.chain(observe.then_some(OBSERVE_FLAG)).collect::<Vec<_>>()});
    Ok(Some(json!({"spec": {"template": {"spec": {"containers": [container]}}}})))
}

/// A bundle's first release reaches an observing cluster before its wave, so that there is something to compare.
async fn unfinished_releases(client: &mut Client, cluster: &str) -> Vec<String> {
    let status = client.status_of(&[cluster.to_owned()]).await.unwrap_or_default();
    let deployments = status.clusters.iter().flat_map(|cluster| &cluster.deployments);
    let assigned = deployments.filter(|deployment| deployment.up_to_date);
    let assigned = Vec::from_iter(assigned.map(|deployment| &deployment.bundle));
    let rollouts = client.rollouts().await.unwrap_or_default().rollouts;
    let unfinished = rollouts.iter().filter(|rollout| {
        rollout.phase() != RolloutPhase::Done && !rollout.is_rollback && rollout.healthy_clusters > 0
    });
    let warning = |bundle: &String| {
        format!(
            "the spoke applies its release of {bundle} at once, although that rollout has not finished; see \
             `drover rollout describe {bundle}`"
        )
    };
    unfinished.map(|rollout| &rollout.bundle).filter(|bundle| assigned.contains(bundle)).map(warning).collect()
}

/// Names the owners that remain and the releases that skip their wave, or that Drover itself stays an owner.
pub(super) async fn warn(client: &mut Client, cluster: &str, observe: bool) {
    let warnings = match observe {
        false => {
            let owners = Box::pin(remaining_owners(client, cluster)).await;
            [owners, Box::pin(unfinished_releases(client, cluster)).await].concat()
        }
        true => vec![format!(
            "an observing spoke keeps the fields that it owns, so another tool cannot remove them; to go back to that \
             tool, run `drover cluster remove {cluster}` while the spoke does not observe"
        )],
    };
    warnings.iter().for_each(|warning| output::write_stderr(&format!("warning: {warning}")));
}

pub(super) fn restart_message(cluster: &str, observe: bool) -> String {
    let mode = if observe { "only observes" } else { "applies its bundles" };
    format!(
        "the spoke of {cluster} restarts, and then {mode}; follow it with `kubectl rollout status -n {NAMESPACE} deployment/{NAME}`"
    )
}
