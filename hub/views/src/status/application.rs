//! Words what other bundles mean for a release: the planner's findings, and the parts of a shared commit.
//!
//! **Invariant:** a hold names another bundle and never quotes its report, because that bundle may be another team's.

use std::collections::BTreeSet;

use hub_core::planner;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Effect, Finding, Fleet, is_same_source};

use super::hold_kind::{Hold, HoldKind, hold};
use super::message::{Message, advice};
use super::words::with_more;

const EXCUSED: &str = "errors do not count against this release";

/// The hold of an updated cluster whose deadline has stopped for another bundle.
pub(super) fn finding_hold(name: &str, bundle: &Bundle, cluster: &str, number: u32) -> Option<Hold> {
    let Finding { effect, bundle: other, .. } = bundle.finding(number).filter(|_| bundle.has_goal(number))?;
    let see = |bundle: &str| advice("see ", format!("drover explain {cluster} {bundle}"), "");
    let (kind, message) = match effect {
        // The failure has its own line, with the cause.
        Effect::Breaks => return None,
        Effect::Disturbs => {
            bundle.harmed_dependent(number)?;
            (
                HoldKind::Neighbour,
                Message::new(format!("bundle {other} depends on this one and is not ready")).advise(see(other)),
            )
        }
        Effect::DependencyDown => (
            HoldKind::Dependency,
            Message::new(format!("dependency {other} is not ready, so {EXCUSED}")).advise(see(other)),
        ),
        Effect::BrokenBy(cause) => (
            HoldKind::Neighbour,
            Message::new(format!("a recent change of bundle {cause} may be the cause, so {EXCUSED}"))
                .advise(see(cause)),
        ),
        Effect::TwoCommits { bundle: rival, commit } => (
            HoldKind::Neighbour,
            Message::new(format!(
                "bundle {other} is failing after two commits, {:.8} in {name} and {commit:.8} in {rival}, so \
                 neither is rolled back",
                bundle.assignments.commits().get(number).map_or("", String::as_str),
            ))
            .advise(see(other))
            .continued(", then push a fix or run `drover rollback` for the bundle at fault"),
        ),
        Effect::NeighbourBroken => (
            HoldKind::Neighbour,
            Message::new(format!("bundle {other} worked before this release and is failing"))
                .advise(see(other))
                .continued(&format!(". If this release is the cause, push a fix or run `drover rollback {name}`")),
        ),
        Effect::NeighbourUnready => (
            HoldKind::Neighbour,
            Message::new(format!("the soak pauses until bundle {other} is ready")).advise(see(other)),
        ),
    };
    Some(Hold { bundle: Some(other.clone()), ..hold(kind, None, message) })
}

/// Continues "wave NAME" with the first cluster that has such a hold.
pub(super) fn describe_wait(
    fleet: &Fleet,
    name: &str,
    bundle: &Bundle,
    is_selected: fn(&Effect) -> bool,
) -> Option<Message> {
    let rollout =
        bundle.rollout.as_ref().filter(|rollout| rollout.state == State::Running && !rollout.skips_gates())?;
    bundle.findings().iter().filter(|finding| is_selected(&finding.effect)).find_map(|finding| {
        let clusters = (&finding.clusters.0 & &rollout.moved.0) - &rollout.skipped.0 - &rollout.failed.0;
        let (cluster, known) = fleet.by_number(clusters.min()?)?;
        let subject = with_more(format!("is waiting for {cluster}"), clusters.len() - 1);
        let cause = finding_hold(name, bundle, cluster, known.number)?.message.after(&format!("{subject}: "));
        Some(match finding.effect.is_unresolved() {
            true => cause
                .advise_command("to go on without it, run ", format!("drover rollout skip {name} --cluster {cluster}")),
            false => cause,
        })
    })
}

/// Whether the release may have broken another bundle in too many clusters to go on.
pub(crate) fn is_suspected(fleet: &Fleet, bundle: &Bundle) -> bool {
    let rollout = bundle.rollout.as_ref().filter(|_| !bundle.with_effect(Effect::is_unresolved).is_empty());
    rollout.is_some_and(|rollout| {
        planner::rollout::is_suspected(rollout, &planner::wave_groups(fleet, bundle, &rollout.policy))
    })
}

/// Continues "wave NAME" with the first such cluster.
pub(crate) fn describe_suspicion(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    describe_wait(fleet, name, bundle, Effect::is_unresolved)
}

/// Hides the bundles of other sources in such a text, for a team's receiver.
pub(crate) fn without_other_sources(name: &str, bundle: &Bundle, text: String) -> String {
    let named = bundle.findings().iter().flat_map(|finding| match &finding.effect {
        Effect::TwoCommits { bundle: rival, .. } => vec![&finding.bundle, rival],
        _ => vec![&finding.bundle],
    });
    let foreign: BTreeSet<&String> = named.filter(|other| !is_same_source(name, other)).collect();
    // One name can begin with another, and then sorts after it.
    foreign.into_iter().rev().fold(text, |text, other| text.replace(other, "<hidden>"))
}

/// Why a bundle follows another's rollback.
pub(super) fn link_cause(bundle: &Bundle) -> String {
    match bundle.turns().and_then(|turns| turns.shared_commit.as_ref()) {
        Some(commit) => format!("commit {commit:.8} changed both"),
        None => "objects moved between them".into(),
    }
}

/// After a rollback, names the linked bundles that keep their part of an undone commit, or that it may have broken.
pub(super) fn rollback_warnings(fleet: &Fleet, name: &str, bundle: &Bundle) -> Vec<String> {
    if !bundle.has_stopped() || bundle.rollout.as_ref().is_none_or(|own| !own.is_rollback && !own.state.is_refused()) {
        return Vec::new();
    }
    let dependents = fleet.delivery().links().dependents(name);
    let broken = dependents.iter().filter_map(|(other_name, other)| {
        let restored = bundle.rollout.as_ref()?.broken_since_update(other_name, other) - bundle.with_effect(|_| true);
        let cluster = fleet.names().get(&restored.min()?)?;
        Some(format!(
            "warning: its dependent {other_name} worked before the rollback, and is failing in {}; see `drover explain {cluster} \
             {other_name}`",
            with_more(cluster.clone(), restored.len() - 1)
        ))
    });
    let dependencies = fleet.delivery().dependencies(bundle);
    let linked = dependencies.iter().chain(&dependents).filter(|(other, _)| is_same_source(name, other));
    let split = linked.filter_map(|(other_name, other)| {
        let (commit, cluster) = fleet.split_commit(other, bundle)?;
        Some(format!(
            "warning: {other_name} keeps its part of commit {commit:.8}, such as in {}; if it does not work with the earlier \
             release of {name}, revert that commit in Git or roll it back too",
            fleet.names().get(&cluster)?
        ))
    });
    broken.chain(split).take(proto_model::verdict::NOTES_MAX).collect()
}

/// Names a dependent whose part of the commit would stay behind when a bundle is approved.
pub(super) fn unapproved_part_warning(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<String> {
    let commit = &bundle.current_revision()?.commit;
    let (other, _) = fleet.delivery().links().dependents(name).into_iter().find(|(other, dependent)| {
        let is_waiting =
            dependent.rollout.as_ref().is_some_and(|own| own.state == State::Running && own.is_awaiting_approval());
        is_waiting && is_same_source(name, other) && dependent.past.changes().last_commit() == Some(commit)
    })?;
    Some(format!(
        "warning: its dependent {other} has a part of the same commit, which is not approved yet; run `drover rollout approve {other}`"
    ))
}
