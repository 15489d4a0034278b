//! Decides whether the fleet of `drover up` has settled, and lists the reasons if it has not.
//!
//! The fleet is settled when every started cluster is connected, and each of its bundles is Applied and Healthy on the
//! head commit of its source.

use std::collections::BTreeSet;

use proto_wire::control::{RefreshOutcome, RefreshSourceResponse};
use proto_wire::millis;
use proto_wire::status::{ClusterDetails, DeploymentDetails, FleetStatus, Severity, SourceDetails};

use crate::client::Client;
use crate::fleet::{is_healthy, short, short_or_none};
use crate::output::{count, describe_defect};

/// One reason why the fleet has not settled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// `None` if the reason is not specific to one cluster.
    pub cluster: Option<String>,
    pub message: String,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cluster {
            Some(cluster) => write!(f, "{cluster}: {}", proto_model::printable::line(&self.message)),
            None => f.write_str(&self.message),
        }
    }
}

/// At most one reason per source and per expected cluster; empty if the fleet has settled.
///
/// A source must have been fetched since `fetched_after_millis`, because an earlier head may be out of date.
#[must_use]
pub fn unsettled_reasons(status: &FleetStatus, expected: &BTreeSet<String>, fetched_after_millis: u64) -> Vec<Reason> {
    let for_source = |source| {
        let message = source_reason(source, fetched_after_millis)?;
        Some(Reason { cluster: None, message: format!("source {}: {message}", source.name) })
    };
    let mut reasons: Vec<Reason> = status.sources.iter().filter_map(for_source).collect();
    if status.sources.is_empty() {
        reasons.push(Reason { cluster: None, message: "the hub has no source yet".into() });
    }
    if expected.is_empty() && reasons.is_empty() {
        reasons.push(Reason { cluster: None, message: "no cluster has been started yet".into() });
    }
    for name in expected {
        let message = match status.clusters.iter().find(|cluster| cluster.name == *name) {
            None => Some("not registered with the hub yet".to_owned()),
            Some(cluster) => cluster_reason(cluster, &status.sources),
        };
        reasons.extend(message.map(|message| Reason { cluster: Some(name.clone()), message }));
    }
    reasons
}

/// The first source whose head in `status` is not the one in Git, which the hub may not have fetched yet.
pub async fn outdated_source(client: &mut Client, status: &FleetStatus) -> Option<Reason> {
    for source in &status.sources {
        let message = match client.refresh_source(&source.name).await {
            Ok(found) => head_reason(&source.commit, &found),
            Err(error) => Some(format!("cannot check for a new commit: {error}")),
        };
        if let Some(message) = message {
            return Some(Reason { cluster: None, message: format!("source {}: {message}", source.name) });
        }
    }
    None
}

fn head_reason(accepted: &str, found: &RefreshSourceResponse) -> Option<String> {
    match found.outcome() {
        RefreshOutcome::Failed => Some(format!("fetch failed: {}", found.error)),
        RefreshOutcome::Pending | RefreshOutcome::Unspecified => Some("not fetched yet".to_owned()),
        RefreshOutcome::Unchanged | RefreshOutcome::NewCommit | RefreshOutcome::AwaitingApproval => {
            (found.commit != accepted).then(|| format!("commit {} has not been accepted yet", short(&found.commit)))
        }
    }
}

fn source_reason(source: &SourceDetails, fetched_after_millis: u64) -> Option<String> {
    if !source.error.is_empty() {
        return Some(format!("fetch failed: {}", source.error));
    }
    if !source.rewind_commit.is_empty() {
        return Some(format!("head {} is waiting for `drover source approve`", short(&source.rewind_commit)));
    }
    if !source.fetched_commit.is_empty() && source.fetched_commit != source.commit {
        return Some(format!("commit {} has not been accepted yet", short(&source.fetched_commit)));
    }
    let mut defects = source.defects.iter().filter(|defect| !defect.note);
    if let Some(defect) = defects.next() {
        let more = defects.count() as u64 + u64::from(source.defects_omitted);
        let line = describe_defect(defect);
        return Some(if more == 0 { line } else { format!("{line} (and {more} more)") });
    }
    if source.commit.is_empty() {
        return Some("no commit has been accepted yet".to_owned());
    }
    let is_fresh = source.fetch_time.is_some() && millis(source.fetch_time) >= fetched_after_millis;
    (!is_fresh).then(|| "not fetched yet".to_owned())
}

fn cluster_reason(cluster: &ClusterDetails, sources: &[SourceDetails]) -> Option<String> {
    match (cluster.connected, cluster.hold_message()) {
        (false, "") => return Some("not connected".to_owned()),
        (false, hold) => return Some(format!("not connected: {hold}")),
        (true, "") => {}
        (true, hold) => return Some(hold.to_owned()),
    }
    let mut unsettled: Vec<(Severity, &DeploymentDetails, String)> = cluster
        .deployments
        .iter()
        .filter_map(|bundle| Some((bundle.severity(), bundle, bundle_reason(bundle, sources)?)))
        .collect();
    unsettled.sort_by_key(|(rank, ..)| *rank);
    if let Some((_, bundle, message)) = unsettled.first() {
        let message = format!("{}: {message}", bundle.bundle);
        return Some(match unsettled.len() - 1 {
            0 => message,
            more => format!("{message}; and {}", count(more as u64, "more bundle")),
        });
    }
    (cluster.acked_generation < cluster.generation)
        .then(|| "the spoke has not received the latest change yet".to_owned())
}

fn bundle_reason(bundle: &DeploymentDetails, sources: &[SourceDetails]) -> Option<String> {
    let reason = bundle.reason();
    let detail = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    if bundle.hold.is_some() || bundle.suspended {
        return Some(reason.to_owned());
    }
    if !bundle.up_to_date {
        return Some(format!("the content in Git is not assigned yet{detail}"));
    }
    if !is_healthy(bundle) {
        return Some(format!("{}, {}{detail}", bundle.sync().name(), bundle.health().name()));
    }
    let name = bundle.bundle.split('/').next().unwrap_or_default();
    let head = &sources.iter().find(|source| source.name == name)?.commit;
    (!head.is_empty() && bundle.newest_commit != *head)
        .then(|| format!("running commit {}, but the head is {}", short_or_none(&bundle.newest_commit), short(head)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_commit_in_git_counts_as_settled() {
        let reason = |outcome: RefreshOutcome, commit: &str| {
            let found = RefreshSourceResponse { outcome: outcome.into(), commit: commit.into(), error: "no".into() };
            head_reason("aaaa", &found)
        };
        assert_eq!(reason(RefreshOutcome::Unchanged, "aaaa"), None);
        // With `Unchanged`, the hub has accepted the commit since the status was read.
        for outcome in [RefreshOutcome::NewCommit, RefreshOutcome::Unchanged] {
            assert_eq!(reason(outcome, "bbbb").as_deref(), Some("commit bbbb has not been accepted yet"));
        }
        assert_eq!(reason(RefreshOutcome::Pending, "").as_deref(), Some("not fetched yet"));
        assert_eq!(reason(RefreshOutcome::Failed, "").as_deref(), Some("fetch failed: no"));
    }

    #[test]
    fn a_fetched_commit_unsettles_the_fleet_before_it_is_accepted() {
        let reason = |fetched: &str| {
            let (commit, fetched_commit, fetch_time) = ("aaaa".into(), fetched.into(), proto_wire::timestamp(1));
            source_reason(&SourceDetails { commit, fetched_commit, fetch_time, ..SourceDetails::default() }, 0)
        };
        assert_eq!(
            ["aaaa", "", "bbbb"].map(reason),
            [None, None, Some("commit bbbb has not been accepted yet".into())]
        );
    }
}
