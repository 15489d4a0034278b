//! Decides which bundles stay in a cluster that Git no longer declares.
//!
//! Such a cluster has no goals, so a bundle that was renamed or merged into another looks deleted there. It keeps that
//! bundle, like any that Git still declares. Only a bundle that has really left Git is removed, after an approval.

use std::collections::BTreeMap;

use hub_desired::goal::Pair;

use super::{Facts, identities};
use crate::state::{Bundle, ClusterId, Fleet, is_same_source};

/// Whether a cluster that Git no longer declares keeps its assignment of a bundle, whatever the goal.
#[must_use]
pub fn keeps_assignment(fleet: &Fleet, facts: &dyn Facts, (name, bundle): (&str, &Bundle), cluster: ClusterId) -> bool {
    if !fleet.by_number(cluster).is_some_and(|(_, known)| known.is_undeclared()) {
        return false;
    }
    let mut declared =
        fleet.bundles().iter().filter(|(other, one)| one.declaration.declared() && is_same_source(name, other));
    bundle.declaration.declared()
        || fleet.assigned(bundle, cluster).is_some_and(|own| {
            declared.any(|(_, other)| {
                fleet.delivery().renamed_from(other).any(|(former, _)| former == name)
                    || declares_objects_of(fleet, facts, other, own)
            })
        })
}

/// Whether Git gives `other` an object of `own`, in any cluster.
fn declares_objects_of(fleet: &Fleet, facts: &dyn Facts, other: &Bundle, own: Pair) -> bool {
    let Some(objects) = identities(fleet, facts, &own) else { return false };
    let goals = other.goals.latest_goal().values().filter_map(|id| fleet.pair_of(Some(*id)));
    let by_variant = BTreeMap::from_iter(goals.filter(|goal| !goal.is_withheld()).map(|goal| (goal.variant, goal)));
    by_variant.into_values().any(|goal| {
        // Names can depend on the cluster's variables. A pair whose body is missing could declare any object.
        let theirs = facts.identities(&Pair { variables: own.variables, ..goal }).or_else(|| facts.identities(&goal));
        theirs.is_none_or(|theirs| {
            objects.objects.keys().any(|object| !object.kind.is_shared() && theirs.objects.contains_key(object))
        })
    })
}
