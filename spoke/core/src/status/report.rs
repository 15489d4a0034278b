//! Aggregates the states of a bundle's objects into its sync status, health, drift flag and problems.

use proto_model::protocol_text::WAITS_FOR_BUNDLE;
use proto_model::report::abridge_message;
use proto_model::variant::{Dependency, Until};
use proto_model::{Health, Identity, ObjectProblem, ProblemParts, ProblemReason, Sync, limits};

pub(crate) use crate::object::problem::describe;

/// The state of one desired object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectSummary<'a> {
    pub identity: &'a Identity,
    /// Whether the current assignment has been applied to it.
    pub is_applied: bool,
    /// Ignored unless `is_applied`.
    pub health: Health,
    /// The reason that it is not Healthy; empty if it is.
    pub message: &'a str,
    /// The code for `failure` if there is one, and otherwise for `message`.
    pub reason: Option<ProblemReason>,
    /// The facts behind `message`.
    pub parts: Option<&'a ProblemParts>,
    /// The bundle that owns the object, if that is the `failure`.
    pub other_bundle: Option<&'a str>,
    pub is_crashing_update: bool,
    /// Whether it was changed or deleted and has not been corrected.
    pub is_drifted: bool,
    /// The last failure's message, and whether it is permanent.
    pub failure: Option<(&'a str, bool)>,
}

/// Bundle-wide state that does not belong to a desired object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundleConditions {
    /// Problems that block the bundle, permanently or temporarily.
    pub problems: Vec<ObjectProblem>,
    /// Whether some of its objects are not known yet.
    pub is_unplanned: bool,
    /// Whether objects remain to be pruned.
    pub is_pruning: bool,
}

/// A bundle's aggregated status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    pub sync: Sync,
    pub health: Health,
    pub drifted: bool,
    /// The most severe problems.
    pub problems: Vec<ObjectProblem>,
    /// Number of further problems that were omitted.
    pub problems_more: u64,
}

/// Summarizes a bundle that is not being removed.
#[must_use]
pub fn summarize(objects: &[ObjectSummary<'_>], bundle: BundleConditions) -> Summary {
    let mut failed = bundle.problems;
    let mut unhealthy = Vec::new();
    for object in objects {
        if let Some((message, is_final)) = object.failure {
            let (reason, other_bundle) = (object.reason, object.other_bundle.map(str::to_owned));
            let problem = problem(object.identity, is_final, message);
            let parts = ProblemParts::of_rejection(&problem.message).map(Box::new);
            failed.push(ObjectProblem { reason, other_bundle, parts, ..problem });
        } else if object.is_applied && !object.message.is_empty() {
            let ObjectSummary { reason, is_crashing_update, .. } = *object;
            let parts = object.parts.cloned().map(Box::new);
            let problem =
                ObjectProblem { reason, is_crashing_update, parts, ..problem(object.identity, false, object.message) };
            unhealthy.push((object.health, problem));
        }
    }
    let is_incomplete = bundle.is_unplanned || bundle.is_pruning || objects.iter().any(|object| !object.is_applied);
    let sync = if failed.iter().any(|problem| problem.is_final) {
        Sync::Failed
    } else if !failed.is_empty() {
        Sync::Waiting
    } else if is_incomplete {
        Sync::Applying
    } else {
        Sync::Applied
    };
    // Order: permanent failures, transient failures, Degraded objects, then the other unhealthy ones. Among the
    // last two, a known cause precedes objects that may only be waiting for it.
    failed.sort_by_key(|problem| !problem.is_final);
    unhealthy.sort_by_key(|(health, problem)| {
        (!problem.is_crashing_update, *health != Health::Degraded, cause_rank(problem.reason))
    });
    failed.extend(unhealthy.into_iter().map(|(_, problem)| problem));
    let (problems, problems_more) = cap(failed);
    Summary {
        sync,
        health: health(objects, bundle.is_unplanned),
        drifted: objects.iter().any(|object| object.is_drifted),
        problems,
        problems_more,
    }
}

fn cause_rank(reason: Option<ProblemReason>) -> u8 {
    match reason {
        None | Some(ProblemReason::PodsForbidden | ProblemReason::ReconcileDisabled) => 3,
        Some(ProblemReason::ProgressDeadline) => 2,
        Some(ProblemReason::PodStarting | ProblemReason::NotReady | ProblemReason::PodFailed) => 1,
        Some(_) => 0,
    }
}

/// Truncates a list sorted by severity, and returns the number of omitted problems.
#[must_use]
pub fn cap(mut problems: Vec<ObjectProblem>) -> (Vec<ObjectProblem>, u64) {
    let more = problems.len().saturating_sub(limits::PROBLEMS_PER_REPORT_MAX);
    problems.truncate(limits::PROBLEMS_PER_REPORT_MAX);
    (problems, more as u64)
}

/// Builds a problem for one object, truncating its message.
#[must_use]
pub fn problem(identity: &Identity, is_final: bool, message: &str) -> ObjectProblem {
    ObjectProblem::new(Some(identity.clone()), is_final, abridge_message(message))
}

/// The problem of a bundle that waits for a dependency.
pub(crate) fn unmet_dependency(Dependency { bundle, until }: &Dependency, is_assigned: bool) -> ObjectProblem {
    let condition = match until {
        Until::Installed => "installed",
        Until::Healthy => "healthy",
        Until::Current => "up to date",
    };
    let cause =
        if is_assigned { "" } else { "; it has not reached this cluster, so check its rollout and its targets" };
    waiting_for(bundle, &format!(" to be {condition}{cause}"))
}

/// The problem of a removed bundle that waits for the removal of a dependent.
pub(crate) fn remaining_dependent(bundle: &str) -> ObjectProblem {
    waiting_for(bundle, ", which depends on this bundle, to be removed first")
}

/// The same for a bundle whose earlier release had the dependency.
pub(crate) fn former_dependent(bundle: &str) -> ObjectProblem {
    waiting_for(bundle, ", which depended on this bundle, to delete the custom resources of its earlier release")
}

fn waiting_for(bundle: &str, detail: &str) -> ObjectProblem {
    let message = abridge_message(&format!("{WAITS_FOR_BUNDLE}{bundle}{detail}"));
    let problem = ObjectProblem::new(None, false, message).with_reason(ProblemReason::Dependency);
    ObjectProblem { other_bundle: Some(bundle.into()), ..problem }
}

fn health(objects: &[ObjectSummary<'_>], is_unplanned: bool) -> Health {
    let applied = || objects.iter().filter(|object| object.is_applied);
    let any = |health| applied().any(|object| object.health == health);
    if any(Health::Degraded) {
        Health::Degraded
    } else if is_unplanned || applied().count() < objects.len() || any(Health::Progressing) {
        Health::Progressing
    } else if any(Health::Unknown) {
        Health::Unknown
    } else {
        Health::Healthy
    }
}

#[cfg(test)]
mod tests {
    use proto_model::GroupKind;

    use super::*;

    fn identity(name: &str) -> Identity {
        Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() }
    }

    fn healthy(identity: &Identity) -> ObjectSummary<'_> {
        ObjectSummary {
            identity,
            is_applied: true,
            health: Health::Healthy,
            message: "",
            reason: None,
            parts: None,
            other_bundle: None,
            is_crashing_update: false,
            is_drifted: false,
            failure: None,
        }
    }

    fn sync_and_health(objects: &[ObjectSummary<'_>]) -> (Sync, Health) {
        let summary = summarize(objects, BundleConditions::default());
        (summary.sync, summary.health)
    }

    #[test]
    fn long_message_keeps_both_ends() {
        let message = abridge_message(&format!("the cause {} the remedy", "ä".repeat(500)));
        assert!(message.starts_with("the cause ä") && message.contains("ä … ä") && message.ends_with("ä the remedy"));
        assert!(message.len() <= limits::PROBLEM_BYTES_MAX);
    }

    #[test]
    fn healthy_or_empty_bundle_is_applied_and_healthy() {
        let one = identity("a");
        assert_eq!(sync_and_health(&[healthy(&one)]), (Sync::Applied, Health::Healthy));
        assert_eq!(sync_and_health(&[]), (Sync::Applied, Health::Healthy));
    }

    #[test]
    fn ignores_health_of_unapplied_objects() {
        let one = identity("a");
        let stale = ObjectSummary { is_applied: false, health: Health::Degraded, ..healthy(&one) };
        assert_eq!(sync_and_health(&[stale]), (Sync::Applying, Health::Progressing));
    }

    #[test]
    fn failures_set_sync_status_and_sort_first() {
        let (a, b, c) = (identity("a"), identity("b"), identity("c"));
        let unhealthy = ObjectSummary { health: Health::Degraded, message: "crashes", ..healthy(&a) };
        let waiting = ObjectSummary { failure: Some(("later", false)), ..healthy(&b) };
        assert_eq!(sync_and_health(&[unhealthy.clone(), waiting.clone()]), (Sync::Waiting, Health::Degraded));
        let failed = ObjectSummary { failure: Some(("never", true)), ..healthy(&c) };
        let summary = summarize(&[unhealthy, waiting, failed], BundleConditions::default());
        assert_eq!(summary.sync, Sync::Failed);
        let messages: Vec<&str> = summary.problems.iter().map(|p| &*p.message).collect();
        assert_eq!(messages, ["never", "later", "crashes"]);
    }

    #[test]
    fn problems_are_capped_and_counted() {
        let identities: Vec<Identity> = (0..20).map(|n| identity(&n.to_string())).collect();
        let long = "x".repeat(1000);
        let objects: Vec<_> =
            identities.iter().map(|one| ObjectSummary { failure: Some((&long, false)), ..healthy(one) }).collect();
        let summary = summarize(&objects, BundleConditions::default());
        assert_eq!(summary.problems.len(), limits::PROBLEMS_PER_REPORT_MAX);
        assert_eq!(summary.problems_more, 20 - limits::PROBLEMS_PER_REPORT_MAX as u64);
        assert!(summary.problems.iter().all(|p| p.message.len() <= limits::PROBLEM_BYTES_MAX));
    }
}
