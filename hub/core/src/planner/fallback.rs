//! What clusters get meanwhile, whose turn of something newer has not come: the release that has proved itself.
//!
//! Such a move takes nothing away that the guard would count, and nothing from other bundles: whatever does waits for the
//! goal and its turn.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Digest, Permit, limits};
use roaring::RoaringBitmap;

use super::bundle_plan::Draft;
use super::inputs::Around;
use super::rollout;
use crate::planner::guard::{self, Facts};
use crate::source::catalog::Guard;
use crate::state::Fleet;
use crate::state::command::{Bits, Pair};
use crate::state::rollout::{Rollout, State};

/// Moves to what has proved itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Meanwhile {
    /// Clusters by what they get.
    pub(super) joins: Vec<(Pair, Bits)>,
    /// What they may remove, as in [`crate::state::command::BundleMoves`].
    pub(super) permits: Vec<(u32, Permit, u64)>,
}

/// Works out the moves of a bundle whose rollout lets `start` take the goal now.
pub(super) fn meanwhile(
    fleet: &Fleet,
    (facts, hub): (&impl Facts, &Guard),
    around: &Around,
    draft: &Draft<'_>,
    start: &RoaringBitmap,
) -> Meanwhile {
    let bundle = draft.bundle;
    let goes_on = |one: &&Rollout| one.is_under_way() && !one.is_back || matches!(one.state, State::Aborted(_));
    let Some(rollout) = bundle.rollout.as_deref().filter(goes_on) else { return Meanwhile::default() };
    if bundle.proved.is_empty() {
        return Meanwhile::default();
    }
    let mut open = &draft.open - &draft.held;
    open -= &draft.late;
    open -= start;
    open -= &around.heard.away;
    let mut joins: BTreeMap<Pair, RoaringBitmap> = BTreeMap::new();
    let mut permits = Vec::new();
    let new = newcomers(fleet, draft, &open).into_iter();
    for (cluster, pair) in new.filter(|(cluster, pair)| can_run(fleet, facts, *cluster, pair)) {
        joins.entry(pair).or_default().insert(cluster);
    }
    for (cluster, pair, permit) in returned(fleet, (facts, hub), around, draft, rollout, open) {
        joins.entry(pair).or_default().insert(cluster);
        permits.extend((permit != Permit::default()).then_some((cluster, permit, 0)));
    }
    Meanwhile { joins: joins.into_iter().map(|(pair, clusters)| (pair, Bits(clusters))).collect(), permits }
}

fn can_run(fleet: &Fleet, facts: &impl Facts, cluster: u32, pair: &Pair) -> bool {
    facts.fits(pair) && guard::unsupported_rules(fleet, facts, cluster, &pair.variant).is_none()
}

/// Clusters that have nothing of a bundle: what the others had before the rollout under way began is theirs. Clusters that
/// are to run the same now ran the same then.
fn newcomers(fleet: &Fleet, draft: &Draft<'_>, open: &RoaringBitmap) -> Vec<(u32, Pair)> {
    let bundle = draft.bundle;
    let new = open - &draft.members.given - &bundle.removing.0;
    if new.is_empty() {
        return Vec::new();
    }
    let proved = bundle.proved.iter().filter_map(|(cluster, pair)| {
        let now = fleet.goal(bundle, *cluster)?;
        Some((now.variant, fleet.pair_of(Some(*pair))?.variant))
    });
    let proved: BTreeMap<Digest, Digest> = proved.collect();
    let pair = |cluster: u32| {
        let goal = fleet.goal(bundle, cluster)?;
        Some((cluster, Pair { variant: *proved.get(&goal.variant)?, ..goal }))
    };
    new.into_iter().filter_map(pair).take(limits::JOINS_PER_ENTRY_MAX).collect()
}

/// Clusters that were away when the last release went round, and are back.
fn returned(
    fleet: &Fleet,
    (facts, hub): (&impl Facts, &Guard),
    around: &Around,
    draft: &Draft<'_>,
    rollout: &Rollout,
    open: RoaringBitmap,
) -> Vec<(u32, Pair, Permit)> {
    let bundle = draft.bundle;
    let back = open & (&bundle.missed.0 - &rollout.skipped.0);
    if back.is_empty() {
        return Vec::new();
    }
    let places = draft.members.places();
    let back = back - around.shut(&rollout.policy, places);
    let mut able = Vec::new();
    for (place, members) in places {
        // What is newer comes soon there.
        let is_now = rollout.at.as_ref() == Some(place) && rollout.state == State::Running;
        if is_now && !rollout.waits_for_word(place) {
            continue;
        }
        // Whoever has not said a word of what it was given takes a slot.
        let is_busy = |cluster: &u32| bundle.unseen.contains_key(cluster) && !around.heard.away.contains(*cluster);
        let busy = members.iter().filter(is_busy).count() as u64;
        let free = rollout::slots(&rollout.policy, place, members.len()).saturating_sub(busy);
        able.extend((members & &back).iter().take(usize::try_from(free).unwrap_or(usize::MAX)));
    }
    able.truncate(limits::JOINS_PER_ENTRY_MAX);
    let then = guard::as_proved(bundle, able.iter().copied());
    let losses = guard::Losses::new(fleet, facts).of(draft.name, &then, able);
    let harmless = losses.into_iter().filter(|(_, loss)| guard::is_harmless(loss, [hub, &bundle.guard]));
    let moves = harmless.filter_map(|(cluster, loss)| {
        let pair =
            fleet.pair_of(bundle.proved.get(&cluster).copied()).filter(|pair| can_run(fleet, facts, cluster, pair))?;
        let is_free = !takes_from_others(fleet, facts, draft.name, cluster, &pair);
        is_free.then(|| (cluster, pair, loss.permit(hub)))
    });
    moves.collect()
}

/// Whether another bundle has some of what a pair names in a cluster: it lets that go with its own goal.
fn takes_from_others(fleet: &Fleet, facts: &impl Facts, name: &str, cluster: u32, pair: &Pair) -> bool {
    let Some(named) = facts.identities(pair) else { return true };
    let named: BTreeSet<_> = named.objects.keys().filter(|one| !one.kind.is_shared()).collect();
    let others = fleet.bundles.iter().filter(|(other, _)| *other != name);
    others.filter_map(|(_, other)| fleet.assigned(other, cluster)).any(|pair| {
        let theirs = facts.identities(&pair);
        theirs.is_none_or(|theirs| theirs.objects.keys().any(|one| named.contains(one)))
    })
}
