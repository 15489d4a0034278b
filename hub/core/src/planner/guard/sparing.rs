//! Lets a rollback pass the guard by leaving in place what it may not delete.
//!
//! Release 2 adds a claim and crashes. The rollback restores the Deployment at once, and its permit keeps the claim. Each
//! later permit keeps it too, until a release declares it again or an operator approves its deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Identity;
use proto_model::verdict::{APPLY_RULES, KEPT_OBJECTS_MAX};
use roaring::RoaringBitmap;

use super::{Facts, Removals, guarded, identities};
use crate::feature::Feature;
use crate::source::catalog::Guard;
use crate::state::{Bundle, Fleet};

/// Spares the protected objects or, if the others are still too many, all.
pub(crate) fn spare_in_rollback(fleet: &Fleet, bundle: &Bundle, hub: &Guard, all: &mut BTreeMap<u32, Arc<Removals>>) {
    if !bundle.is_rolling_back() || !fleet.supports(Feature::Verdicts) {
        return;
    }
    let original = all.clone();
    for spares_all in [false, true] {
        for cluster in guarded(bundle, hub, all, fleet.at_unix_millis) {
            let can_keep = bundle.goal.contains_key(&cluster)
                && fleet.by_number(cluster).is_some_and(|(_, known)| known.supported_rules() >= APPLY_RULES);
            let Some(removals) = original.get(&cluster).filter(|removals| can_keep && !removals.empties) else {
                continue;
            };
            let sparing =
                removals.sparing(|id| spares_all || removals.protects(id, hub) || removals.protects(id, &bundle.guard));
            let fits = sparing.spared.len() + bundle.permit(cluster).keep.len() <= KEPT_OBJECTS_MAX;
            all.insert(cluster, if fits { Arc::new(sparing) } else { Arc::clone(removals) });
        }
    }
}

/// The objects that earlier rollbacks have left in `clusters`, and that their goal does not take back.
pub(crate) fn still_kept(
    fleet: &Fleet,
    facts: &impl Facts,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
) -> BTreeMap<u32, BTreeSet<Identity>> {
    let are_gone = |cluster: u32| {
        bundle.is_passing(cluster)
            && bundle.verdicts.of(cluster).is_some()
            && !bundle.verdicts.with_kept_objects.contains(cluster)
    };
    let permits = bundle
        .permits
        .iter()
        .filter(|(cluster, permit)| !permit.keep.is_empty() && clusters.contains(**cluster) && !are_gone(**cluster));
    permits
        .map(|(cluster, permit)| {
            let mut kept = permit.keep.clone();
            let pairs = [fleet.assigned(bundle, *cluster), fleet.goal(bundle, *cluster)];
            for declared in pairs.iter().flatten().filter_map(|pair| identities(fleet, facts, pair)) {
                kept.retain(|object| !declared.objects.contains_key(object));
            }
            (*cluster, kept)
        })
        .collect()
}
