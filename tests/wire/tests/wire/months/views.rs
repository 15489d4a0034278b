//! Converts the CLI's JSON into the checker's views.

use serde_json::Value as Json;
use tests_sim::guarantees::event::{DeploymentRow, RolloutRow};
use tests_sim::guarantees::git::commit_number;

pub(super) fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Json) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn short_name(row: &Json) -> String {
    text(&row["bundle"]).replace("main/", "")
}

/// From `drover status`.
pub(super) fn deployments(status: &Json) -> Vec<DeploymentRow> {
    let row = |cluster: &Json, bundle: &Json| DeploymentRow {
        cluster: text(&cluster["cluster"]).leak(),
        bundle: short_name(bundle),
        is_up_to_date: bundle["up_to_date"] == true,
        hold: bundle["hold"]["kind"].as_str().map(|kind| &*kind.to_owned().leak()),
        message: text(&bundle["hold"]["message"]),
        ..DeploymentRow::default()
    };
    items(&status["clusters"])
        .flat_map(|cluster| items(&cluster["bundles"]).map(move |bundle| row(cluster, bundle)))
        .collect()
}

/// From `drover rollout list`.
pub(super) fn rollouts(list: &Json) -> Vec<RolloutRow> {
    let row = |rollout: &Json| {
        let issues = items(&rollout["waves"]).flat_map(|wave| items(&wave["issues"]));
        RolloutRow {
            bundle: short_name(rollout),
            commit: commit_number(&text(&rollout["commit"])),
            status: text(&rollout["status"]).leak(),
            state: text(&rollout["state"]).leak(),
            message: text(&rollout["message"]),
            is_rollback: rollout["is_rollback"] == true,
            problems: issues.map(|issue| text(&issue["message"])).collect(),
        }
    };
    items(&list["rollouts"]).map(row).collect()
}
