//! Rule 3: `take` and `cover` choose among the clusters that the release changes, and prefer troubled ones.

use super::turn::Turn;
use super::{doubt, holds, stops};
use crate::facts::{Application, Clusters};
use crate::obstacles::Obstacle;

/// The clusters that `cover` adds to those of `take`.
const COVER_CLUSTERS_MAX: u64 = 20;

/// The clusters that the wave could use, and that the release changes since the last one that the wave has passed and kept.
pub(crate) fn changed(turn: Turn<'_>) -> Clusters {
    let candidates = turn.candidates();
    match turn.older().find(|older| older.has_passed() && !stops::is_withdrawn(*older)) {
        Some(older) => {
            // A cluster that could get neither release has nothing to prove.
            let unfit = turn.kept_by(Obstacle::Unfit, &(&candidates & turn.app().unknown(older.content())));
            &candidates - turn.app().contents.alike(older.content(), turn.content(), candidates.clone()) - unfit
        }
        None => candidates,
    }
}

/// The wave's sample as of now. Only an update makes a choice final.
pub(crate) fn choose(turn: Turn<'_>) -> Clusters {
    let Some(sample) = &turn.wave().sample else { return Clusters::new() };
    let changed = changed(turn);
    let take = sample.take.of(|| changed.len()).max(1);
    let canaries = &*turn.mark().canaries.0;
    // A retry tries the release where it has failed.
    let retried = holds::available(turn, &(canaries & &*turn.mark().updated.0));
    let mut chosen = (tried(turn, canaries) | retried | repaired(turn, &changed)) & turn.selected();
    let candidates = holds::available(turn, &changed);
    let troubled = doubt::troubled(turn) & &candidates;
    let working = candidates - &troubled;
    for preferred in [troubled, working] {
        let missing = take.saturating_sub(chosen.intersection_len(&changed));
        chosen |= (&preferred - &chosen).iter().take(missing as usize).collect::<Clusters>();
        let counted = &chosen & &changed;
        let kinds = turn.scene.hub.labels.groups(sample.cover.as_ref());
        let lacking = kinds.filter(|kind| kind.is_disjoint(&counted)).filter_map(|kind| (kind & &preferred).min());
        chosen.extend(lacking.take((take + COVER_CLUSTERS_MAX).saturating_sub(counted.len()) as usize));
    }
    chosen
}

fn tried(turn: Turn<'_>, among: &Clusters) -> Clusters {
    turn.arrived_in(among) | turn.failed_in(among)
}

/// A canary of the previous release stays one if this release only undoes what it has.
fn repaired(turn: Turn<'_>, changed: &Clusters) -> Clusters {
    let Some(previous) = turn.older().find(|older| older.has_begun()) else { return Clusters::new() };
    let unchanged = &*previous.mark().canaries.0 - changed;
    holds::available(turn, &(&unchanged - tried(turn, &unchanged)))
}

/// Makes the choice of the clusters final that the wave has just updated.
pub(crate) fn confirm(turn: Turn<'_>, next: &mut Application, updated: &Clusters) {
    let canaries = updated & &*turn.mark().canaries.0;
    if !canaries.is_empty() {
        next.releases.edit(turn.release.number).marks.waves[turn.index].updated =
            (canaries | &*turn.mark().updated.0).into();
    }
}
