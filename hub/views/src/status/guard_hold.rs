//! Words the holds of the deletion guard: what would be deleted, the limit, and what has counted towards it.

use hub_core::planner::guard::{self, FleetDeletions, PossibleTransfer};
use hub_core::state::Fleet;
use hub_desired::goal::UnrenderedGap;
use hub_desired::removals::{Limit, Removals};
use proto_model::crd;
use proto_model::plural::counted;

use super::hold_kind::{Hold, HoldKind, OBJECTS_SHOWN, hold_with};
use super::message::{Message, advice};
use super::replica::StatusSource;
use super::rollout_holds::RolloutHolds;
use super::target::ClusterBundle;

const BUNDLES_SHOWN: usize = 3;

pub(super) fn of(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
) -> Option<Hold> {
    let (bundle, number) = (target.bundle, target.record.number);
    let since = bundle.deletions.held().get(&number)?.since_unix_millis;
    let removals = guard::removals_for(fleet, (target.name, bundle), number, replica).unwrap_or_default();
    let fields = removals.dropped_fields.iter().flat_map(|(id, paths)| paths.iter().map(move |path| (id, path)));
    let total = (removals.objects.len() + fields.clone().count()) as u64;
    let them = if total == 1 { "it" } else { "them" };
    let transfer = guard::find_possible_transfer(fleet, replica, (target.name, bundle), number, &removals);
    let mut limits: Vec<String> =
        guard::exceeded_limits(fleet, bundle, number, &removals).iter().map(Limit::to_string).collect();
    if target.record.is_undeclared() {
        limits.push("Git no longer declares the cluster".into());
    } else if bundle.assignments.discovered().contains(number) && !bundle.goal().contains_key(&number) {
        limits.push("the hub knows the bundle here only from the spoke".into());
    } else if limits.is_empty() && transfer.is_none() && removals.counted > 0 {
        limits.push(describe_fleet_limit(holds.fleet_deletions(replica)));
    }
    let approved = if guard::is_approved(bundle, number) { " (approved)" } else { "" };
    let limits = if limits.is_empty() { String::new() } else { format!(" ({})", limits.join("; ")) };
    let surviving = match removals.surviving() {
        0 => String::new(),
        surviving => format!("; {surviving} more would be kept or moved to another bundle"),
    };
    let loss = describe_loss(fleet, target, &removals);
    let cause = Message::new(format!("held by the deletion guard{approved}: {loss}{limits}{surviving}"));
    let review =
        advice(format!("review {them}, then run "), format!("drover rollout approve {} --deletions", target.name), "");
    // Objects that may still be wanted get no suggestion to delete them.
    let message = match transfer.map(|transfer| describe_possible_transfer(target, transfer, them)) {
        Some(transfer) => cause.detail(&(format!("{transfer}. Otherwise, ") + &review)),
        None => cause.advise(review),
    };
    let fields = fields.map(|(id, path)| format!("{path} of CRD {}", id.name));
    Some(Hold {
        objects: removals.objects.iter().map(ToString::to_string).chain(fields).take(OBJECTS_SHOWN).collect(),
        objects_total: total,
        ..hold_with(HoldKind::Guard, Some(since), message)
    })
}

fn describe_loss(fleet: &Fleet, target: &ClusterBundle<'_>, removals: &Removals) -> String {
    if removals.objects.is_empty() && !removals.dropped_fields.is_empty() {
        return format!("{} would lose fields", counted(removals.dropped_fields.len() as u64, "CRD"));
    }
    let all = if removals.objects.iter().any(|object| object.kind.group == proto_model::ansible::GROUP) {
        ", which runs the bundle's removal playbook"
    } else if fleet.delivery().is_stray(target.bundle, target.record.number) {
        ", which the spoke found although the bundle is not meant for this cluster, as after a restore"
    } else if removals.empties {
        ", which is everything the bundle has in this cluster"
    } else {
        ""
    };
    format!("{} would be deleted{all}", counted(removals.objects.len() as u64, "object"))
}

fn describe_fleet_limit(deletions: &FleetDeletions<'_>) -> String {
    let earlier = deletions.earlier.iter().map(|(_, count)| count).sum();
    let limit = Limit::FleetObjects { allowed: deletions.allowed, now: deletions.held, earlier };
    let bundles: Vec<_> = deletions.earlier.iter().map(|(name, count)| format!("{count} by {name}")).collect();
    if bundles.is_empty() { limit.to_string() } else { format!("{limit}: {}", crd::list(&bundles, BUNDLES_SHOWN)) }
}

/// Explains why the objects may still be wanted, and how to keep them.
fn describe_possible_transfer(target: &ClusterBundle<'_>, transfer: PossibleTransfer<'_>, them: &str) -> String {
    let name = target.name;
    match transfer {
        PossibleTransfer::Unrendered(UnrenderedGap { only: Some(other), .. }) => {
            format!(
                "bundle {other} is not rendered yet and may now declare {them}; `drover status` shows why it \
                     is not rendered"
            )
        }
        PossibleTransfer::Unrendered(_) => format!(
            "some bundles of this source are not rendered yet and may now declare {them}; `drover status` \
                 shows why they are not rendered"
        ),
        PossibleTransfer::Pending(other) => {
            format!("bundle {other} is not rendered for this cluster yet and may now declare {them}; wait until it is")
        }
        PossibleTransfer::Withheld(other) => format!(
            "bundle {other} lacks a value from this cluster and may now declare {them}; see `drover explain {} {other}`",
            target.cluster
        ),
        PossibleTransfer::Unpromoted(object, other) => {
            format!(
                "{object} moves to bundle {other} once the newest commit is promoted there, or deployed as a hotfix"
            )
        }
        PossibleTransfer::WantedAgain(object) => {
            format!(
                "a newer commit declares {object} again; run `drover rollout supersede {name}` to roll that \
                     commit out now"
            )
        }
        PossibleTransfer::TakenOver(object) => {
            let unpin =
                target.bundle.goals.pinned().as_ref().map(|_| format!(" and run `drover rollback {name} --unpin`"));
            format!(
                "{object} may have been taken over from another bundle. To keep it, revert the commit that \
                     added it, or commit a fix{}",
                unpin.unwrap_or_default()
            )
        }
        PossibleTransfer::WantedBy(object, other) => format!(
            "{object} moves to bundle {other} once that bundle follows Git again; run `drover explain {} \
                 {other}` to see why it does not",
            target.cluster
        ),
    }
}
