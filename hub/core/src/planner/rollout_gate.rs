//! Rollouts pace moves: of all that could go, what may go now.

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

/// What the rollout of a draft's bundle says, and whose windows are open; `None` where its clusters move at once.
pub(super) fn look((around, standing): (&Around, &Standing), draft: &Draft<'_>) -> Option<(Look, RoaringBitmap)> {
    let (bundle, members) = (draft.bundle, &*draft.members);
    let rollout = bundle.rollout.as_deref()?;
    let places = members.places();
    // What was to go is gone.
    let gone = (&(&rollout.moved.0 - &members.given) - &members.wanted) - &bundle.removing.0;
    let left_alone = &members.off - &draft.open;
    let Windowed { open, shut } = around.windowed(&rollout.policy, members.waves());
    let sight = Sight {
        places,
        off: &members.off,
        held: &(&draft.held | &draft.late),
        left_alone: &left_alone,
        suspended: &(&left_alone & &members.wanted),
        away: &around.heard.away,
        silent: &around.heard.silent,
        unjoined: &around.heard.unjoined,
        well: &((bundle.settled() - &standing.uncounted) | gone),
        broken: &bundle.broken(),
        // Whoever is not heard may have got what it waits for long ago: its time runs.
        blocked: &(&draft.blocked - &around.heard.silent),
        shut: &shut,
        now_millis: around.now_millis,
        is_impaired: around.heard.is_impaired,
    };
    let mut look = rollout::look(rollout, &sight);
    // Whoever leaves was told to by somebody.
    look.start |= &standing.leaving & (&members.wanted | &members.given);
    Some((look, open))
}

/// Whether a bundle can go back to a release that is kept.
///
/// # Errors
/// Why not, in words that say what to do.
pub fn can_go_back(fleet: &Fleet, facts: &impl Facts, bundle: &Bundle, to: &Digest) -> Result<(), String> {
    let release = bundle.kept(to).ok_or_else(|| format!("release {} is not kept", to.short()))?;
    let pairs: BTreeSet<Pair> = fleet.as_of(bundle, release).into_iter().map(|(_, pair)| pair).collect();
    match pairs.iter().all(|pair| facts.fits(pair)) {
        true => Ok(()),
        false => Err(format!(
            "release {} uses variables that Git gives no value any more; revert the commit that took them away",
            to.short()
        )),
    }
}

/// The clusters that have a bundle, or should, by their places in a policy.
#[must_use]
pub fn places(fleet: &Fleet, bundle: &Bundle, policy: &RolloutPolicySpec) -> Places {
    let clusters = bundle.goal.keys().chain(bundle.assigned.keys()).copied().collect();
    place(fleet, &clusters, policy, &aside(bundle))
}

/// Clusters that were silent when their turn came.
pub(super) fn aside(bundle: &Bundle) -> RoaringBitmap {
    bundle.rollout.as_ref().map(|rollout| rollout.aside.0.clone()).unwrap_or_default()
}

/// Clusters by their places in a policy.
pub(super) fn place(
    fleet: &Fleet,
    clusters: &RoaringBitmap,
    policy: &RolloutPolicySpec,
    aside: &RoaringBitmap,
) -> Places {
    let clusters = clusters.iter().filter_map(|number| fleet.by_number(number));
    let labelled: Vec<_> = clusters.map(|(name, known)| (known.number, name, known.labels())).collect();
    let candidates = labelled.iter().map(|(number, name, labels)| Candidate {
        number: *number,
        name,
        labels,
        is_aside: aside.contains(*number),
    });
    rollout::places(policy, &candidates.collect::<Vec<_>>())
}
