//! Finds the Pod that blocks a StatefulSet's update.
//!
//! With `OrderedReady`, Kubernetes replaces no Pod while any is not ready. After a bad release and its rollback, the Pod
//! with the bad revision therefore stays until someone deletes it.

use serde_json::Value as Json;

use super::Cause;
use crate::limits;
use crate::object::health::{number, text};
use crate::object::pod::Pod;

/// The update settings of a StatefulSet whose strategy is `RollingUpdate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RollingUpdate {
    /// The ordinals that are to be updated.
    ordinals: std::ops::Range<i64>,
    /// `status.currentRevision`: the last revision that all Pods had.
    previous_revision: String,
    is_parallel: bool,
    /// Without `rollingUpdate`, Kubernetes recreates the lowest ordinals with the previous revision.
    has_partition: bool,
}

impl RollingUpdate {
    pub(super) fn of(object: &Json) -> Option<Self> {
        let count = |pointer| number(object, pointer).unwrap_or(0);
        let (start, replicas) = (count("/spec/ordinals/start"), number(object, "/spec/replicas").unwrap_or(1));
        let strategy = &object["spec"]["updateStrategy"];
        (strategy["type"] != "OnDelete" && !text(object, "/status/updateRevision").is_empty()).then(|| Self {
            ordinals: start + count("/spec/updateStrategy/rollingUpdate/partition")..start + replicas,
            previous_revision: text(object, "/status/currentRevision").to_owned(),
            is_parallel: object["spec"]["podManagementPolicy"] == "Parallel",
            has_partition: strategy["rollingUpdate"].is_object(),
        })
    }
}

/// A Pod that is not ready, and that Kubernetes will not replace although its revision is no longer wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StuckPod {
    pub(crate) name: String,
    pub(crate) uid: String,
    /// As a precondition, it keeps a Pod that has become ready from being deleted.
    pub(crate) resource_version: String,
}

#[derive(Debug)]
struct Candidate {
    pod: StuckPod,
    ordinal: i64,
    has_previous_revision: bool,
}

/// Collects what the decision needs from each of a StatefulSet's Pods.
#[derive(Debug, Default)]
pub(super) struct StuckSearch {
    candidates: Vec<Candidate>,
    previous_revision_pods: i64,
    has_terminating_pod: bool,
    has_unready_updated_pod: bool,
}

/// How one Pod is doing.
pub(super) struct PodState {
    pub(super) is_updated: bool,
    pub(super) cause: Option<Cause>,
    pub(super) not_ready_secs: u64,
}

impl StuckSearch {
    pub(super) fn add(&mut self, update: &RollingUpdate, pod: &Pod, state: &PodState) {
        if pod.is_terminating() {
            self.has_terminating_pod = true;
            return;
        }
        let has_previous_revision = !state.is_updated && pod.revision() == update.previous_revision;
        self.previous_revision_pods += i64::from(has_previous_revision);
        self.has_unready_updated_pod |= state.is_updated && !pod.is_ready();
        let ordinal = pod.name().rsplit('-').next().and_then(|ordinal| ordinal.parse().ok());
        let Some(ordinal) = ordinal.filter(|ordinal| update.ordinals.contains(ordinal)) else { return };
        if state.is_updated || pod.is_ready() || pod.revision().is_empty() {
            return;
        }
        let is_failing = state.cause.is_some_and(|cause| cause > Cause::Stuck);
        let has_waited = state.not_ready_secs >= limits::STUCK_POD_SECS;
        // A Pod of the previous revision may only be restarting, and will then be updated in its turn.
        let is_stuck = match has_previous_revision {
            true => is_failing && has_waited || state.not_ready_secs >= limits::WORKLOAD_DOWN_SECS,
            false => is_failing || has_waited,
        };
        if is_stuck {
            let metadata = &pod.metadata;
            let (uid, resource_version) = (metadata.uid.clone(), metadata.resource_version.clone());
            let pod = StuckPod { name: metadata.name.clone(), uid, resource_version };
            self.candidates.push(Candidate { pod, ordinal, has_previous_revision });
        }
    }

    /// Deleting a Pod on a lost node does not replace it.
    pub(super) fn add_unreachable(&mut self, pod: &Pod) {
        self.has_terminating_pod |= pod.is_terminating();
    }

    /// The Pod to replace next. There is none while Kubernetes is still replacing one.
    pub(super) fn finish(self, update: &RollingUpdate) -> Option<StuckPod> {
        let waits_its_turn = |candidate: &Candidate| match (candidate.has_previous_revision, update.is_parallel) {
            (true, true) => true,
            (false, false) => false,
            _ => self.has_unready_updated_pod,
        };
        let would_return_unchanged = |candidate: &Candidate| {
            let index = candidate.ordinal - update.ordinals.start;
            candidate.has_previous_revision && !update.has_partition && index < self.previous_revision_pods - 1
        };
        let stuck = self.candidates.iter().filter(|one| !waits_its_turn(one) && !would_return_unchanged(one));
        let first = stuck.min_by_key(|candidate| candidate.ordinal).filter(|_| !self.has_terminating_pod);
        first.map(|candidate| candidate.pod.clone())
    }
}
