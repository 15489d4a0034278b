//! Recognises a withdrawn release whose objects have moved between bundles.
//!
//! `web` has a Deployment and a ConfigMap, and the Deployment's new image is aborted. The next commit:
//!
//! | moves | and changes | result |
//! |---|---|---|
//! | the Deployment to `front` | nothing | `front` is withdrawn, and `web` waits to hand it over |
//! | the ConfigMap to `settings` | nothing | `web` stays withdrawn |
//! | either | either | a fix, because the cluster would run something else |
//!
//! A recovered hub may have lost the withdrawn content. It then assumes that a bundle that takes objects over repeats it.

use hub_desired::desired::Contents;

use super::bundle_plan::BundlePlan;
use super::decision::Reason;
use super::guard::{Facts, identities};
use crate::state::rollout::State;
use crate::state::{Bundle, Fleet, PairId, WithdrawnPair};

/// A withdrawn release in one cluster, whose bundle no longer has the same objects there.
pub(super) struct MovedRelease<'a> {
    bundle: &'a str,
    sample: &'a WithdrawnPair,
}

/// Usually there are none, and no bundle needs a closer look.
pub(super) fn with_moved_objects<'a>(fleet: &'a Fleet, facts: &dyn Facts) -> Vec<MovedRelease<'a>> {
    let objects = |pair: Option<&PairId>| Some(facts.object_set(&fleet.pair_of(pair.copied())?.variant)?.names());
    let mut found = Vec::new();
    for (name, bundle) in fleet.bundles() {
        let Some(withdrawal) = bundle.proofs.withdrawal() else { continue };
        let has_moved = |sample: &&WithdrawnPair| {
            let latest = bundle.goals.latest_goal().get(&sample.cluster);
            let is_same = latest == Some(&sample.pair)
                || objects(latest).is_some_and(|now| objects(Some(&sample.pair)) == Some(now));
            // A relabelled cluster gets what its new stage runs.
            (withdrawal.origin.is_some() || !is_same) && !bundle.goals.is_in_other_stage(sample.cluster)
        };
        found.extend(withdrawal.samples.iter().filter(has_moved).map(|sample| MovedRelease { bundle: name, sample }));
    }
    found
}

/// Whether any bundle's goal may repeat another's withdrawn release, which depends on what all others are assigned.
pub(crate) fn has_moved_objects(fleet: &Fleet, facts: &dyn Facts) -> bool {
    !with_moved_objects(fleet, facts).is_empty()
}

/// Holds a goal that repeats one of `releases`, and tells the state so.
pub(super) fn hold_repetition(
    fleet: &Fleet,
    facts: &dyn Facts,
    releases: &[MovedRelease<'_>],
    plan: &mut BundlePlan<'_>,
) {
    let is_open = plan
        .bundle
        .rollout
        .as_ref()
        .is_none_or(|rollout| !rollout.is_rollback && matches!(rollout.state, State::Running | State::Paused(_)));
    if !is_open || plan.members.off_goal.is_empty() || plan.bundle.goals.stale() {
        return;
    }
    let source = |name: &str| name.split('/').next().map(str::to_owned);
    let mut own = releases.iter().filter(|release| source(release.bundle) == source(plan.name));
    if let Some(release) = own.find(|release| repeats(fleet, facts, plan.name, plan.bundle, release) == Some(true)) {
        plan.holds.add(Reason::Withdrawn, plan.members.off_goal.clone());
        plan.withdrawn_in = Some(release.bundle.to_owned());
    }
}

/// `None` if a content is unknown.
fn repeats(fleet: &Fleet, facts: &dyn Facts, name: &str, bundle: &Bundle, release: &MovedRelease<'_>) -> Option<bool> {
    let WithdrawnPair { cluster, pair, earlier } = release.sample;
    // The cluster was given this goal as a fix. What the fix added is deployed now, and would look as if it had moved.
    if bundle
        .assigned()
        .get(cluster)
        .is_some_and(|assigned| assigned != pair && bundle.goal().get(cluster) == Some(assigned))
    {
        return Some(false);
    }
    let contents = |pair: Option<&PairId>| match fleet.pair_of(pair.copied()) {
        Some(pair) => facts.contents(&pair),
        None => Some(Contents::new()),
    };
    let goal = contents(bundle.goal().get(cluster))?;
    let Some(withdrawn) = contents(Some(pair)) else { return may_repeat_lost(fleet, facts, name, bundle, release) };
    let before = contents(earlier.as_ref())?;
    let mut changed = withdrawn.iter().filter(|(object, content)| before.get(object) != Some(content)).peekable();
    let has_change = match changed.peek() {
        Some(_) => changed.any(|(object, content)| goal.get(object) == Some(content)),
        // The release only deleted objects, or changed a setting of the bundle.
        None => name == release.bundle && !goal.is_empty(),
    };
    if !has_change {
        return Some(false);
    }
    let mut wanted = goal.clone();
    let mut deployed = Contents::new();
    let mut involved = goal;
    for (other_name, other) in fleet.bundles() {
        // Restoring an object that the failed release deleted is a fix, although the rollback has deployed it again.
        let has_failed_alone = other.past.transfers().is_empty() && other.proofs.has_own_failed_withdrawal();
        if other_name != release.bundle || !has_failed_alone {
            deployed.extend(contents(other.assigned().get(cluster)).unwrap_or_default());
        }
        let latest =
            contents(other.goals.latest_goal().get(cluster)).filter(|_| other_name != name).unwrap_or_default();
        if latest.keys().any(|object| withdrawn.contains_key(object) && !object.kind.is_shared()) {
            involved.extend(latest.clone());
        }
        for (object, content) in latest {
            wanted.entry(object).or_insert(content);
        }
    }
    let keeps_all = withdrawn.iter().all(|(object, content)| wanted.get(object) == Some(content));
    let adds_nothing = involved
        .iter()
        .all(|(object, content)| withdrawn.contains_key(object) || deployed.get(object) == Some(content));
    Some(keeps_all && adds_nothing)
}

/// Whether `bundle` would take objects over from a bundle whose withdrawn content is lost. This withdraws `bundle` only
/// once, so that the next commit to it can be a fix.
fn may_repeat_lost(
    fleet: &Fleet,
    facts: &dyn Facts,
    name: &str,
    bundle: &Bundle,
    release: &MovedRelease<'_>,
) -> Option<bool> {
    let (former, cluster) = (fleet.bundles().get(release.bundle)?, release.sample.cluster);
    let is_lost = fleet.lost().contains_key(&fleet.pair_of(Some(release.sample.pair))?);
    if !is_lost || !former.proofs.recalls_withdrawal() || name == release.bundle || bundle.proofs.withdrawal().is_some()
    {
        return None;
    }
    let held = identities(fleet, facts, &fleet.assigned(former, cluster)?)?;
    let wanted = identities(fleet, facts, &fleet.goal(bundle, cluster)?)?;
    Some(wanted.objects.keys().any(|object| held.objects.contains_key(object) && !object.kind.is_shared()))
}
