//! Keeps each record only from the level that introduced it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use roaring::RoaringBitmap;

use crate::state::command::{BundleMoves, Command};
use crate::state::delivery::assignments::{cut_off_reverts, moves, track_record};
use crate::state::delivery::legacy::proofs::has_ended_untried;
use crate::state::delivery::releases::promotion::{lapse, proof, relabel};
use crate::state::delivery::releases::{changes, revisions};
use crate::state::delivery::restores::evidence;
use crate::state::delivery::rollouts::{application, linked_rollback, observers, policies, withdrawal};
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Cluster, ClusterId, Column, Delivery, Membership, PairId, Stage};

pub(super) fn keeps_track_record(bundle: &Bundle) -> bool {
    bundle.rollout.as_ref().is_some_and(|rollout| rollout.turns.is_stored())
}

/// No older level has this record.
pub(in crate::state::delivery) fn record_relabels(_handler: &mut DeliveryHandler<'_>, _before: &Membership) {}

pub(super) fn record_revision(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    before: Option<&Bundle>,
    commit: &str,
) {
    if handler.header.supports(Feature::Revisions) {
        revisions::record_revision(handler, bundle, before, commit);
    }
}

pub(super) fn record_behind(handler: &mut DeliveryHandler<'_>, name: &str, before: Option<&Bundle>, commit: &str) {
    if handler.header.supports(Feature::Guarantees) {
        revisions::record_behind(handler, name, before, commit);
    }
}

pub(super) fn record_change(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    goals: [&Column<PairId>; 2],
    commit: &str,
    image_policies: &BTreeSet<String>,
) {
    if handler.header.supports(Feature::TrackRecords) {
        changes::record_change(handler, name, bundle, goals, commit, image_policies);
    }
}

pub(super) fn record_other_stages(handler: &mut DeliveryHandler<'_>, names: &[String]) -> Vec<String> {
    if handler.header.supports(Feature::Guarantees) { relabel::record_other_stages(handler, names) } else { Vec::new() }
}

pub(super) fn stage_with_later_failures(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &Bundle,
) -> Option<Arc<Stage>> {
    if handler.header.supports(Feature::LapsedProofs) {
        lapse::stage_with_failures(handler, name, bundle, broken_again(bundle))
    } else {
        None
    }
}

/// A spoke before apply rules 8 gives the verdict "no evidence" when a fix breaks like the release before it. Once no cluster
/// passes, those that proved the fix must be among these.
pub(in crate::state::delivery) fn broken_again(bundle: &Bundle) -> RoaringBitmap {
    if bundle.goals.stage.is_none() || bundle.is_soaking() {
        return RoaringBitmap::new();
    }
    let broken = &bundle.reports.verdicts().no_evidence.0 & &*bundle.reports.with_health(proto_model::Health::Degraded);
    if !broken.is_empty() && bundle.passing().is_empty() { broken } else { RoaringBitmap::new() }
}

pub(super) fn record_baselines(
    handler: &DeliveryHandler<'_>,
    name: &str,
    known: &Bundle,
    rollout: &mut Arc<Rollout>,
    clusters: &RoaringBitmap,
) {
    if rollout.turns.is_stored() {
        application::record_baselines(handler, name, known, rollout, clusters);
    }
}

pub(super) fn record_possible_owners(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    if handler.header.supports(Feature::ApprovedTransfers) {
        moves::record_possible_owners(handler, commands);
    }
}

pub(super) fn record_past_transfers(handler: &mut DeliveryHandler<'_>, all: &[&BundleMoves]) {
    if !handler.header.supports(Feature::TrackRecords) {
        return;
    }
    let transfers =
        all.iter().flat_map(|moves| moves.new_owners.iter().map(|(to, clusters)| (&moves.bundle, to, clusters)));
    for (from, to, clusters) in transfers {
        let Some((old, new)) =
            handler.delivery.bundles.get(from).cloned().zip(handler.delivery.bundles.get(to).cloned())
        else {
            continue;
        };
        let arriving = all.iter().find(|moves| moves.bundle == *to).map(|moves| &moves.clusters.0 & &clusters.0);
        let clusters = arriving.unwrap_or_default() - &old.goals.other_stages.0;
        if clusters.is_empty() {
            continue;
        }
        if handler.delivery.renamed_from(&new).any(|(name, _)| name == from) {
            let renamed = handler.delivery.bundles.get_mut(to).map(Arc::make_mut);
            renamed.into_iter().for_each(|renamed| track_record::inherit_track_record(renamed, &old, &clusters));
            continue;
        }
        for (name, other_name, other) in [(from, to, &new), (to, from, &old)] {
            let Some(bundle) = handler.delivery.bundles.get_mut(name).map(Arc::make_mut) else { continue };
            if old.is_rolling_back() || new.is_rolling_back() {
                bundle.past.undo_transfer(other_name, &clusters);
            } else {
                let had_bundle = bundle.assignments.pairs.key_set();
                linked_rollback::record_transfer(bundle, other_name, other, &clusters, &had_bundle);
            }
        }
    }
}

pub(super) fn follow_added_approvals(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    earlier: Option<&RolloutPolicySpec>,
) {
    if handler.header.supports(Feature::TrackRecords) {
        policies::follow_added_approvals(handler, bundle, earlier);
    }
}

pub(super) fn record_withdrawal(delivery: &Delivery, bundle: &mut Bundle, pairs: &[(ClusterId, PairId)]) {
    if keeps_track_record(bundle) {
        withdrawal::record_withdrawal(delivery, bundle, pairs);
    }
}

pub(super) fn record_wanted_withdrawal(delivery: &Delivery, bundle: &mut Bundle) {
    if keeps_track_record(bundle) {
        withdrawal::record_wanted_withdrawal(delivery, bundle);
    }
}

pub(super) fn record_failures(bundle: &mut Bundle, clusters: &RoaringBitmap) {
    if keeps_track_record(bundle) {
        track_record::record_failures(bundle, clusters);
    }
}

pub(super) fn identify_adopted(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if handler.header.supports(Feature::Guarantees) {
        evidence::identify_adopted(handler, bundle);
    }
}

pub(super) fn suspect_rollbacks(handler: &mut DeliveryHandler<'_>, cluster: &Cluster, forgotten_changes: u64) {
    if handler.header.supports(Feature::Guarantees) {
        evidence::suspect_rollbacks(handler, cluster, forgotten_changes);
    }
}

pub(super) fn forget_missing(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, cluster: ClusterId) {
    if handler.header.supports(Feature::Guarantees) {
        evidence::forget_missing(bundle, cluster);
    }
}

pub(super) fn suspect_round_trip(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    cluster: ClusterId,
    forgotten_changes: u64,
) {
    if keeps_track_record(bundle) {
        evidence::suspect_round_trip(handler, name, bundle, cluster, forgotten_changes);
    }
}

pub(super) fn has_only_observed(handler: &DeliveryHandler<'_>, bundle: &Bundle, cluster: ClusterId) -> bool {
    keeps_track_record(bundle) && observers::has_only_observed(handler, bundle, cluster)
}

pub(super) fn untried_clusters(bundle: &Bundle) -> RoaringBitmap {
    if keeps_track_record(bundle) && has_ended_untried(bundle) {
        proof::untried_clusters(bundle)
    } else {
        RoaringBitmap::new()
    }
}

pub(super) fn has_confirmed_backup(view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
    view.header.supports(Feature::TrackRecords) && view.has_confirmed_backup(bundle)
}

pub(super) fn grant_revert(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, cluster: ClusterId, generation: u64) {
    if handler.header.supports(Feature::CutOffReverts) {
        cut_off_reverts::grant_revert(handler, bundle, cluster, generation);
    }
}
