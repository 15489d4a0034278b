//! The stored results of operator commands.

use std::fmt::Display;

macro_rules! results {
    ($($function:ident($($field:ident),*) $stored:literal;)+) => {
        $(pub(super) fn $function($($field: impl Display),*) -> String {
            format!($stored, $($field = $field),*)
        })+
    };
}

results! {
    join_token_created(id) "made join token {id}";
    used_join_token_revoked(id, clusters)
        "join token {id} is revoked, but these clusters joined with it and stay: {clusters}. Cut off any that is not yours \
         with `drover cluster revoke NAME`";
    join_token_revoked(id) "revoked join token {id}; no cluster has joined with it";
    replica_token_created(id) "made replica token {id}";
    replica_removed(id) "removed replica {id}";
    hub_resumed() "the hub goes on, and moves clusters to what Git says";
    hub_resumed_without_one()
        "the hub goes on, and moves clusters to what Git says; one cluster has not said yet what it holds, and is left \
         as it is until then";
    hub_resumed_without(count)
        "the hub goes on, and moves clusters to what Git says; {count} clusters have not said yet what they hold, and \
         are left as they are until then";
    rewind_approved(source, commit) "{source} may go back to {commit}";
    deletions_approved(bundle, count) "approved the deletions of {bundle} in {count} clusters";

    cluster_revoked(name) "revoked the certificates of {name}; its stream ends now";
    cluster_replaced(name, incarnation)
        "{name} may join anew as incarnation {incarnation}; make it a token with `drover cluster join-token --cluster {name}`";
    cluster_leaving(name, bundles)
        "{name} leaves the fleet: the marks are taken off the objects of its {bundles}, which stay as they are, and then \
         it is forgotten. `drover explain {name}` shows how far it is";
    cluster_leaving_with_deletions(name, bundles)
        "{name} leaves the fleet: its {bundles} are removed with their objects, as far as the deletion guard lets them \
         go, and then it is forgotten. `drover status --cluster {name}` shows what is held, and `drover rollout approve \
         BUNDLE --deletions` lets it go";
    cluster_already_leaving(name, since)
        "{name} leaves the fleet since {since}; `drover explain {name}` shows how far it is";
    cluster_removed(name) "removed {name} from the fleet; its workloads stay as they are";
    suspended(scope, until, arguments)
        "suspended {scope} until {until}: nothing of it is changed, drift neither; `drover resume {arguments}` ends it before";
    resumed(scope) "resumed {scope}";
    resumed_in_part(scope, others) "resumed {scope}; still suspended: {others}";
    frozen(clusters, until, name) "froze {clusters} until {until}; `drover unfreeze {name}` ends it early";
    unfrozen(names) "ended freeze {names}";
    expedited_through_freeze(bundle, clusters) "{bundle}: this release may now reach {clusters}";

    paused(bundle) "{bundle}: paused; nobody else is given the new content, and what is under way is ended";
    rollout_resumed(bundle) "{bundle}: goes on";
    resumed_after_failure(bundle) "{bundle}: goes on; clusters that failed so far do not count any more";
    resumed_while_impaired(bundle, minutes)
        "{bundle}: goes on; for {minutes} minutes silence counts for what it is, also where the hub may be the cause";
    expedited(bundle) "{bundle}: goes on without soak, windows and budgets";
    expedited_while_paused(bundle) "{bundle}: will go on without soak, windows and budgets once it is resumed";
    aborted(bundle) "{bundle}: ended where it was";
    superseded(bundle) "{bundle}: superseded by the queued release";
    retried_after_abort(bundle) "{bundle}: goes on with what was aborted";
    retried_after_rollback(bundle) "{bundle}: what Git wants is tried again now";
    retry_queued(bundle) "{bundle}: what Git wants is tried again once those that go back are there";
    clusters_retried(bundle, count) "{bundle}: waits anew for {count} clusters";
    failed_release_allowed(bundle, cluster) "{bundle}: {cluster} gets the rollback's release, although it failed there";
    cluster_skipped(bundle, cluster) "{bundle}: leaves {cluster} out of this rollout";
    promoted(bundle, commit) "{bundle}: promoted commit {commit}";
    promoted_but_blocked(bundle, commit)
        "commit {commit} does not start, because its content failed or was stopped in {bundle} before; push a fix or run \
         `drover rollout retry {bundle}`";
    hotfix_started(bundle, commit) "{bundle}: started commit {commit} as a hotfix";
    already_deployed(bundle, commit) "{bundle} already has commit {commit}; nothing was changed";
    approval_recorded(bundle, position, given, needed)
        "{bundle}: wave {position} has {given} of {needed} approvals, and waits for the rest";
    wave_approved(bundle, position) "{bundle}: approved wave {position}";

    rolling_back(bundle, release)
        "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin`";
    rolling_back_to_rejected(bundle, release)
        "rolling {bundle} back to {release}; it stays pinned until `drover rollback {bundle} --unpin`; warning: that \
         release failed or was rolled back earlier";
    rolling_back_without_revision(bundle, release, commit)
        "{bundle} goes back to release {release} of commit {commit}, and stays there until `drover rollback {bundle} --unpin`";
    already_pinned(bundle, release) "{bundle} is already pinned to {release}; nothing was changed";
    unpinned(bundle, release) "{bundle} follows Git again, and is no longer held at release {release}";
    unpinned_but_blocked(bundle)
        "{bundle} is no longer pinned, but Git still asks for the release that was rolled back, so the clusters keep the \
         earlier one; push a fix or run `drover rollout retry {bundle}`";
}
