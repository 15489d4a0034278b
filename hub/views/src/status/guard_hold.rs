//! Words the holds of the deletion guard: what would be deleted, and the limit that it exceeds.

use hub_delivery::facts::Status;
use hub_delivery::{Doubt, HeldDeletion};
use hub_desired::removals::Limit;
use proto_model::crd;
use proto_model::plural::counted;

use super::context::Context;
use super::hold_kind::{Hold, HoldKind, OBJECTS_SHOWN, hold};
use super::message::{Message, advice};
use super::target::ClusterBundle;

const BUNDLES_SHOWN: usize = 3;

/// What a rollback has left holds nothing, so it is not among these.
pub(super) fn of(context: &Context<'_>, target: &ClusterBundle<'_>) -> Option<Hold> {
    let all = context.held_deletions(target.name);
    let held =
        in_cluster(&all, target.record.number).filter(|held| held.content.is_some() || target.has(Status::Stray))?;
    let fields = held.limits.iter().flat_map(|limit| match limit {
        Limit::Fields { crd, paths } => paths.iter().map(|path| format!("{path} of CRD {crd}")).collect(),
        _ => Vec::new(),
    });
    let lost = Vec::from_iter(held.objects.iter().map(ToString::to_string).chain(fields));
    let them = if lost.len() == 1 { "it" } else { "them" };
    let limits = Vec::from_iter(held.limits.iter().map(|limit| describe_limit(context, limit)));
    let limits = if limits.is_empty() { String::new() } else { format!(" ({})", limits.join("; ")) };
    let cause = Message::new(format!("held by the deletion guard: {}{limits}", describe_loss(target, held)));
    let approve = format!("drover rollout approve {} --deletions", target.name);
    let review = advice(format!("review {them}, then run "), approve, "");
    // Objects that may still be wanted get no suggestion to delete them.
    let message = match &held.doubt {
        Some(doubt) => cause.detail(&format!("{}. Otherwise, {review}", describe_doubt(context, target, doubt, them))),
        None => cause.advise(review),
    };
    Some(Hold {
        objects_total: lost.len() as u64,
        objects: lost.into_iter().take(OBJECTS_SHOWN).collect(),
        ..hold(HoldKind::Guard, since(context, target.name), message)
    })
}

pub(super) fn in_cluster(all: &[HeldDeletion], cluster: u32) -> Option<&HeldDeletion> {
    all.get(all.partition_point(|held| held.cluster < cluster)).filter(|held| held.cluster == cluster)
}

/// The guard stores no time, so this is when the stage's last rollout began.
pub(super) fn since(context: &Context<'_>, bundle: &str) -> Option<u64> {
    let stage = context.stage(bundle)?;
    Some(stage.record.rollouts_of(stage.stage).next_back()?.started_unix_millis).filter(|at| *at > 0)
}

/// The fleet's limit also names the bundles that have used it up.
fn describe_limit(context: &Context<'_>, limit: &Limit) -> String {
    if !matches!(limit, Limit::FleetObjects { earlier: 1.., .. }) {
        return limit.to_string();
    }
    let deleted = context.fleet.bundles().filter_map(|(name, bundle)| {
        let recent = bundle.deleted.iter().filter(|((hour, _), _)| *hour > context.now.guard_window.after);
        let count: u64 = recent.map(|((_, count), clusters)| count * clusters.len()).sum();
        (count > 0).then(|| format!("{count} by {name}"))
    });
    format!("{limit}: {}", crd::list(&Vec::from_iter(deleted), BUNDLES_SHOWN))
}

fn describe_loss(target: &ClusterBundle<'_>, held: &HeldDeletion) -> String {
    let crds = held.limits.iter().filter(|limit| matches!(limit, Limit::Fields { .. })).count();
    if held.objects.is_empty() && crds > 0 {
        return format!("{} would lose fields", counted(crds as u64, "CRD"));
    }
    let all = if held.objects.iter().any(|object| object.kind.group == proto_model::ansible::GROUP) {
        ", which runs the bundle's removal playbook"
    } else if target.has(Status::Stray) {
        ", which the spoke found although the bundle is not meant for this cluster, as after a restore"
    } else if target.bundle.wanted.get(held.cluster).is_none() || target.record.leaving.is_some() {
        ", which is everything the bundle has in this cluster"
    } else {
        ""
    };
    format!("{} would be deleted{all}", counted(held.objects.len() as u64, "object"))
}

/// Explains why the objects may still be wanted.
fn describe_doubt(context: &Context<'_>, target: &ClusterBundle<'_>, doubt: &Doubt, them: &str) -> String {
    let source = context.delivery().sources.get(target.bundle.spec.source());
    match (doubt, source.and_then(|source| source.gap.as_ref()?.only.as_ref())) {
        (Doubt::Unrendered, Some(other)) => format!(
            "bundle {other} is not rendered yet and may now declare {them}; `drover status` shows why it is not rendered"
        ),
        (Doubt::Unrendered, None) => format!(
            "some bundles of this source are not rendered yet and may now declare {them}; `drover status` shows why they \
             are not rendered"
        ),
        (Doubt::Withheld(other), _) => format!(
            "bundle {other} has no content for this cluster yet and may now declare {them}; see `drover explain {} {other}`",
            target.cluster
        ),
    }
}
