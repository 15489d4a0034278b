//! Detects deletions that may really be transfers between two bundles.
//!
//! If the new owner is known, the previous owner just waits for it. In the cases here it is unknown, or the wait would
//! never end, so the guard holds even a single deletion until the question is resolved or an operator approves.
//!
//! A defect in one bundle can therefore hold deletions in others of its source. Never deleting on partial input matters
//! more than isolating defects.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::{Pair, UnrenderedGap};
use hub_desired::removals::{Identities, Removals};
use proto_model::Identity;
use roaring::RoaringBitmap;

use super::{Facts, identities, is_approved};
use crate::state::{Bundle, ClusterId, Fleet};

/// The reason why an object that would be deleted may still be wanted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PossibleTransfer<'a> {
    /// Part of the source's head is not rendered and may declare the object.
    Unrendered(&'a UnrenderedGap),
    /// The goal of this other bundle is withheld in the cluster, and may declare the object.
    Withheld(&'a str),
    /// The same for a pending goal. It needs no operator, so the planner waits instead of recording a guard hold.
    Pending(&'a str),
    /// The bundle's own queued goal declares the object, for example because a transfer was reverted.
    WantedAgain(&'a Identity),
    /// The bundle is rolling back to before it took the object over, and Git still declares the object.
    TakenOver(&'a Identity),
    /// The bundle is rolling back, and the queued goal of this other bundle declares the object.
    WantedBy(&'a Identity, &'a str),
    /// This other bundle declares the object in a commit that awaits promotion.
    Unpromoted(&'a Identity, &'a str),
}

/// Clusters whose move may delete a transferred object and has not been approved.
pub(crate) fn possible_transfers(
    fleet: &Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    all_removals: &BTreeMap<u32, Arc<Removals>>,
) -> RoaringBitmap {
    let unapproved = all_removals.iter().filter(|(cluster, _)| !is_approved(bundle, **cluster));
    let found = unapproved.filter(|(cluster, removals)| {
        find_possible_transfer(fleet, facts, (name, bundle), **cluster, removals).is_some()
    });
    found.map(|(cluster, _)| *cluster).collect()
}

/// The other bundle whose generated values must be rendered before the cluster can move.
pub fn awaited_rendering<'a>(
    fleet: &'a Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    cluster: ClusterId,
    removals: &'a Removals,
) -> Option<&'a str> {
    match find_possible_transfer(fleet, facts, (name, bundle), cluster, removals)? {
        PossibleTransfer::Pending(other) if !is_approved(bundle, cluster) => Some(other),
        _ => None,
    }
}

pub fn find_possible_transfer<'a>(
    fleet: &'a Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    cluster: ClusterId,
    removals: &'a Removals,
) -> Option<PossibleTransfer<'a>> {
    if !removals.may_delete_wanted() {
        return None;
    }
    // A pair whose body is missing could declare any object.
    let named_by = |pair: Option<Pair>| {
        let all = pair.map_or_else(|| Some(Arc::default()), |pair| identities(fleet, facts, &pair));
        move |one: &&Identity| all.as_ref().is_none_or(|all| all.objects.contains_key(one))
    };
    let queued_pair = |of: &Bundle| fleet.pair_of(of.goals.queued().as_ref()?.goal.get(&cluster).copied());
    let (wanted, dropped): (Vec<&Identity>, Vec<_>) = removals.objects.iter().partition(named_by(queued_pair(bundle)));
    if let Some(gap) = gap_of(fleet, name).filter(|gap| gap.clusters.contains(cluster) && !dropped.is_empty()) {
        return Some(PossibleTransfer::Unrendered(gap));
    }
    if !dropped.is_empty()
        && let Some(transfer) = withheld_sibling(fleet, facts, name, cluster, &dropped)
    {
        return Some(transfer);
    }
    for (other, stage) in fleet.bundles().iter().filter(|(other, one)| one.goals.stage().is_some() && *other != name) {
        let latest = stage.goals.latest_goal().get(&cluster);
        if latest != stage.goals.wanted().0.get(&cluster)
            && let Some(object) = removals.objects.iter().find(named_by(fleet.pair_of(latest.copied())))
        {
            return Some(PossibleTransfer::Unpromoted(object, other));
        }
    }
    if !bundle.is_rolling_back() {
        return wanted.into_iter().next().map(PossibleTransfer::WantedAgain);
    }
    let variables = fleet.assigned(bundle, cluster)?.variables;
    let taken = |variant| wanted.iter().copied().find(named_by(Some(Pair { variant, variables })));
    bundle.past.took_over_with(cluster).find_map(taken).map(PossibleTransfer::TakenOver).or_else(|| {
        let mut others = fleet.bundles().iter().filter(|(other, one)| one.goals.queued().is_some() && *other != name);
        others.find_map(|(other, one)| {
            Some(PossibleTransfer::WantedBy(removals.objects.iter().find(named_by(queued_pair(one)))?, other))
        })
    })
}

/// Only the bundle's own source counts: a commit never spans two sources, and one team's defect must not hold another
/// team's bundles.
pub(super) fn gap_of<'a>(fleet: &'a Fleet, bundle: &str) -> Option<&'a UnrenderedGap> {
    fleet.sources().get(bundle.split('/').next()?)?.head.as_ref()?.gap.as_ref()
}

/// A cluster that has not joined has supplied nothing yet, and has no objects to lose.
fn withheld_sibling<'a>(
    fleet: &'a Fleet,
    facts: &dyn Facts,
    name: &str,
    cluster: ClusterId,
    dropped: &[&Identity],
) -> Option<PossibleTransfer<'a>> {
    fleet.by_number(cluster)?.1.key.as_ref()?;
    let is_sibling = |other: &str| other != name && other.split('/').next() == name.split('/').next();
    fleet.bundles().iter().filter(|(other, _)| is_sibling(other)).find_map(|(other, bundle)| {
        let goal = fleet.pair_of(bundle.goals.latest_goal().get(&cluster).copied()).filter(Pair::is_withheld)?;
        if !goal.is_pending() {
            return Some(PossibleTransfer::Withheld(other.as_str()));
        }
        let promised = promised_objects(facts, goal);
        let may_declare = promised.is_none_or(|all| dropped.iter().any(|one| all.objects.contains_key(*one)));
        may_declare.then_some(PossibleTransfer::Pending(other.as_str()))
    })
}

/// A pending goal will have the objects of its template, because names are never generated. `None` if a body is missing
/// or a name depends on the cluster's variables.
fn promised_objects(facts: &dyn Facts, pending: Pair) -> Option<Arc<Identities>> {
    let variant = facts.pending_template(&pending.variables)?;
    facts.object_set(&variant)?;
    facts.identities(&Pair { variant, ..pending })
}
