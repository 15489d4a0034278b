//! Words the holds that come from a release's content in one cluster: its values, its kind, and its other bundles.

use hub_delivery::facts::{Bundle, Status};
use hub_desired::goal::{Goal, Pair, withheld};
use hub_desired::source::backend_label::BACKEND_LABEL;
use hub_desired::source::catalog::spec::DependsOn;
use proto_model::Variables;
use proto_model::ansible::Backend;

use super::bundle_stage::BundleStage;
use super::context::Context;
use super::hold_kind::{Hold, HoldKind, hold};
use super::message::{Message, advice};
use super::target::ClusterBundle;

/// Set while Git's head has no content for the cluster.
pub(super) fn of_withheld(context: &Context<'_>, wanted: Pair) -> Option<Hold> {
    let (kind, cause) = match Goal::from(wanted) {
        Goal::Pending { .. } => {
            (HoldKind::Rendering, "the hub has not rendered this cluster's generated values yet".to_owned())
        }
        Goal::Unchecked { .. } => {
            (HoldKind::Rendering, "the hub has not checked this cluster's late values yet".into())
        }
        Goal::Withheld { reason } => {
            let table = context.replica.body(&reason).and_then(|body| Variables::decode(&body).ok());
            let reason = table.as_ref().and_then(withheld::reason).unwrap_or("a value of the cluster is unusable");
            (HoldKind::ClusterValue, reason.into())
        }
        Goal::Run(_) | Goal::Remove => return None,
    };
    Some(hold(kind, None, format!("{cause}. The cluster keeps what it runs")))
}

/// Set if the spoke is of the wrong kind, or too old. An offline spoke may be upgraded by the time it connects.
pub(super) fn of_spoke(context: &Context<'_>, target: &ClusterBundle<'_>, wanted: Pair) -> Option<Hold> {
    let loaded = context.library().variant(&wanted.variant)?;
    if target.record.reported_backend().is_some_and(|own| own != loaded.meta.backend()) {
        return Some(hold(HoldKind::WrongBackend, None, wrong_backend(loaded.meta.backend())));
    }
    let (required, supported) = (loaded.meta.apply_rules, target.record.supported_rules());
    let is_too_old = required > supported && target.connection.is_some_and(|one| one.connected);
    is_too_old.then(|| {
        let cause =
            format!("the new release needs apply rules version {required}: the spoke supports version {supported}");
        let message = Message::new(cause).detail("upgrade drover-spoke in this cluster. Other bundles are not held");
        hold(HoldKind::SpokeTooOld, None, message)
    })
}

fn wrong_backend(needed: Backend) -> Message {
    match needed {
        Backend::Kubernetes => Message::new("this is a Kubernetes bundle, but the spoke runs Ansible").detail(&format!(
            "label host spokes `{BACKEND_LABEL}: ansible` and add `{{key: {BACKEND_LABEL}, operator: NotIn, values: \
             [ansible]}}` to the matchExpressions of the bundle's targets. Rollouts leave this spoke out"
        )),
        Backend::Ansible => Message::new("this is an Ansible bundle, but the spoke manages Kubernetes").detail(&format!(
            "label host spokes `{BACKEND_LABEL}: ansible` and select that label in the bundle's targets, or start this \
             spoke with --ansible. Rollouts leave this spoke out"
        )),
    }
}

/// The bundles of an application update together, so what holds one holds them all.
pub(super) fn of_sibling(
    stage: BundleStage<'_>,
    target: &ClusterBundle<'_>,
    is_held: impl Fn(&Bundle) -> bool,
) -> Option<Hold> {
    let mut others = stage.delivery.members(stage.app.id).filter(|(id, _)| *id != stage.id);
    let (_, other) = others.find(|(_, other)| other.spec.stage() == stage.stage && is_held(other))?;
    let cause = format!("waiting for bundle {}, which is in the same application", other.spec.name);
    Some(waits_for(HoldKind::Dependency, target, &other.spec.name, cause))
}

/// The message names no other cluster, because the caller may be allowed to see only this one.
pub(super) fn of_dependency(stage: BundleStage<'_>, target: &ClusterBundle<'_>) -> Option<Hold> {
    let number = target.record.number;
    let members = stage.delivery.members(stage.app.id).filter(|(_, member)| member.spec.stage() == stage.stage);
    let declared = members.flat_map(|(_, member)| &member.spec.depends_on);
    let others = declared.filter_map(|dependency| Some((dependency, stage.delivery.named(&dependency.bundle)?)));
    let is_outside = |(dependency, other): &(&DependsOn, &Bundle)| {
        other.spec.home.is_some_and(|home| home.app != stage.app.id) || dependency.same_label.is_some()
    };
    let applies = |(dependency, _): &(&DependsOn, &Bundle)| {
        dependency.selector.as_ref().is_none_or(|selector| target.record.matches_filter(selector))
    };
    let likelihood = |(dependency, other): &(&DependsOn, &Bundle)| match dependency.same_label {
        Some(_) => 1,
        None if is_outdated(other, number) || !is_working(other, number) => 0,
        None => 2,
    };
    let (dependency, other) = others.filter(is_outside).filter(applies).min_by_key(likelihood)?;
    let name = &other.spec.name;
    if let Some(label) = &dependency.same_label {
        let site = format!("{label}={}", target.record.label(label)?);
        let message =
            Message::new(format!("waiting for bundle {name} to be current and healthy on the spokes with {site}"))
                .advise_command("see ", format!("drover status -l {site}"));
        return Some(Hold { bundle: Some(name.clone()), ..hold(HoldKind::Dependency, None, message) });
    }
    Some(waits_for_update(target, other))
}

/// For a cluster that the rules have moved, and whose entry waits for another bundle there.
pub(super) fn of_order(context: &Context<'_>, target: &ClusterBundle<'_>) -> Option<Hold> {
    let (delivery, number) = (context.delivery(), target.record.number);
    let others = || delivery.bundles.values().filter(|other| other.spec.name != target.name);
    if target.bundle.wanted.get(number).is_some() {
        let dependencies = target.bundle.spec.depends_on.iter().filter_map(|own| delivery.named(&own.bundle));
        let mut siblings = dependencies.filter(|other| other.spec.home == target.bundle.spec.home);
        let first = siblings.find(|other| {
            other.unassigned.get(&()).contains(number) || other.with_status(Status::Fresh).contains(number)
        });
        return first.map(|other| waits_for_update(target, other));
    }
    let library = context.library();
    let own = library.identities(target.bundle.released(number)?)?;
    let takes_over = |other: &Bundle| {
        let wanted = other.wanted.get(number).and_then(|pair| library.identities(pair));
        is_outdated(other, number)
            && wanted.is_some_and(|all| own.objects.keys().any(|one| all.objects.contains_key(one)))
    };
    if let Some(owner) = others().find(|other| takes_over(other)) {
        let name = &owner.spec.name;
        let cause =
            format!("objects move to bundle {name}, which must be updated first to avoid deleting and recreating them");
        return Some(waits_for(HoldKind::Owner, target, name, cause));
    }
    let id = delivery.names.get(target.name)?;
    let dependent = others().find(|other| {
        let loaded = other.running(number).and_then(|(_, entries)| library.variant(&entries.pair(number)?.variant));
        loaded
            .is_some_and(|loaded| loaded.meta.depends_on.iter().any(|own| delivery.names.get(&own.bundle) == Some(id)))
    });
    let dependent = dependent.map(|other| &**other).or_else(|| delivery.departing_dependent(*id, number))?;
    let name = &dependent.spec.name;
    let cause =
        format!("waiting for bundle {name}, which depends on this one, to be removed first or to drop its dependsOn");
    Some(waits_for(HoldKind::Dependency, target, name, cause))
}

fn waits_for_update(target: &ClusterBundle<'_>, other: &Bundle) -> Hold {
    let state = if is_outdated(other, target.record.number) { "updated" } else { "ready" };
    let cause = format!("waiting for bundle {} to be {state} first (dependsOn)", other.spec.name);
    waits_for(HoldKind::Dependency, target, &other.spec.name, cause)
}

fn waits_for(kind: HoldKind, target: &ClusterBundle<'_>, other: &str, cause: String) -> Hold {
    let next_step = advice("run ", format!("drover explain {} {other}", target.cluster), " to see what holds it");
    Hold { bundle: Some(other.to_owned()), ..hold(kind, None, Message::new(cause).advise(next_step)) }
}

fn is_outdated(bundle: &Bundle, cluster: u32) -> bool {
    bundle.released(cluster) != bundle.wanted.get(cluster)
}

fn is_working(bundle: &Bundle, cluster: u32) -> bool {
    let passing = Status::Verdict(proto_model::verdict::Verdict::Passing);
    bundle.running(cluster).is_some_and(|(_, entries)| entries.has(cluster, passing))
}
