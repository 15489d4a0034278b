//! Warnings shown before a rollout is approved: it was reverted in Git, is untested, or has begun to fail.

use hub_core::state::command::RolloutAction;
use hub_core::state::rollout::Rollout;
use hub_core::state::{Bundle, Candidate, Eligibility, Fleet, RollbackTarget};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::message::{Message, advice};
use super::rollout_stop::active_rollout;
use super::words::with_more;

/// Further clusters are only counted.
const NAMED_MAX: usize = 10;

/// Set if a newer commit takes back the change that a bundle is about to make.
#[must_use]
pub fn approval_warning(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)?;
    let Some(revert) = fleet.delivery().reverting_candidate(bundle) else {
        // The stored set no longer changes once the rollout has been approved despite the revert.
        let is_reverted = |cluster: u32| bundle.goals.latest_goal().get(&cluster) != bundle.goal().get(&cluster);
        return bundle.turns()?.reverted.0.iter().any(is_reverted).then(|| {
            let is_head = |next: &&Candidate| {
                next.content.as_ref().is_some_and(|content| content.goal == *bundle.goals.latest_goal())
            };
            let way_out = match fleet.delivery().next_candidate(bundle).filter(is_head) {
                Some(next) => deploy_instead(name, next),
                None if bundle.goals.queued().is_some() => {
                    advice("", format!("drover rollout supersede {name}"), " starts the newer commit instead")
                }
                None => advice("", format!("drover rollout abort {name}"), " stops it"),
            };
            Message::new(format!("warning: the head has reverted a change of commit {:.8}", rollout.commit))
                .advise(way_out)
        });
    };
    let way_out = match fleet.delivery().next_candidate(bundle).filter(|next| next.number >= revert.number) {
        Some(next) => deploy_instead(name, next),
        None => advice("", format!("drover rollout abort {name}"), " stops it"),
    };
    Some(
        Message::new(format!("warning: commit {:.8} was reverted by commit {:.8}", rollout.commit, revert.commit()))
            .advise(way_out),
    )
}

fn deploy_instead(name: &str, next: &Candidate) -> Message {
    advice(
        "",
        format!("drover rollout approve {name} --commit {:.10}", next.commit()),
        " deploys the newer commit instead",
    )
}

/// Whether some clusters are held because the head has taken their change back.
pub(super) fn is_held_by_revert(rollout: &Rollout) -> bool {
    !rollout.turns.reverted.is_empty() && !rollout.ignores_revert()
}

/// The [`approval_warning`] for the rollout that an action would start or approve, or the other bundles that a rollback
/// takes back and the clusters that it leaves alone.
#[must_use]
pub fn action_warning(fleet: &Fleet, name: &str, action: &RolloutAction) -> Option<String> {
    if let RolloutAction::RollBack { to } = action {
        return rollback_warning(fleet, name, to);
    }
    if !matches!(action, RolloutAction::Approve { .. } | RolloutAction::Promote { .. } | RolloutAction::Hotfix { .. }) {
        return None;
    }
    let after = fleet.after_action(name, action)?;
    let bundle = after.bundles().get(name)?;
    let ends_hold = fleet.bundles().get(name)?.may_be_rolled_back() && !bundle.may_be_rolled_back();
    approval_warning(&after, name, bundle)
        .map(String::from)
        .or_else(|| {
            ends_hold.then(|| "warning: this release may have been rolled back before the hub was restored".into())
        })
        .or_else(|| Some(format!("warning: {}", relapse_note(&after, bundle)?)))
        .or_else(|| super::lapse::lapse_warning(&after, name, bundle))
        .or_else(|| super::application::unapproved_part_warning(&after, name, bundle))
}

fn rollback_warning(fleet: &Fleet, name: &str, to: &Digest) -> Option<String> {
    let bundle = fleet.bundles().get(name)?;
    let target = fleet.rollback_target(bundle, to)?;
    let spared = list_clusters(fleet, &target.spared).map(|listed| {
        let cluster = if target.spared.len() == 1 { listed.as_str() } else { "NAME" };
        format!("warning: not changed in {listed}: {}", failed_here(name, cluster))
    });
    let unreached = list_clusters(fleet, &(&target.unreached - &target.spared)).map(|listed| {
        format!(
            "warning: not changed, because that release neither ran there nor passed their wave: {listed}; {}",
            deploy_uncleared(name)
        )
    });
    let renamed = fleet.delivery().renamed_from(bundle).filter_map(|(old_name, old)| {
        let listed = list_clusters(fleet, &old.assigned().keys().copied().collect())?;
        Some(format!("warning: still deployed as {old_name} in {listed}"))
    });
    let linked = linked_rollback_note(fleet, name, to);
    let further_back = further_back_warnings(fleet, &target);
    linked
        .into_iter()
        .chain(further_back)
        .chain(spared)
        .chain(unreached)
        .chain(renamed)
        .reduce(|all, next| format!("{all}; {next}"))
}

/// For a preview. The command's own result has this warning too.
#[must_use]
pub fn withdrawn_target_warning(fleet: &Fleet, bundle: &Bundle, target: &RollbackTarget) -> Option<String> {
    let is_withdrawn = target.pairs.iter().any(|(cluster, pair)| {
        fleet.pairs().number(pair).is_some_and(|id| bundle.proofs.rejected_in().contains(&(*cluster, id)))
    });
    is_withdrawn.then(|| "warning: that release failed or was rolled back earlier".into())
}

/// Names the clusters that a rollback takes to an earlier commit than its target.
pub fn further_back_warnings(fleet: &Fleet, target: &RollbackTarget) -> impl Iterator<Item = String> {
    target.further_back.iter().filter_map(|(commit, clusters)| {
        Some(format!(
            "warning: commit {:.8} has failed in, or was never cleared for, {}, so the rollback there goes to commit {commit:.8}",
            target.commit,
            list_clusters(fleet, clusters)?
        ))
    })
}

/// Names the other bundles that a rollback to `to` would take back too, or leave with half a commit, and a target
/// whose proof has lapsed or whose commit is gone.
#[must_use]
pub fn linked_rollback_note(fleet: &Fleet, name: &str, to: &Digest) -> Option<String> {
    let after = fleet.after_action(name, &RolloutAction::RollBack { to: *to })?;
    let following = after.bundles().iter().filter(|(_, bundle)| bundle.followed_rollback() == Some(name));
    let (dependents, partners): (Vec<_>, Vec<_>) =
        following.partition(|(_, bundle)| bundle.turns().is_some_and(|turns| turns.shared_commit.is_some()));
    let dependents = dependents.into_iter().map(|(other, bundle)| {
        format!("this also rolls back its dependent {other}, because {}", super::application::link_cause(bundle))
    });
    let names: Vec<&str> = partners.into_iter().map(|(other, _)| other.as_str()).collect();
    let partners = (!names.is_empty()).then(|| {
        format!(
            "this also rolls back {}, because objects have moved between the bundles; that undoes every release there since \
             the move, and objects that return to their former bundle are updated in place, not deleted or created",
            names.join(", ")
        )
    });
    let split = super::application::rollback_warnings(&after, name, after.bundles().get(name)?);
    let bundle = fleet.bundles().get(name)?;
    let ahead = list_clusters(fleet, &bundle.past.clusters_ahead_of_origin(to)).map(|clusters| {
        format!("warning: a newer, unfinished release had reached {clusters} before the move, and is restored there")
    });
    let lapsed = super::lapse::rollback_warning(bundle, to);
    let removed = bundle.past.revisions().get(to).filter(|target| target.is_force_pushed).map(|target| {
        format!(
            "warning: a force-push has removed commit {:.8} from the branch; if you did not mean it, choose another release with --to",
            target.commit
        )
    });
    let notes = removed.into_iter().chain(lapsed).chain(partners).chain(ahead).chain(dependents).chain(split);
    notes.reduce(|all, next| format!("{all}; {next}"))
}

fn list_clusters(fleet: &Fleet, clusters: &RoaringBitmap) -> Option<String> {
    let names = clusters.iter().filter_map(|cluster| fleet.names().get(&cluster).map(String::as_str));
    let names: Vec<&str> = names.take(NAMED_MAX).collect();
    (!names.is_empty()).then(|| with_more(names.join(", "), clusters.len() - names.len() as u64))
}

/// Set while a change is in a later stage or wave although no earlier one has proven it.
pub(super) fn untested_note(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<&'static str> {
    let rollout =
        active_rollout(bundle).filter(|rollout| rollout.approval_scope.is_stored() && !rollout.is_rollback)?;
    let current = rollout.current.as_ref()?;
    let moved = rollout.without_exempt(&rollout.moved.0);
    let is_change =
        |cluster: u32| bundle.goal().contains_key(&cluster) && (moved.contains(cluster) || !bundle.has_goal(cluster));
    // A cluster with a head start has run the change, although the rollout no longer counts it.
    if bundle.proofs.proven().is_empty() || rollout.has_clusters_ahead() || !moved.is_disjoint(&rollout.passed.0) {
        return None;
    }
    let note = match bundle.goals.promoted_from() {
        Some(_) if is_tested_upstream(fleet, name, bundle, bundle.current_candidate()?) => return None,
        // Only a hotfix starts a commit that an earlier stage has stopped.
        Some(_) => match fleet.delivery().eligibility(bundle, bundle.current_candidate()?).0 {
            Eligibility::RolledBack => "warning: an earlier stage has rolled this commit back",
            Eligibility::Failed => "warning: this commit has failed or was aborted in an earlier stage",
            _ => "untested: no earlier stage has run this change",
        },
        None if current.wave > 0 => "untested: no earlier wave has run this change",
        None => return None,
    };
    rollout.without_exempt(&rollout.members.0).iter().any(is_change).then_some(note)
}

/// Whether an earlier stage has changed between this stage's last completed commit and a candidate.
pub(super) fn is_tested_upstream(fleet: &Fleet, name: &str, bundle: &Bundle, candidate: &Candidate) -> bool {
    let Some(completed) = bundle.past.revisions().completed().next() else { return true };
    let is_between = |commit: &str| {
        fleet.commit_order(name, commit, &completed.commit).is_gt()
            && fleet.commit_order(name, commit, candidate.commit()).is_le()
    };
    let mut earlier = fleet.delivery().earlier_stages(bundle).filter_map(|earlier| fleet.bundles().get(earlier));
    earlier.any(|earlier| earlier.past.revisions().completed().any(|revision| is_between(&revision.commit)))
}

pub(super) fn relapse_note(fleet: &Fleet, bundle: &Bundle) -> Option<String> {
    let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)?;
    let listed = list_clusters(fleet, &rollout.relapsed())?;
    Some(format!("the release passed an earlier wave, and is now failing in {listed}"))
}

/// After the rollback of a merge, names the clusters that lack the merged bundle. Git no longer has it for new ones.
pub(super) fn merged_bundle_note(fleet: &Fleet, bundle: &Bundle) -> Option<String> {
    bundle.rollout.as_ref().filter(|rollout| rollout.is_rollback || rollout.state.is_refused())?;
    let (other_name, other) = bundle.past.transfer_partners().find_map(|name| {
        fleet
            .bundles()
            .get_key_value(name)
            .filter(|(_, other)| !other.declaration.declared() && !other.assigned().is_empty())
    })?;
    let outdated = bundle.assigned().changed_keys(bundle.goals.latest_goal());
    let lacks_other =
        |cluster: &u32| bundle.assigned().contains_key(cluster) && !other.assigned().contains_key(cluster);
    let listed = list_clusters(fleet, &outdated.filter(lacks_other).collect())?;
    Some(format!(
        "warning: the earlier release runs without {other_name} in {listed}, because Git no longer has that bundle; if it is \
         needed there, revert the merge or push a fix"
    ))
}

/// The changes in Git since the current rollout began.
pub(super) fn head_notes(fleet: &Fleet, name: &str, bundle: &Bundle) -> Vec<String> {
    let Some(rollout) = bundle.rollout.as_deref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)
    else {
        return Vec::new();
    };
    let mut notes = Vec::from_iter(approval_warning(fleet, name, bundle).map(String::from));
    if let Some(ahead) = bundle.turns().and_then(|turns| list_clusters(fleet, &turns.ahead.0)) {
        notes.push(format!("a commit newer than {:.8} has a head start in {ahead}", rollout.commit));
    }
    let is_broken = |turns: &hub_core::state::Turns| {
        list_clusters(fleet, &((bundle.failing() | bundle.reports.apply_failed()) & &turns.ahead.0))
    };
    if let Some(broken) = bundle.turns().filter(|turns| !turns.ahead.is_empty()).and_then(is_broken) {
        notes.push(format!(
            "warning: that commit is failing in {broken}, and is not rolled back before its own rollout begins; revert it, or \
             push a fix"
        ));
    }
    if bundle.goals.wanted().2.is_some_and(|policy| **policy != rollout.policy) {
        notes.push("the rollout uses an older copy of its policy; the one in Git applies from the next rollout".into());
    }
    notes
}

/// The notes on a bundle's current rollout.
#[must_use]
pub fn review_notes(fleet: &Fleet, name: &str, bundle: &Bundle) -> Vec<Message> {
    let untested = untested_note(fleet, name, bundle).map(Message::new);
    approval_warning(fleet, name, bundle)
        .into_iter()
        .chain(relapse_note(fleet, bundle).map(Message::new))
        .chain(untested)
        .collect()
}

/// Names a newer commit that an approver could release instead. The warning about a revert names it already.
#[must_use]
pub fn newer_commit_note(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<String> {
    bundle.rollout.as_ref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)?;
    if approval_warning(fleet, name, bundle).is_some() {
        return None;
    }
    Some(match fleet.delivery().next_candidate(bundle) {
        Some(next) => format!("commit {:.8} is eligible too; {}", next.commit(), deploy_instead(name, next)),
        None => {
            format!(
                "the newer commit {:.8} is queued, and is not part of this rollout",
                bundle.goals.queued().as_ref()?.commit
            )
        }
    })
}

/// Why a rollback spares a cluster, with the override.
pub(super) fn failed_here(name: &str, cluster: &str) -> String {
    format!(
        "the target failed there or cut it off; `drover rollout retry {name} --cluster {cluster}` deploys it anyway"
    )
}

/// A rollback asks for no approvals, so only a rollout brings its target to clusters that it was not approved for.
pub(super) fn deploy_uncleared(name: &str) -> String {
    format!("to deploy it there, revert to it in Git, run `drover rollback {name} --unpin`, and approve its waves")
}
