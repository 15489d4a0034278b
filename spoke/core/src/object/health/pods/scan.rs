//! Reduces a workload's Pods to the worst finding, one page at a time, so that memory does not grow with their number.

use std::sync::Arc;

use serde_json::Value as Json;

use super::evictions::PodTimes;
use super::stuck::{PodState, StuckPod, StuckSearch};
use super::{
    Cause, Controller, Finding, InPlaceScan, Inspector, RestartScan, Revision, UnusableNodes, Workload, events, wording,
};
use crate::limits;
use crate::object::health::Explanation;
use crate::object::pod::{PlannedExits, Pod};

#[derive(Debug)]
pub(crate) struct PodScan {
    pub(crate) revision: Revision,
    pub(crate) pages: usize,
    /// The Pod that is being reported. It wins among equals, so that the report does not change.
    reported: Option<String>,
    /// With its Pod's creation time.
    worst: Option<(Finding, Option<u64>)>,
    stuck: StuckSearch,
    /// The current revision's Pods that were evicted for exceeding their own limits.
    evictions: u32,
    pub(crate) facts: PodFacts,
    pub(crate) nodes: Arc<UnusableNodes>,
    /// The template is new, so that its Pods' restarts are the release's.
    pub(crate) is_soaking: bool,
    /// Set during a soak if the Pods are older than the release.
    pub(crate) restarts: Option<RestartScan>,
    /// Set for the Pods of a custom controller, which may update them in place.
    pub(crate) in_place: Option<InPlaceScan>,
    pub(crate) planned_exits: Option<PlannedExits>,
    /// During a soak, the current revision's Pods if their controller deletes evicted ones.
    pub(crate) followed: PodTimes,
}

/// What a verdict needs to know besides the worst finding. Each flag is about at least one Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PodFacts {
    /// It has the current revision, and nothing is wrong with it.
    pub(crate) has_working: bool,
    /// It has an earlier revision, on a live node.
    pub(crate) has_outdated: bool,
    pub(crate) has_lost_readiness: bool,
    pub(crate) has_restarted: bool,
    pub(crate) awaits_startup_probe: bool,
    /// It exits with 0 by design, after a run of this length or more.
    pub(crate) planned_run_secs: Option<u64>,
    /// Its node went down after it had started with the current revision.
    pub(crate) has_lost_node: bool,
    /// It is recovering from a reboot.
    pub(crate) was_rebooted: bool,
    /// Its node, or the lack of one, may explain its state.
    pub(crate) needs_nodes: bool,
    /// It cannot be scheduled while a node is in this state.
    pub(crate) unusable_node: Option<String>,
}

impl PodScan {
    pub(crate) fn new(revision: Revision, reported: Option<String>) -> Self {
        Self {
            revision,
            pages: 0,
            reported,
            worst: None,
            stuck: StuckSearch::default(),
            evictions: 0,
            facts: PodFacts::default(),
            nodes: Arc::default(),
            is_soaking: false,
            restarts: None,
            in_place: None,
            planned_exits: None,
            followed: PodTimes::new(),
        }
    }

    /// `now` is in Unix seconds.
    pub(crate) fn add_page(&mut self, workload: &Workload, pods: &[Pod], now: u64) {
        self.pages += 1;
        for pod in pods {
            if !pod.is_owned_by(&self.revision.owner) {
                continue;
            }
            if let Some(in_place) = &mut self.in_place {
                in_place.add(pod);
            }
            match self.planned_exits.and_then(|planned| planned.remove_from(pod)) {
                Some((pod, secs)) => {
                    self.facts.planned_run_secs = Some(secs.min(self.facts.planned_run_secs.unwrap_or(secs)));
                    self.add(workload, &pod, now);
                }
                None => self.add(workload, pod, now),
            }
        }
    }

    fn add(&mut self, workload: &Workload, pod: &Pod, now: u64) {
        let is_updated = workload.controller == Controller::Deployment
            || self.revision.label.as_ref().is_none_or(|(_, current)| pod.revision() == current);
        let since_release = self.in_place.as_ref().map(|in_place| in_place.since_release(pod, self.is_soaking));
        let inspected = since_release.as_ref().unwrap_or(pod);
        let inspector =
            Inspector { pod: inspected, names_pod: true, redactor: workload.redactor.as_ref(), now: Some(now) };
        if self.nodes.not_ready.contains(&pod.spec.node_name) && !pod.has_ended() {
            self.facts.needs_nodes = true;
            self.facts.has_lost_node |= is_updated && pod.status.phase == "Running";
            self.stuck.add_unreachable(pod);
            return self.keep_worst(pod, Finding { is_outdated: !is_updated, ..inspector.on_lost_node() });
        }
        let deletes_evicted = matches!(workload.controller, Controller::StatefulSet | Controller::DaemonSet);
        if self.is_soaking && is_updated && deletes_evicted && self.followed.len() < limits::EVICTION_PODS_MAX {
            self.followed.insert(pod.metadata.uid.clone(), pod.metadata.creation_timestamp.0.unwrap_or(now));
        }
        if self.is_soaking && is_updated && !workload.is_job() && pod.has_exceeded_its_limits() {
            self.evictions += 1;
            // More evictions than replicas mean that a replacement went the same way.
            if i64::from(self.evictions) > workload.pods.desired {
                return self.keep_worst(pod, inspector.eviction_loop(self.evictions));
            }
        }
        let mut counts_slow_crashes = self.is_soaking;
        if let Some(restarts) = &mut self.restarts {
            restarts.add(pod, now);
            counts_slow_crashes = restarts.keeps_restarting(pod);
        }
        let mut finding = inspector.inspect();
        if finding.is_none() && counts_slow_crashes && is_updated {
            finding = inspector.slow_crash_loop();
        }
        if let Some(released_at) = self.restarts.as_ref().and_then(RestartScan::counts_from) {
            finding = finding.or_else(|| inspector.early_exit(released_at));
        }
        if !pod.has_ended() {
            self.add_facts(pod, finding.as_ref(), is_updated, now);
        }
        if let Some(update) = &workload.rolling_update {
            let cause = finding.as_ref().map(|finding| finding.cause);
            // A Pod in a crash loop is ready for moments.
            let since = finding.as_ref().map_or_else(|| pod.not_ready_since(), |finding| finding.since);
            let not_ready_secs = since.map_or(0, |since| now.saturating_sub(since));
            self.stuck.add(update, pod, &PodState { is_updated, cause, not_ready_secs });
        }
        let Some(finding) = finding.filter(|finding| is_relevant(workload, pod, finding.cause, is_updated)) else {
            return;
        };
        let is_outage = workload.is_down() && self.facts.unusable_node.is_none();
        let unexplained_pod = events::may_explain(pod, finding.cause, is_outage, now).then(|| pod.metadata.uid.clone());
        self.keep_worst(pod, Finding { is_outdated: !is_updated, unexplained_pod, ..finding });
    }

    /// The uid of the Pod whose Events are to be read. It is returned once.
    pub(crate) fn take_unexplained_pod(&mut self) -> Option<String> {
        self.worst.as_mut()?.0.unexplained_pod.take()
    }

    pub(crate) fn add_events(&mut self, workload: &Workload, pod_uid: &str, events: &[Json], now: u64) {
        let own = Vec::from_iter(events.iter().filter(|event| event["involvedObject"]["uid"] == pod_uid));
        if let Some((finding, _)) = &mut self.worst {
            events::explain(finding, &own, workload.redactor.as_ref(), now);
        }
    }

    fn add_facts(&mut self, pod: &Pod, finding: Option<&Finding>, is_updated: bool, now: u64) {
        let facts = &mut self.facts;
        let is_current = is_updated && !pod.is_terminating();
        facts.has_outdated |= !is_updated;
        facts.has_working |= is_current && finding.is_none();
        facts.has_lost_readiness |= is_current && pod.has_lost_readiness();
        for container in pod.status.container_statuses.iter().filter(|_| is_current) {
            facts.has_restarted |= container.restart_count > 0;
            facts.awaits_startup_probe |= container.started == Some(false);
        }
        facts.was_rebooted |= finding.is_some() && pod.was_rebooted();
        let is_slow =
            !pod.is_ready() && pod.not_ready_since().is_some_and(|since| since + limits::POD_NODE_CHECK_SECS <= now);
        facts.needs_nodes |= is_slow && !pod.spec.node_name.is_empty();
        if finding.is_some_and(|finding| finding.cause == Cause::Unschedulable) {
            facts.needs_nodes = true;
            facts.unusable_node = self.nodes.describe();
        }
    }

    fn keep_worst(&mut self, pod: &Pod, finding: Finding) {
        self.add_finding(finding, pod.metadata.creation_timestamp.0);
    }

    pub(crate) fn add_finding(&mut self, finding: Finding, pod_created_at: Option<u64>) {
        let found = (finding, pod_created_at);
        let rank = |(finding, created): &(Finding, Option<u64>)| {
            (
                !finding.is_outdated,
                finding.cause,
                !finding.is_recovering,
                self.reported.as_ref() == Some(&finding.pod),
                *created,
            )
        };
        if self.worst.as_ref().is_none_or(|worst| rank(&found) > rank(worst)) {
            self.worst = Some(found);
        }
    }

    /// The worst finding, and the Pod that blocks a StatefulSet's update.
    pub(crate) fn finish(self, workload: &Workload, replaces_stuck_pods: bool) -> (Option<Finding>, Option<StuckPod>) {
        let stuck = workload.rolling_update.as_ref().and_then(|update| self.stuck.finish(update));
        let worst = self.worst.map(|(finding, _)| finding);
        let is_worse = |finding: &Finding| !finding.is_outdated && finding.cause > Cause::Stuck;
        let Some(pod) = stuck.as_ref().filter(|_| !worst.as_ref().is_some_and(is_worse)) else { return (worst, stuck) };
        let remedy = if replaces_stuck_pods { "replacing it" } else { "delete it, or set replaceStuckPods" };
        let name = wording::pod_name(&pod.name);
        let message =
            Explanation::about_pod(name.clone(), &format!("Pod {name} is stuck on an abandoned revision; {remedy}"));
        let finding = Finding { is_outdated: true, ..Finding::new(Cause::Stuck, &pod.name, message) };
        (Some(finding), stuck)
    }
}

fn is_relevant(workload: &Workload, pod: &Pod, cause: Cause, is_updated: bool) -> bool {
    match cause {
        // A Job that restarts its containers deletes its Pod when it fails.
        _ if pod.is_terminating() => workload.is_failed_job() && cause.is_exit(),
        _ if workload.is_job() => cause != Cause::NotReady,
        // Such a Pod has been replaced, and explains only a lack of Pods.
        _ if pod.status.phase == "Failed" => is_updated && cause == Cause::Evicted && workload.lacks_ready_pods,
        _ => is_updated || workload.keeps_old_pods,
    }
}
