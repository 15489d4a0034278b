//! Combines the standings of a bundle's objects into the verdict on its release, and words what that does not cover.

use std::collections::BTreeSet;

use proto_model::report::{abridge_message, truncate_message};
use proto_model::verdict::{IMAGES_MAX, NOTES_MAX, Note, ReleaseStatus, Verdict};
use proto_model::{Health, Identity, Sync};

use super::bundle_state::Bundle;
use super::hook_effects;
use super::leftovers::Leftover;
use super::nodes::NodeMonitor;
use super::object_state::{Judgement, ObjectState, Obstacle, Standing};
use super::outages::Outage;
use super::untried::{UntriedChanges, is_delegated};
use crate::ledger::release::{JobFailure, Unchecked};
use crate::object::health;
use crate::object::health::pods::Cause;
use crate::object::hook_run::Role;
use crate::port::Depth;
use crate::status::report::Summary;

pub(super) fn judge(bundle: &Bundle, summary: &Summary, nodes: &NodeMonitor) -> ReleaseStatus {
    let applied = bundle.targets().filter(|(_, object)| object.is_applied());
    let mut troubled: Vec<_> = applied
        .map(|(identity, object)| (identity, object, object.judged().standing()))
        .filter(|(_, object, standing)| *standing != Standing::Works || !object.is_healthy())
        .collect();
    troubled.sort_by_key(|(.., standing)| (!matches!(standing, Standing::Untried(_)), *standing == Standing::Works));
    let verdict = combine(bundle, summary, &troubled.iter().map(|(.., standing)| *standing).collect::<Vec<_>>());

    let serving = serving_leftover(bundle);
    let verdict = if serving.is_some() && verdict == Verdict::Passing { Verdict::NoEvidence } else { verdict };
    let causes = troubled
        .iter()
        .filter_map(|(identity, object, standing)| Some((*identity, describe(object, *standing, verdict)?)));
    let leftovers = bundle.objects.iter().filter_map(|(identity, object)| Some((identity, describe_leftover(object)?)));
    let untried = bundle.release.state.rollback.is_none().then(|| UntriedChanges::of(bundle));
    let gaps = bundle.targets().filter_map(|(identity, object)| {
        Some((identity, missing_permission(object, nodes).or_else(|| untried.as_ref()?.note(identity, object))?))
    });
    let overridden = bundle.targets().filter_map(|(identity, object)| {
        let fields = object.baseline.overridden.as_ref()?;
        Some((
            identity,
            format!("does not have Git's value at {fields}; a mutating webhook or the API server changed it"),
        ))
    });
    let strays = bundle.strays.keys().map(|identity| (identity, STRAY.to_owned()));
    let kept_log = bundle.release.failed_log.as_ref().filter(|_| untried.is_none()).and_then(|log| log.note());
    let remarks = bundle.targets().filter_map(|(identity, object)| Some((identity, remark(object)?))).chain(kept_log);
    let causes = causes.chain(waiting_post_hook(bundle));
    let mut others =
        serving.into_iter().chain(causes).chain(overridden).chain(leftovers).chain(strays).chain(gaps).chain(remarks);
    let obstacle = if verdict == Verdict::NoEvidence { others.next() } else { None };
    let notes = obstacle.into_iter().chain(hook_effects::notes(bundle)).chain(others).take(NOTES_MAX);
    let is_own_fault = bundle.release.broken_services().any(|problem| problem.is_crashing_update)
        || troubled.iter().any(|(_, object, standing)| *standing == Standing::Fails && object.judged().is_own_fault());

    // Without its Pods, an eviction looks like a crash.
    let is_blind = troubled.iter().any(|(_, object, _)| {
        object.judged().culprit().pods().is_some_and(|(_, monitor)| monitor.missing_permission().is_some())
            && !object.judged().is_paused_by_hand()
    });
    ReleaseStatus {
        verdict: (!is_blind).then_some(verdict),
        notes: notes
            .map(|(identity, message)| Note { object: identity.clone(), message: abridge_message(&message) })
            .collect(),
        idle_images: idle_images(bundle),
        has_postponed_deletions: bundle
            .objects
            .values()
            .any(|object| matches!(object.leftover, Some(Leftover::InUse(_)))),
        has_kept_objects: bundle.objects.values().any(|object| object.leftover == Some(Leftover::Kept)),
        has_failed_hook: verdict == Verdict::Failing && hook_effects::has_failed_hook(bundle),
        has_unreverted_hook: hook_effects::would_stay_unreverted(bundle),
        is_own_fault: verdict == Verdict::Failing && is_own_fault,
    }
}

const STRAY: &str = "is no longer declared, and is back in the cluster, as after a restore";

/// `troubled` has the standings of the applied objects that are not both Healthy and working.
fn combine(bundle: &Bundle, summary: &Summary, troubled: &[Standing]) -> Verdict {
    if bundle.release.state.needs_baseline {
        return Verdict::Pending;
    }
    if troubled.contains(&Standing::Fails) || bundle.release.broken_services().next().is_some() {
        return Verdict::Failing;
    }
    if troubled.contains(&Standing::Waits)
        || bundle.release.neighbours.blocked.is_some()
        || summary.health == Health::Unknown
        || !matches!(summary.sync, Sync::Applied | Sync::Applying)
    {
        return Verdict::Pending;
    }
    if !bundle.is_applied() || bundle.has_pending_hook_phase() {
        // Later stages and hooks wait for health, whoever is to blame.
        let is_stalled = !troubled.is_empty() && (bundle.waits_for_health || bundle.is_applied());
        return if is_stalled { Verdict::NoEvidence } else { Verdict::Pending };
    }
    if troubled.iter().any(|standing| matches!(standing, Standing::Untried(_))) {
        return Verdict::NoEvidence;
    }
    if summary.sync != Sync::Applied || bundle.release.has_unchecked_services() {
        return Verdict::Pending;
    }
    // A change that no object has tried, such as a ConfigMap's, may be meant for the broken one.
    let needs_proof = troubled.iter().any(|standing| matches!(standing, Standing::Unrelated(_)))
        && bundle.release.state.rollback.is_none();
    if needs_proof && !bundle.targets().any(|(identity, object)| has_tried_change(identity, object)) {
        Verdict::NoEvidence
    } else {
        Verdict::Passing
    }
}

pub(super) fn has_tried_change(identity: &Identity, object: &ObjectState) -> bool {
    let is_ordinary = object.target.as_ref().is_some_and(|target| target.role == Role::Ordinary);
    let can_tell = match object.workload() {
        Some(workload) => workload.pods.updated > 0,
        None => {
            health::depth(&identity.kind) == Depth::Whole
                && !health::is_built_in(&identity.kind.group)
                && object.live().is_some_and(|live| live.assessment.is_understood && !live.assessment.lacks_status)
                || object.baseline.served_ports.is_some()
                || object.judged().behind().any(Judgement::has_new_template)
        }
    };
    is_ordinary && object.baseline.is_changed && can_tell && object.judged().standing() == Standing::Works
}

fn describe(object: &ObjectState, standing: Standing, verdict: Verdict) -> Option<String> {
    let (_, message) = object.judged().health();
    let pods = object.judged().culprit().pods().map(|(_, monitor)| monitor);
    let is_on_lost_node =
        pods.and_then(|monitor| monitor.finding()).is_some_and(|finding| finding.cause == Cause::NodeNotReady);
    let obstacle = match standing {
        Standing::Unrelated(obstacle) | Standing::Untried(obstacle) => obstacle,
        Standing::Works if is_on_lost_node => Obstacle::Node,
        Standing::Works if verdict == Verdict::NoEvidence => {
            return Some(format!("must be Healthy before the rest is applied: {message}"));
        }
        Standing::Waits if let Some(Outage::Dependency(name)) = object.readiness.excuse.as_deref() => {
            return Some(format!(
                "is not judged until it has had time to recover from an outage of the dependency {name}"
            ));
        }
        Standing::Waits if object.readiness.excuse.as_deref() == Some(&Outage::BeforeFix) => {
            return Some("last failed before the newest release, and is not judged until it has run again".into());
        }
        Standing::Works | Standing::Waits | Standing::Fails => return None,
    };
    Some(match obstacle {
        Obstacle::Paused | Obstacle::Unanalysed | Obstacle::Restart => message.to_owned(),
        Obstacle::ScaledToZero => {
            "is scaled to zero in the cluster, not in Git, so no Pod runs the change; scale it up, or set replicas: 0"
                .into()
        }
        Obstacle::AlreadyBroken => {
            format!("was already broken before the release ({message}); repair it in the cluster or in Git")
        }
        Obstacle::Dependency => {
            let Some(JobFailure::Dependency(name)) = object.baseline.job_failure.as_deref() else { return None };
            let way_out = if object.exists() { "delete it" } else { "change it in Git" };
            format!("failed while the dependency {name} was down; once that is back, {way_out} to run it again")
        }
        Obstacle::Node if is_on_lost_node => format!("{message}; bring the node back, or delete it"),
        Obstacle::Node => match pods.and_then(|monitor| monitor.facts().unusable_node.as_ref()) {
            Some(node) => {
                format!("has a Pod that cannot be scheduled while {node}; bring the node back, or add another")
            }
            None => format!("{message}; make room for it"),
        },
    })
}

/// A post hook that waits for Pods which may be waiting for it.
fn waiting_post_hook(bundle: &Bundle) -> Option<(&Identity, String)> {
    let is_pending = |object: &ObjectState| {
        object.target.as_ref().is_some_and(|target| target.is_post_hook)
            && (bundle.has_pending_hook_phase() || !object.is_applied())
    };
    let may_need_hook = |object: &ObjectState| {
        let cause = object.judged().finding().map(|finding| finding.cause);
        object.is_applied()
            && !object.is_healthy()
            && object.judged().lasting_workload().is_some()
            && !matches!(cause, Some(Cause::ImagePull | Cause::Unschedulable | Cause::NodeNotReady))
    };
    let (hook, _) = bundle.targets().find(|(_, object)| !bundle.runs_post_hooks_after_apply && is_pending(object))?;
    let (workload, _) = bundle.targets().find(|(_, object)| may_need_hook(object))?;
    let (kind, name) = (&workload.kind.kind, &workload.name);
    let remedy = "if its Pods need the hook in order to start, set postHooks: afterApply in the bundle";
    Some((hook, format!("is a post hook, and waits until {kind} {name} is Healthy; {remedy}")))
}

/// The undone release still answers requests, so the cluster runs neither release.
fn serving_leftover(bundle: &Bundle) -> Option<(&Identity, String)> {
    let mut kept = bundle.objects.iter().filter(|(_, object)| object.leftover == Some(Leftover::Kept));
    kept.find_map(|(identity, object)| {
        let workload = object.judged().lasting_workload().filter(|workload| workload.pods.desired > 0)?;
        if workload.has_readiness_probe && workload.is_down() {
            return None;
        }
        let (service, _) = bundle.targets().find(|(service, other)| {
            let spec = other.target.as_ref().and_then(|target| target.service.as_ref());
            service.namespace == identity.namespace && spec.is_some_and(|spec| spec.selects(&workload.template.labels))
        })?;
        let message = format!(
            "is no longer declared, and Service {} still sends requests to it; approve its deletion, or scale it to zero",
            service.name
        );
        Some((identity, message))
    })
}

fn describe_leftover(object: &ObjectState) -> Option<String> {
    match &object.leftover {
        Some(Leftover::Kept) => {
            let running = object.workload().filter(|workload| workload.pods.desired > 0);
            let images = running.map(|workload| Vec::from_iter(workload.template.images.clone()).join(", "));
            let pods = images.map(|images| format!("; its Pods still have {images}")).unwrap_or_default();
            Some(format!("is no longer declared, and stays until another bundle adopts it or its deletion is approved{pods}"))
        }
        Some(Leftover::InUse(user)) => Some(format!("is no longer declared, and stays until {user} stops using it")),
        None => object.baseline.is_unreverted.then(|| {
            "stays as the undone release left it, because the API server refuses its earlier size or fields; keep the newer values in Git".into()
        }),
    }
}

fn remark(object: &ObjectState) -> Option<String> {
    if object.readiness.has_unknown_port {
        return Some("has a targetPort that its Pods neither declare nor probe; check that it still answers".into());
    }
    let assessment = &object.live()?.assessment;
    if assessment.is_routine && assessment.health == Health::Healthy {
        return Some("is valid, and its renewal has not finished; `kubectl describe` shows why".into());
    }
    if object.judged().culprit().finding().is_some_and(|finding| finding.is_clean_exit) {
        return Some(
            "exits with 0; if it does so by design after 10 seconds or more, annotate its Pod template \
             drover.dev/planned-exits: \"true\""
                .into(),
        );
    }
    let mut monitors = object.judged().behind().chain([object.judged()]).filter_map(Judgement::pods);
    if object.is_healthy() && monitors.any(|(_, monitor)| monitor.has_restarted_since_release()) {
        return Some(
            "has had a container restart since a release that did not change its Pods; check that the release is not the \
             cause"
                .into(),
        );
    }
    let abandoned = object.readiness.owned.as_ref().and_then(|owned| owned.abandoned_job_note());
    abandoned.or_else(|| object.readiness.job_note.clone())
}

fn missing_permission(object: &ObjectState, nodes: &NodeMonitor) -> Option<String> {
    if object.readiness.endpoints.as_ref().is_some_and(|check| check.is_forbidden) {
        return Some("is not checked for endpoints, because listing endpointslices is forbidden".into());
    }
    if let Some(unchecked) = object.baseline.unchecked.as_deref() {
        return Some(match unchecked {
            Unchecked::Forbidden(kinds) => {
                let kinds = Vec::from_iter(kinds.iter().map(String::as_str)).join(", ");
                format!("is judged without the workloads behind it, because its account may not read {kinds}")
            }
            Unchecked::TooMany => "is judged without some workloads behind it, because there are too many".into(),
            Unchecked::NoneLeft => "has lost all its workloads, so no Pod has tried the change".into(),
        });
    }
    if object.readiness.owned.is_some() {
        return object.owned().find_map(|(_, workload)| missing_permission(workload, nodes));
    }
    let (_, monitor) = object.judged().pods()?;
    if monitor.cannot_count_evictions() {
        return Some("has lost a Pod, and is not checked for evictions, because listing events is forbidden".into());
    }
    let nodes = (nodes.is_forbidden && monitor.facts().needs_nodes).then_some("the spoke is forbidden to list nodes");
    monitor
        .missing_permission()
        .or(nodes)
        .map(|permission| format!("is judged by its health alone, because {permission}"))
}

/// The images that only workloads without a running, updated Pod have.
fn idle_images(bundle: &Bundle) -> Vec<String> {
    let (mut idle, mut running) = (BTreeSet::new(), BTreeSet::new());
    for object in bundle.objects.values().filter(|object| !is_delegated(object)) {
        let Some((workload, monitor)) = object.judged().pods() else { continue };
        let cannot_start = !monitor.facts().has_working
            && monitor.finding().is_some_and(|finding| {
                matches!(
                    finding.cause,
                    Cause::Stuck | Cause::ImagePull | Cause::Config | Cause::Unschedulable | Cause::NodeNotReady
                )
            });
        let is_held =
            workload.is_observed && workload.pods.updated == 0 && (workload.is_idle || workload.keeps_old_pods);
        if !workload.is_job() && (is_held || cannot_start) {
            idle.extend(&workload.template.images);
            running.extend(
                object
                    .baseline
                    .workload
                    .iter()
                    .filter(|_| workload.pods.outdated > 0)
                    .flat_map(|before| &before.images),
            );
        } else {
            running.extend(&workload.template.images);
        }
    }
    idle.difference(&running).take(IMAGES_MAX).map(|image| truncate_message(image)).collect()
}
