//! Decides which bundles of a stage a rollout is news for. A release need not change them all.

use hub_delivery::facts::{BundleId, Pairs};
use hub_releases::facts::{Clusters, Number};

use crate::status::bundle_stage::BundleStage;

/// What a release does to one bundle, least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Nothing,
    /// It only gives the bundle to further clusters.
    Spreads,
    Changes,
}

/// Against the release before it, and against the last one that has finished the stage.
pub(super) fn effect(stage: BundleStage<'_>, release: Number) -> Effect {
    let Some(own) = stage.app.releases.find(release) else { return Effect::Nothing };
    let mut earlier = stage.app.releases.iter().rev().filter(|other| other.number < release);
    let previous = earlier.clone().find(|other| other.has_arrived(stage.stage));
    let finished = earlier.find(|other| other.has_finished(stage.stage) && other.is_open(stage.stage));
    let none = Pairs::default();
    let goal = |content| stage.bundle.goals.get(&content).unwrap_or(&none);
    let compare = |before: &Pairs| {
        let after = goal(own.content);
        let candidates = before.differences(after) & stage.places();
        let changed = Clusters::from_iter(candidates.iter().filter(|place| before.get(*place) != after.get(*place)));
        let known = before.clusters() - before.without_content(&changed);
        match () {
            () if changed.is_empty() => Effect::Nothing,
            () if before.is_empty() || !changed.is_disjoint(&known) => Effect::Changes,
            () => Effect::Spreads,
        }
    };
    let bases = [previous, finished].map(|base| base.map_or(&none, |base| goal(base.content)));
    bases.into_iter().map(compare).max().unwrap_or(Effect::Nothing)
}

/// Whether the release changes the bundle. If it changes none, the stage's first bundle speaks for it.
pub(super) fn is_concerned(stage: BundleStage<'_>, release: Number) -> bool {
    let peer = |id: &BundleId| BundleStage::by_id(stage.delivery, *id).filter(|peer| peer.stage == stage.stage);
    let mut peers = stage.record.members.iter().filter_map(peer).peekable();
    let is_first = peers.peek().is_some_and(|first| first.id == stage.id);
    effect(stage, release) != Effect::Nothing || is_first && peers.all(|peer| effect(peer, release) == Effect::Nothing)
}
