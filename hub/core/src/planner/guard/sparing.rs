//! Lets a rollback pass the guard by leaving in place what it may not delete.
//!
//! Release 2 adds a claim and crashes. The rollback restores the Deployment at once, and its permit keeps the claim. Each
//! later permit keeps it too, until a release declares it again or an operator approves its deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::removals::Removals;
use hub_desired::source::catalog::Guard;
use proto_model::verdict::{APPLY_RULES, KEPT_OBJECTS_MAX};
use proto_model::{Identity, Permit};
use roaring::RoaringBitmap;

use super::{
    Facts, PossibleTransfer, find_possible_transfer, fleet_allowance, fleet_recently_deleted, guarded, identities,
    is_approved,
};
use crate::state::{Bundle, ClusterId, Fleet};

/// Spares the protected objects or, if the guard would hold the others too, all.
pub(crate) fn spare_in_rollback(
    fleet: &Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    hub: &Guard,
    all: &mut BTreeMap<u32, Arc<Removals>>,
) {
    if !bundle.is_rolling_back() {
        return;
    }
    let original = all.clone();
    for spares_all in [false, true] {
        let mut held = guarded(bundle, hub, all, fleet.guard_window());
        if spares_all {
            held.extend(otherwise_held(fleet, facts, (name, bundle), hub, all));
        }
        for cluster in held {
            let can_keep = bundle.goal().contains_key(&cluster)
                && fleet.by_number(cluster).is_some_and(|(_, known)| known.supported_rules() >= APPLY_RULES);
            let Some(removals) = original.get(&cluster).filter(|removals| can_keep && !removals.empties) else {
                continue;
            };
            let sparing = removals.sparing(|id| {
                spares_all || removals.protects(id, hub) || removals.protects(id, bundle.deletions.guard())
            });
            let fits = sparing.spared.len() + bundle.assignments.permit(cluster).keep.len() <= KEPT_OBJECTS_MAX;
            all.insert(cluster, if fits { Arc::new(sparing) } else { Arc::clone(removals) });
        }
    }
}

/// The clusters that the fleet's daily limit would hold, or that may have the objects from another bundle.
fn otherwise_held(
    fleet: &Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    hub: &Guard,
    all: &BTreeMap<u32, Arc<Removals>>,
) -> Vec<u32> {
    let deleting =
        all.iter().filter(|(cluster, removals)| removals.may_delete_wanted() && !is_approved(bundle, **cluster));
    let counted: u64 = deleting.clone().map(|(_, removals)| removals.counted).sum();
    let is_over_limit = counted > 0 && fleet_recently_deleted(fleet) + counted > fleet_allowance(fleet, hub, facts);
    let held = deleting.filter(|(cluster, removals)| {
        match find_possible_transfer(fleet, facts, (name, bundle), **cluster, removals) {
            // Until a transfer is complete, its objects are not this bundle's to keep.
            Some(PossibleTransfer::TakenOver(_)) => {
                fleet.bundles().values().all(|other| !other.assignments.transferring().contains(**cluster))
            }
            Some(_) => false,
            None => is_over_limit && removals.counted > 0,
        }
    });
    held.map(|(cluster, _)| *cluster).collect()
}

/// The objects that earlier rollbacks have left in `clusters`, and that their goal does not take back.
pub(crate) fn still_kept(
    fleet: &Fleet,
    facts: &dyn Facts,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
) -> BTreeMap<u32, BTreeSet<Identity>> {
    let are_gone = |cluster: ClusterId| {
        bundle.is_passing(cluster)
            && bundle.reports.verdicts().of(cluster).is_some()
            && !bundle.reports.verdicts().with_kept_objects.contains(cluster)
    };
    let permits =
        bundle.assignments.permits().iter().filter(|(cluster, permit)| {
            !permit.keep.is_empty() && clusters.contains(**cluster) && !are_gone(**cluster)
        });
    permits
        .map(|(cluster, permit)| {
            let mut kept = permit.clone();
            let pairs = [fleet.assigned(bundle, *cluster), fleet.goal(bundle, *cluster)];
            for declared in pairs.iter().flatten().filter_map(|pair| identities(fleet, facts, pair)) {
                let objects = Permit::kept_objects(&permit.keep);
                objects.filter(|object| declared.objects.contains_key(object)).for_each(|one| kept.stop_keeping(one));
            }
            (*cluster, kept.keep)
        })
        .collect()
}
