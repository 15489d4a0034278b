//! Connects a bundle's plan to its rollout, which decides which of the eligible clusters may move now.

use std::collections::BTreeSet;

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::bundle_plan::Draft;
use super::cluster_index::Standing;
use super::inputs::{Around, Windowed};
use crate::planner::guard::Facts;
use crate::planner::rollout::{self, Candidate, Look, Places, Sight};
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::state::command::Pair;
use crate::state::{Bundle, Fleet};

/// Evaluates the bundle's rollout, and also returns the clusters whose window is open. `None` if there is no rollout.
pub(super) fn look((inputs, clusters): (&Around, &Standing), plan: &Draft<'_>) -> Option<(Look, RoaringBitmap)> {
    let (bundle, members) = (plan.bundle, &*plan.members);
    let rollout = bundle.rollout.as_deref()?;
    let groups = members.places();
    // A completed removal counts as healthy.
    let removed = (&(&rollout.moved.0 - &members.given) - &members.wanted) - &bundle.removing.0;
    let excluded = &members.off - &plan.open;
    let Windowed { open, shut: window_closed } = inputs.windowed(&rollout.policy, members.waves());
    let rollout_inputs = Sight {
        places: groups,
        off: &members.off,
        held: &(&plan.held | &plan.late),
        left_alone: &excluded,
        suspended: &(&excluded & &members.wanted),
        away: &inputs.heard.away,
        silent: &inputs.heard.silent,
        unjoined: &inputs.heard.unjoined,
        well: &((bundle.settled() - &clusters.uncounted) | removed),
        broken: &bundle.broken(),
        // An offline cluster's dependency may have been met long ago, so its deadline runs.
        blocked: &(&plan.blocked - &inputs.heard.silent),
        shut: &window_closed,
        now_millis: inputs.now_millis,
        is_impaired: inputs.heard.is_impaired,
    };
    let mut evaluation = rollout::look(rollout, &rollout_inputs);
    // An operator requested the cluster's removal, so it does not wait for a wave.
    evaluation.start |= &clusters.leaving & (&members.wanted | &members.given);
    Some((evaluation, open))
}

/// Checks that a bundle can be rolled back to a release. The error is meant for the operator.
pub fn can_go_back(fleet: &Fleet, facts: &impl Facts, bundle: &Bundle, to: &Digest) -> Result<(), String> {
    let release = bundle.kept(to).ok_or_else(|| format!("release {} is no longer in the history", to.short()))?;
    let pairs: BTreeSet<Pair> = fleet.as_of(bundle, release).into_iter().map(|(_, pair)| pair).collect();
    match pairs.iter().all(|pair| facts.fits(pair)) {
        true => Ok(()),
        false => Err(format!(
            "release {} uses variables that Git no longer defines; revert the commit that removed them",
            to.short()
        )),
    }
}

/// Groups the clusters that have or should have a bundle by the waves of a policy.
#[must_use]
pub fn places(fleet: &Fleet, bundle: &Bundle, policy: &RolloutPolicySpec) -> Places {
    let clusters = bundle.goal.keys().chain(bundle.assigned.keys()).copied().collect();
    place(fleet, &clusters, policy, &aside(bundle))
}

pub(super) fn aside(bundle: &Bundle) -> RoaringBitmap {
    bundle.rollout.as_ref().map(|rollout| rollout.aside.0.clone()).unwrap_or_default()
}

pub(super) fn place(
    fleet: &Fleet,
    clusters: &RoaringBitmap,
    policy: &RolloutPolicySpec,
    deferred: &RoaringBitmap,
) -> Places {
    let clusters = clusters.iter().filter_map(|number| fleet.by_number(number));
    let labelled: Vec<_> = clusters.map(|(name, known)| (known.number, name, known.labels())).collect();
    let candidates = labelled.iter().map(|(number, name, labels)| Candidate {
        number: *number,
        name,
        labels,
        is_aside: deferred.contains(*number),
    });
    rollout::places(policy, &candidates.collect::<Vec<_>>())
}
