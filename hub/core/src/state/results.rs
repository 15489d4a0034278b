//! The results of operator commands: for each, its code, its stored form and its wording for clients.
//!
//! A result is stored, and relayed between replicas, as a sentence. One template both writes and reads that
//! sentence, so the two cannot drift apart. `main/web: goes on` is read as `RolloutResumed` and `main/web: resumed`.
//!
//! **The stored form is frozen**, like [`stored_text`](super::stored_text), and the code is API. The wording after `=>` may change.

use std::fmt::Display;

use super::template;

/// The result of a command, as clients get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandResult {
    /// Empty for a result that this release does not know.
    pub code: &'static str,
    pub message: String,
}

impl CommandResult {
    #[must_use]
    pub fn decode(stored: &str) -> Self {
        let (code, message) = template::translate(RESULTS.iter().chain(FORMER_RESULTS).copied(), stored)
            .unwrap_or_else(|| ("", stored.into()));
        Self { code, message }
    }
}

/// Defines a function that writes each stored form, and the table that reads them.
macro_rules! results {
    ($($code:ident: $function:ident($($field:ident),*) $stored:literal $(=> $plain:literal)?;)+) => {
        $(pub(crate) fn $function($($field: impl Display),*) -> String {
            format!($stored, $($field = $field),*)
        })+

        const RESULTS: &[(&str, &str, &str)] = &[$((stringify!($code), $stored, [$($plain,)? $stored][0])),+];
    };
}

results! {
    JoinTokenCreated: join_token_created(id) "made join token {id}" => "created join token {id}";
    JoinTokenRevoked: used_join_token_revoked(id, clusters)
        "join token {id} is revoked, but these clusters joined with it and stay: {clusters}. Cut off any that is not yours \
         with `drover cluster revoke NAME`";
    JoinTokenRevoked: join_token_revoked(id) "revoked join token {id}; no cluster has joined with it";
    ReplicaTokenCreated: replica_token_created(id) "made replica token {id}" => "created replica token {id}";
    ReplicaRemoved: replica_removed(id) "removed replica {id}";
    HubResumed: hub_resumed() "the hub goes on, and moves clusters to what Git says"
        => "the hub has resumed deploying from Git";
    HubResumed: hub_resumed_without_one()
        "the hub goes on, and moves clusters to what Git says; one cluster has not said yet what it holds, and is left \
         as it is until then"
        => "the hub has resumed deploying from Git; 1 cluster gets no updates until it has reported its state";
    HubResumed: hub_resumed_without(count)
        "the hub goes on, and moves clusters to what Git says; {count} clusters have not said yet what they hold, and \
         are left as they are until then"
        => "the hub has resumed deploying from Git; {count} clusters get no updates until they have reported their state";
    RewindApproved: rewind_approved(source, commit) "{source} may go back to {commit}"
        => "approved the rewind of {source} to {commit}";
    DeletionsApproved: deletions_approved(bundle, count) "approved the deletions of {bundle} in {count} clusters"
        => "approved the deletions of {bundle} in {count:cluster}";

    ClusterRevoked: cluster_revoked(name) "revoked the certificates of {name}; its stream ends now"
        => "revoked the certificates of {name}; disconnecting its spoke";
    ClusterReplaced: cluster_replaced(name, incarnation)
        "{name} may join anew as incarnation {incarnation}; make it a token with `drover cluster join-token --cluster {name}`"
        => "{name} can join again; create a token with `drover cluster join-token --cluster {name}`";
    ClusterLeaving: cluster_leaving(name, bundles)
        "{name} leaves the fleet: the marks are taken off the objects of its {bundles}, which stay as they are, and then \
         it is forgotten. `drover explain {name}` shows how far it is"
        => "removing {name} from the fleet: the objects of its {bundles} stay, without Drover's owner label and annotation. \
            `drover explain {name}` shows the progress";
    ClusterLeaving: cluster_leaving_with_deletions(name, bundles)
        "{name} leaves the fleet: its {bundles} are removed with their objects, as far as the deletion guard lets them \
         go, and then it is forgotten. `drover status --cluster {name}` shows what is held, and `drover rollout approve \
         BUNDLE --deletions` lets it go"
        => "removing {name} from the fleet: the objects of its {bundles} are deleted first. `drover status --cluster \
            {name}` shows what the deletion guard holds, and `drover rollout approve BUNDLE --deletions` approves it";
    ClusterAlreadyLeaving: cluster_already_leaving(name, since)
        "{name} leaves the fleet since {since}; `drover explain {name}` shows how far it is"
        => "the removal of {name} began at {since}; `drover explain {name}` shows the progress";
    ClusterRemoved: cluster_removed(name) "removed {name} from the fleet; its workloads stay as they are";
    Suspended: suspended(scope, until, arguments)
        "suspended {scope} until {until}: nothing of it is changed, drift neither; `drover resume {arguments}` ends it before"
        => "suspended {scope} until {until}: no updates and no drift correction; `drover resume {arguments}` ends it early";
    Resumed: resumed(scope) "resumed {scope}";
    Resumed: resumed_in_part(scope, others) "resumed {scope}; still suspended: {others}";
    Frozen: frozen(clusters, until, name) "froze {clusters} until {until}; `drover unfreeze {name}` ends it early";
    Unfrozen: unfrozen(names) "ended freeze {names}";
    ExpeditedThroughFreeze: expedited_through_freeze(bundle, clusters) "{bundle}: this release may now reach {clusters}";

    RolloutPaused: paused(bundle) "{bundle}: paused; nobody else is given the new content, and what is under way is ended"
        => "{bundle}: paused; clusters that are already updating will finish, and no others will start";
    RolloutResumed: rollout_resumed(bundle) "{bundle}: goes on" => "{bundle}: resumed";
    RolloutResumed: resumed_after_failure(bundle) "{bundle}: resumed without the clusters that have failed so far";
    RolloutResumed: resumed_while_impaired(bundle, minutes)
        "{bundle}: goes on; for {minutes} minutes silence counts for what it is, also where the hub may be the cause"
        => "{bundle}: resumed; for {minutes} minutes, clusters that stop reporting count as offline even if the hub may \
            be the cause";
    RolloutExpedited: expedited(bundle) "{bundle}: goes on without soak, windows and budgets"
        => "{bundle}: expedited; ignoring soak times, maintenance windows and budgets";
    RolloutExpedited: expedited_while_paused(bundle) "{bundle}: will go on without soak, windows and budgets once it is resumed"
        => "{bundle}: expedited; will ignore soak times, maintenance windows and budgets once it is resumed";
    RolloutAborted: aborted(bundle) "{bundle}: ended where it was" => "{bundle}: aborted; clusters keep the release that they have";
    RolloutSuperseded: superseded(bundle) "{bundle}: superseded by the queued release";
    RolloutRestarted: retried_after_abort(bundle) "{bundle}: goes on with what was aborted"
        => "{bundle}: restarted the rollout";
    RolloutRestarted: retried_with_newer(bundle, commit) "{bundle}: ended the stop, and started the newer commit {commit}";
    ClustersRetried: clusters_retried(bundle, clusters) "{bundle}: trying again in {clusters}";
    ClusterSkipped: cluster_skipped(bundle, cluster) "{bundle}: leaves {cluster} out of this rollout"
        => "{bundle}: skipped {cluster} in this rollout";
    HotfixStarted: hotfix_started(bundle, commit) "{bundle}: started commit {commit} as a hotfix";
    AlreadyDeployed: already_deployed(bundle, commit) "{bundle} already has commit {commit}; nothing was changed";
    ApprovalRecorded: approval_recorded(bundle, wave, given, needed)
        "{bundle}: wave {wave} has {given} of {needed} approvals, and waits for the rest";
    WaveApproved: wave_approved(bundle, wave) "{bundle}: approved wave {wave}";

    RollingBack: rolling_back(bundle, release)
        "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin`"
        => "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin` or a revert in Git";
    AlreadyPinned: already_pinned(bundle, release) "{bundle} is already pinned to {release}; nothing was changed";
    Unpinned: unpinned(bundle, commit) "{bundle} follows Git again, from commit {commit} on";
    UnpinnedButBlocked: unpinned_but_blocked(bundle)
        "{bundle} stays pinned, because Git has no commit after the one that was stopped; push a fix and unpin again, or \
         run `drover rollout retry {bundle}`";
}

/// The code, stored form and wording of the results that only 0.5.0 wrote. A repeated request can still return them.
const FORMER_RESULTS: &[(&str, &str, &str)] = &[
    (
        "RolloutResumed",
        "{bundle}: goes on; clusters that failed so far do not count any more",
        "{bundle}: resumed; clusters that failed so far no longer count against the failure budget",
    ),
    (
        "RetryQueued",
        "{bundle}: what Git wants is tried again once those that go back are there",
        "{bundle}: retrying the release in Git once the rollback has finished",
    ),
    (
        "ClustersRetried",
        "{bundle}: waits anew for {count} clusters",
        "{bundle}: set a new deadline for {count:cluster}",
    ),
    (
        "ClustersRetried",
        "{bundle}: {cluster} gets the rollback's release, although it failed there",
        "{bundle}: {cluster} gets the rollback's release, although it failed there",
    ),
    ("Promoted", "{bundle}: promoted commit {commit}", "{bundle}: promoted commit {commit}"),
    (
        "PromotedButBlocked",
        "commit {commit} does not start, because its content failed or was stopped in {bundle} before; push a fix or run \
         `drover rollout retry {bundle}`",
        "commit {commit} does not start, because its content failed or was stopped in {bundle} before; push a fix or run \
         `drover rollout retry {bundle}`",
    ),
    (
        "RollingBack",
        "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin`; warning: that \
         release failed or was rolled back earlier",
        "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin`; warning: that \
         release failed or was rolled back earlier",
    ),
    (
        "RollingBack",
        "{bundle} goes back to release {release} of commit {commit}, and stays there until `drover rollback {bundle} --unpin`",
        "rolling {bundle} back to release {release} of commit {commit}; it stays pinned until `drover rollback \
            {bundle} --unpin`",
    ),
    (
        "Unpinned",
        "{bundle} follows Git again, and is no longer held at release {release}",
        "{bundle} follows Git again, and is no longer pinned to release {release}",
    ),
    (
        "UnpinnedButBlocked",
        "{bundle} is no longer pinned, but Git still asks for the release that was rolled back, so the clusters keep the \
         earlier one; push a fix or run `drover rollout retry {bundle}`",
        "{bundle} is no longer pinned, but Git still asks for the release that was rolled back, so the clusters keep the \
         earlier one; push a fix or run `drover rollout retry {bundle}`",
    ),
    ("RolloutRestarted", "{bundle}: what Git wants is tried again now", "{bundle}: retrying the release in Git"),
];

/// Whether a `resume` found nothing to end, so that it overrides the check for an impaired hub.
pub(super) fn is_impairment_override(answer: &str) -> bool {
    answer.contains(" minutes silence counts ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn released_results_get_a_code_and_plain_text() {
        for (stored, code, message) in [
            (
                "main/web: paused; nobody else is given the new content, and what is under way is ended",
                "RolloutPaused",
                "main/web: paused; clusters that are already updating will finish, and no others will start",
            ),
            ("main/web: goes on", "RolloutResumed", "main/web: resumed"),
            ("main/web: goes on with what was aborted", "RolloutRestarted", "main/web: restarted the rollout"),
            ("main/web: waits anew for 1 clusters", "ClustersRetried", "main/web: set a new deadline for 1 cluster"),
            ("main/web: waits anew for 21 clusters", "ClustersRetried", "main/web: set a new deadline for 21 clusters"),
            ("main/web: approved wave 1", "WaveApproved", "main/web: approved wave 1"),
            ("from a later release", "", "from a later release"),
        ] {
            assert_eq!(CommandResult::decode(stored), CommandResult { code, message: message.into() });
        }
    }

    #[test]
    fn every_result_is_read_as_itself_whatever_the_names() {
        let field = regex::Regex::new(r"\{\w+\}").unwrap();
        for (code, stored, plain) in RESULTS.iter().chain(FORMER_RESULTS) {
            for name in ["main/web", "replica", "resumed", "removed"] {
                let message = field.replace_all(plain, name).replace("{count:cluster}", &format!("{name} clusters"));
                assert_eq!(CommandResult::decode(&field.replace_all(stored, name)), CommandResult { code, message });
            }
        }
    }
}
