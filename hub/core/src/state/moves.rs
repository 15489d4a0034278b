//! Moves: clusters get what the planner made for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, Permit};

use super::bundle::GuardHold;
use super::{Bundle, FAILED_NAMED_MAX, Fleet, Refused};
use crate::state::command::{BundleMoves, Command, Pair};
use crate::state::rollout::Step;

impl Fleet {
    pub(super) fn make_moves(&mut self, moves: &BundleMoves, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        let at = self.at_unix_millis;
        let known = self.bundles.get(&moves.bundle).ok_or_else(|| Refused::unknown("bundle", &moves.bundle))?;
        let mut bundle = (**known).clone();
        let permits: BTreeMap<u32, (&Permit, u64)> =
            moves.permits.iter().map(|(one, permit, counted)| (*one, (permit, *counted))).collect();
        if let Some(rollout) = &mut bundle.rollout {
            let (rollout, now) = (Arc::make_mut(rollout), self.clock_millis);
            rollout.at_unix_millis = at;
            for step in &moves.steps {
                rollout.take(step, now);
                if let Step::Fail(failed) = step {
                    rollout.failed_as.extend(failed.0.iter().map(|cluster| (cluster, known.seen(cluster))));
                }
            }
            for (cluster, words) in &moves.words {
                if rollout.failed_words.len() < FAILED_NAMED_MAX || rollout.failed_words.contains_key(cluster) {
                    rollout.failed_words.insert(*cluster, words.clone());
                }
            }
            rollout.give(&moves.clusters.0, now);
            for number in &moves.clusters.0 {
                rollout.before.entry(number).or_insert(bundle.assigned.get(&number).copied());
            }
        }
        for number in &moves.clusters.0 {
            let (_, cluster) =
                self.by_number(number).ok_or_else(|| Refused::unknown("cluster", &number.to_string()))?;
            let stays = moves.stays.contains(number);
            let goal = bundle.goal.get(&number).copied();
            bundle.assign(number, goal, permits.get(&number).copied(), stays, cluster.generation + 1, at);
            if moves.hands.contains(number) {
                bundle.handing.0.insert(number);
            }
            moved.insert(number);
        }
        for (pair, clusters) in &moves.joins {
            let pair = self.pairs.intern(*pair);
            for number in &clusters.0 {
                let (_, cluster) =
                    self.by_number(number).ok_or_else(|| Refused::unknown("cluster", &number.to_string()))?;
                let generation = cluster.generation + 1;
                if !bundle.is_in(number) {
                    bundle.join(number, pair, generation);
                } else if bundle.missed.contains(number) {
                    bundle.assign(number, Some(pair), permits.get(&number).copied(), false, generation, at);
                } else {
                    continue;
                }
                moved.insert(number);
            }
        }
        bundle.note_ends(&moves.steps);
        let since = |number: &u32| bundle.held.get(number).map_or(at, |hold| hold.since_unix_millis);
        bundle.held = moves
            .held
            .iter()
            .flat_map(|(objects, clusters)| clusters.0.iter().map(|number| (number, *objects)))
            .map(|(number, objects)| (number, GuardHold { objects, since_unix_millis: since(&number) }))
            .collect();
        self.follow_up(&mut bundle);
        self.bundles.insert(moves.bundle.clone(), Arc::new(bundle));
        self.tidy_bundle(&moves.bundle);
        Ok(())
    }

    /// Bundles remember with which content they take objects over: the giver may be gone when one of them is rolled back. This comes
    /// before the moves of the entry, which were planned for the goals of now.
    pub(super) fn note_takers(&mut self, commands: &[Command]) {
        for (name, clusters) in moves_of(commands).flat_map(|moves| &moves.takers) {
            let Some(taker) = self.bundles.get_mut(name).map(Arc::make_mut) else { continue };
            for cluster in &clusters.0 {
                if let Some(pair) = taker.goal.get(&cluster).and_then(|pair| self.pairs.pair(*pair)) {
                    taker.note_took(pair.variant, cluster);
                }
            }
        }
    }

    /// What a bundle lets go of may have been handed to it by an earlier entry, and not have reached it yet. What the
    /// moves of this entry themselves hand over was weighed with them, so they come after.
    pub(super) fn let_go_along(&mut self, commands: &[Command]) {
        for moves in moves_of(commands) {
            let gone = moves.permits.iter().filter(|(_, permit, _)| permit.deletions > 0 || permit.orphan);
            let mut gone: BTreeMap<u32, Permit> = gone.map(|(cluster, permit, _)| (*cluster, permit.clone())).collect();
            // What asked to stay here does so there, too.
            moves.leaves.0.iter().for_each(|cluster| gone.entry(cluster).or_default().orphan = true);
            let others = self.bundles.iter().filter(|(name, one)| **name != moves.bundle && !one.handing.is_empty());
            let mut changed = Vec::new();
            for (name, other) in others {
                let mut along = gone.iter().filter(|(cluster, _)| other.handing.contains(**cluster)).peekable();
                if along.peek().is_none() {
                    continue;
                }
                let mut next = (**other).clone();
                along.for_each(|(cluster, permit)| next.let_go_along(*cluster, permit));
                changed.push((name.clone(), Arc::new(next)));
            }
            self.bundles.extend(changed);
        }
    }
}

/// The moves of a bundle that the deletion guard holds: each cluster with its goal, where `None` is a removal.
#[must_use]
pub fn held(fleet: &Fleet, bundle: &Bundle) -> Vec<(u32, Option<Pair>)> {
    bundle.held.keys().map(|cluster| (*cluster, fleet.goal(bundle, *cluster))).collect()
}

/// Identifies a list of held moves, so that an approval covers exactly what the operator reviewed.
#[must_use]
pub fn held_digest(held: &[(u32, Option<Pair>)]) -> Digest {
    // Serializing plain data to memory cannot fail.
    Digest::of(&serde_json::to_vec(held).unwrap_or_default())
}

fn moves_of(commands: &[Command]) -> impl Iterator<Item = &BundleMoves> {
    commands.iter().filter_map(|command| if let Command::Move(one) = command { Some(one) } else { None })
}
