//! Checks `maxConcurrent`: a cluster gets new content only while fewer clusters are updating than its wave allows.
//!
//! That includes the clusters that no rollout tracks: those that catch up, are new, or have a head start.

use std::collections::BTreeMap;

use hub_core::planner::wave_groups;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Fleet};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Amount;
use hub_desired::waves::{WaveGroup, at_least_one};
use roaring::RoaringBitmap;

use super::{Context, Invariant, Occurrence, pacing};
use crate::exemptions::Exemption;

#[derive(Debug, Default)]
pub struct Slots {
    /// By bundle and cluster, until the cluster passes.
    outside_wave: BTreeMap<(String, u32), Update>,
}

#[derive(Clone, Copy, Debug)]
struct Update {
    pair: Option<Pair>,
    /// Fleet time.
    assigned_at_millis: u64,
}

/// One bundle's moves in an entry.
struct Moves<'a> {
    moves: &'a BundleMoves,
    /// With the entry's steps and assignments.
    rollout: Rollout,
    /// This and `bundle` are from before the entry.
    fleet: &'a Fleet,
    bundle: &'a Bundle,
    joint: RoaringBitmap,
}

fn assigned_outside_wave(moves: &BundleMoves) -> RoaringBitmap {
    moves.fallbacks.iter().fold(moves.head_starts.0.clone(), |all, (_, clusters)| all | &clusters.0)
}

impl Moves<'_> {
    fn updating_in_rollout(&self, context: &Context<'_>) -> RoaringBitmap {
        let Self { rollout, fleet, bundle, .. } = self;
        let mut updating = rollout.unhealthy.key_set();
        updating -= &rollout.failed.0 | &rollout.skipped.0;
        updating -= bundle.interrupted(&rollout.blocked.0);
        let is_finished = rollout.state == State::Done && !rollout.is_rollback;
        if context.exemptions.applies(Exemption::DependencyDownTakesNoSlot, is_finished && !rollout.blocked.is_empty())
        {
            updating -= &rollout.blocked.0;
        }
        let waiting =
            rollout.application.clusters_where(|effect| !effect.counts_against_release()) & &rollout.blocked.0;
        let lost = (&waiting | &rollout.failed.0).intersection_len(&rollout.members.0);
        let is_tolerated = !waiting.is_empty() && lost <= rollout.policy.failure_budget.of(rollout.members.0.len());
        if context.exemptions.applies(Exemption::ToleratedWaitTakesNoSlot, is_tolerated) {
            updating -= waiting & &rollout.members.0;
        }
        if context.exemptions.applies(Exemption::BrokenClusterTakesNoSlot, rollout.is_rollback) {
            updating -= &rollout.broken.0 | &rollout.blocked.0 | bundle.failing();
            // The log shows a cluster as offline only if it was replaced and has not joined again.
            let unenrolled = fleet.clusters().values().filter(|known| known.key.is_none());
            updating -= RoaringBitmap::from_iter(unenrolled.map(|known| known.number));
        }
        updating
    }

    /// `earlier` are the clusters that are still updating outside their wave.
    fn check(&self, earlier: &RoaringBitmap, context: &Context<'_>) -> Result<(), String> {
        let Self { moves, rollout, fleet, bundle, joint } = self;
        let mut starting = pacing::assigned_clusters(moves, fleet);
        let mut updating = self.updating_in_rollout(context);
        let outside_wave = assigned_outside_wave(moves);
        // A rollback waits for no catch-up.
        if !rollout.is_rollback {
            updating |= earlier | &outside_wave;
        }
        starting |= outside_wave;
        let mut idle = pacing::observers(fleet);
        if context.exemptions.applies(Exemption::TransferTakesNoSlot, !joint.is_empty()) {
            idle |= joint;
        }
        updating -= pacing::standing_still(fleet, &moves.bundle) | &idle;
        starting -= idle;
        let groups = wave_groups(fleet, bundle, &rollout.policy).into_iter();
        let mut groups = Vec::from_iter(groups.filter(|(_, members)| !members.is_disjoint(&starting)));
        // Clusters that match no wave are updated last, 25% at a time.
        let limit_of = |group: &WaveGroup| {
            rollout.policy.waves.get(group.wave as usize).map_or(Amount::Percent(25), |wave| wave.max_concurrent)
        };
        // One entry can start clusters of several waves. That is right if they can start in some order, strictest first.
        groups.sort_by_key(|(group, members)| {
            (limit_of(group) == Amount::Percent(100), at_least_one(limit_of(group), members.len()))
        });
        let mut later = starting;
        for (group, members) in groups {
            later -= &members;
            let limit = limit_of(&group);
            let counted = if limit == Amount::Percent(100) { &updating & &members } else { &updating - &later };
            let slots = at_least_one(limit, members.len());
            if counted.len() > slots {
                return Err(format!(
                    "{counted:?} are updating {} at once; the limit of {group:?} is {slots}",
                    moves.bundle
                ));
            }
        }
        Ok(())
    }
}

impl Slots {
    /// The clusters that have neither passed nor failed on what they got outside their wave, and are trying it.
    fn updating(&self, moves: &Moves<'_>, now_millis: u64, context: &Context<'_>) -> RoaringBitmap {
        let Moves { rollout, bundle, .. } = moves;
        let deadline_millis = rollout.policy.deadline.secs * 1_000;
        let own = self.outside_wave.iter().filter(|((name, _), update)| {
            *name == moves.moves.bundle && now_millis < update.assigned_at_millis + deadline_millis
        });
        let Some(connectivity) = context.connectivity else { return RoaringBitmap::new() };
        let all: RoaringBitmap = own.map(|((_, cluster), _)| *cluster).collect();
        all - bundle.reports.apply_failed() - &connectivity.disconnected - &rollout.failed.0 - &rollout.skipped.0
    }

    fn check_entry(
        &mut self,
        entry: &Entry,
        before: &Fleet,
        after: &Fleet,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let now_millis = after.clock_millis();
        for command in &entry.commands {
            let Command::Move(moves) = command else { continue };
            let Some(bundle) = before.bundles().get(&moves.bundle) else { continue };
            let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { continue };
            pacing::apply_steps(&mut rollout, moves, now_millis);
            rollout.record_assigned(&pacing::assigned_clusters(moves, before), now_millis);
            let joint = pacing::moved_jointly(entry, moves);
            let own = Moves { moves, rollout, fleet: before, bundle, joint };
            let earlier = self.updating(&own, now_millis, context);
            context.exemptions.judge(|| own.check(&earlier, context))?;
            for cluster in assigned_outside_wave(moves) {
                let pair = after.bundles().get(&moves.bundle).and_then(|bundle| after.assigned(bundle, cluster));
                self.outside_wave
                    .insert((moves.bundle.clone(), cluster), Update { pair, assigned_at_millis: now_millis });
            }
        }
        self.outside_wave.retain(|(name, cluster), update| {
            let Some(bundle) = after.bundles().get(name) else { return false };
            after.assigned(bundle, *cluster) == update.pair && !bundle.is_passing(*cluster)
        });
        Ok(())
    }
}

impl Invariant for Slots {
    fn name(&self) -> &'static str {
        "slots"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, before, after } => return self.check_entry(entry, before, after, context),
            Occurrence::Recovered => self.outside_wave.clear(),
            _ => {}
        }
        Ok(())
    }
}
