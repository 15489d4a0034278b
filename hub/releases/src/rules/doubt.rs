//! Rule 4: doubt holds. Each function returns a cluster that the wave waits for.

use super::evidence;
use super::turn::Turn;
use crate::facts::{Cluster, Clusters, Metrics, Verdict};

/// Doubt in an earlier wave of the stage with any release, or in the stage before with this one.
pub(crate) fn in_earlier_waves(turn: Turn<'_>) -> Option<Cluster> {
    let own = turn.deployments();
    let has_history = !own.failed.is_empty() || !own.doubted.is_empty();
    let has_trouble = has_history || !turn.scene.in_doubt().is_empty() || !own.metrics.get(&Metrics::Bad).is_empty();
    if turn.has_passed() || turn.stage().is_expedited || !has_trouble {
        return None;
    }
    let stage = turn.wave().stage;
    let stages = [Some(&stage), turn.release.declaration.upstream.get(&stage)];
    turn.earlier().take_while(|earlier| stages.contains(&Some(&earlier.wave().stage))).find_map(|earlier| {
        let members = earlier.members();
        let counting = if earlier.wave().stage == stage { members.clone() } else { earlier.arrived_in(&members) };
        // Replacing a release does not clear its name.
        let doubted = turn.app().listed_in(&own.doubted, turn.content(), &members) | earlier.failed_in(&members);
        let failing = doubted | (&counting & turn.scene.in_doubt());
        evidence::slow(earlier, &counting).min().or_else(|| beyond_budget(earlier, &failing))
    })
}

/// The wave's troubled clusters go first. The others wait while those exceed the budget.
pub(crate) fn for_working_clusters(turn: Turn<'_>) -> Option<Cluster> {
    beyond_budget(turn, &troubled_members(turn))
}

/// A troubled cluster waits only for those in which this release is already failing.
pub(crate) fn for_troubled_clusters(turn: Turn<'_>) -> Option<Cluster> {
    let tried = turn.updated() - turn.deployments().with_verdict(Verdict::Starting);
    beyond_budget(turn, &(troubled_members(turn) & turn.scene.in_doubt() & tried))
}

/// The clusters that are failing, or whose last release failed, and that have yet to show that this one works.
pub(crate) fn troubled(turn: Turn<'_>) -> Clusters {
    let own = turn.deployments();
    let number = turn.release.number;
    let had_trouble = own.trouble.select(|last| *last <= number);
    let mut failing = turn.scene.in_doubt().clone();
    if !failing.is_empty() {
        failing -= own.at_least(number + 1);
    }
    let proven = turn.app().worked_with(turn.content(), &(&had_trouble | &failing));
    if turn.has_passed() {
        failing -= &proven;
    }
    turn.failed_in(&own.failed.all()) | (had_trouble - proven) | failing
}

fn troubled_members(turn: Turn<'_>) -> Clusters {
    let troubled = troubled(turn) | turn.missing();
    if turn.stage().is_expedited || troubled.is_empty() { Clusters::new() } else { troubled & turn.members() }
}

fn beyond_budget(turn: Turn<'_>, clusters: &Clusters) -> Option<Cluster> {
    clusters.min()?;
    clusters.select(u32::try_from(turn.budget()).ok()?)
}
