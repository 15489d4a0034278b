//! The reasons that a rollout's state and position add to a bundle's holds.

use hub_desired::source::catalog::spec::OnFailure;
use hub_desired::waves::{GroupMembers, WaveGroup};
use roaring::{MultiOps as _, RoaringBitmap};

use crate::planner::Connectivity;
use crate::planner::decision::{Holds, Reason};
use crate::state::Effect;
use crate::state::rollout::{Rollout, State};

/// The clusters in question, and their circumstances.
#[derive(Clone, Copy)]
pub struct GateInputs<'a> {
    pub off_goal: &'a RoaringBitmap,
    /// Clusters that missed the last completed rollout.
    pub missed: &'a RoaringBitmap,
    pub groups: &'a GroupMembers,
    pub window_closed: &'a RoaringBitmap,
    pub connectivity: &'a Connectivity,
}

/// Replaces the reasons from any earlier position of the rollout.
pub fn add_gates(holds: &mut Holds, rollout: &Rollout, inputs: GateInputs<'_>) {
    let GateInputs { off_goal, missed, groups, window_closed, connectivity } = inputs;
    let all_if = |applies: bool| if applies { off_goal.clone() } else { RoaringBitmap::new() };
    let in_groups = |is_selected: &dyn Fn(&WaveGroup) -> bool| {
        let selected = groups.iter().filter(|(group, _)| is_selected(group));
        selected.fold(RoaringBitmap::new(), |all, (_, members)| all | (members & off_goal))
    };
    let has_begun = |group: &WaveGroup| rollout.has_passed(group) || rollout.current.as_ref() == Some(group);
    let lacks_approval = |group: &WaveGroup| rollout.missing_approval(group).is_some();
    holds.set(
        Reason::Stopped,
        all_if(
            matches!(rollout.state, State::Failed(_))
                || rollout.is_rollback && matches!(rollout.state, State::Aborted(_)),
        ),
    );
    holds.set(Reason::Paused, all_if(matches!(rollout.state, State::Paused(_))));
    let lacks_people = |group: &WaveGroup| {
        rollout.missing_approval(group).is_some_and(|wave| rollout.required_approvers(wave).is_some())
    };
    let without_people = rollout.without_exempt(&in_groups(&lacks_people));
    holds.set(Reason::Approval, rollout.without_exempt(&in_groups(&lacks_approval)) - &without_people);
    holds.set(Reason::Approvers, without_people);
    holds.set(Reason::Impaired, all_if(connectivity.is_impaired));
    holds.set(Reason::Offline, off_goal & &connectivity.disconnected);
    // One that has missed another release since, or has a head start, says nothing about the proven one.
    let failed = rollout.catch_ups.failed() - missed - &rollout.skipped.0 - &connectivity.disconnected;
    let failed: RoaringBitmap = failed.into_iter().filter(|cluster| !rollout.is_ahead(*cluster)).collect();
    let stops_catching_up = |group: &WaveGroup| {
        // The goal may be the fix.
        let gets_newer_goal = rollout.state == State::Running && has_begun(group) && !lacks_approval(group);
        !gets_newer_goal
            && groups.get(group).is_some_and(|members| is_strict(rollout) && is_over_budget(rollout, members, &failed))
    };
    holds.set(
        Reason::FailedCatchUp,
        if failed.is_empty() { RoaringBitmap::new() } else { in_groups(&stops_catching_up) & missed },
    );
    // A rollback restores the clusters that are broken first, whatever their wave.
    holds.set(Reason::Wave, off_goal - in_groups(&has_begun) - &rollout.broken.0);
    holds.set(Reason::Relapse, all_if(would_exceed_budget(rollout, groups, rollout.relapsed())));
    holds.set(Reason::Suspected, all_if(is_suspected(rollout, groups)));
    holds
        .set(Reason::Window, if rollout.expedited.is_none() { off_goal & window_closed } else { RoaringBitmap::new() });
    holds.set(Reason::Images, lacking_images(rollout, groups) & off_goal);
}

/// The clusters that must pull the goal's images before their update, and have not.
pub(in crate::planner) fn lacking_images(rollout: &Rollout, groups: &GroupMembers) -> RoaringBitmap {
    groups.iter().map(|(group, members)| rollout.prepulling(group, members)).union() - &rollout.prepulls.ready.0
}

/// Whether the release may have broken another bundle in too many clusters to go on.
#[must_use]
pub fn is_suspected(rollout: &Rollout, groups: &GroupMembers) -> bool {
    let unresolved = rollout.application.clusters_where(Effect::is_unresolved) & &rollout.moved.0;
    would_exceed_budget(rollout, groups, unresolved - &rollout.skipped.0 - &rollout.accepted_failures.0)
}

/// Whether the rollout would stop if these clusters failed. Going on would ship a release that may do the same harm elsewhere.
fn would_exceed_budget(rollout: &Rollout, groups: &GroupMembers, troubled: RoaringBitmap) -> bool {
    if troubled.is_empty() || !is_strict(rollout) || rollout.state != State::Running {
        return false;
    }
    let lost = (&rollout.failed.0 - &rollout.accepted_failures.0 - &rollout.skipped.0) | troubled;
    groups.values().any(|members| is_over_budget(rollout, members, &lost))
}

fn is_strict(rollout: &Rollout) -> bool {
    rollout.policy.on_failure != OnFailure::Continue && !rollout.skips_gates()
}

fn is_over_budget(rollout: &Rollout, members: &RoaringBitmap, failed: &RoaringBitmap) -> bool {
    members.intersection_len(failed) > rollout.policy.failure_budget.of(members.len())
}
