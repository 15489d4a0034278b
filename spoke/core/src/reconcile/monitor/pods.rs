//! Reads the Pods of workloads that are soaking or not Healthy, and replaces a StatefulSet's stuck Pod.
//!
//! A read lists the workload's revisions, unless the current one is known, and then its Pods page by page. It runs
//! alongside other requests for the workload, and its failure never blocks an apply.

use std::collections::BTreeSet;

use proto_model::{GroupKind, Identity};

use super::Monitor;
use crate::effect::Now;
use crate::limits;
use crate::object::diff::LiveState;
use crate::object::health::Workload;
use crate::object::health::pods::{PodFacts, PodScan, Revision, StuckPod};
use crate::object::pod::PodPage;
use crate::port::{Failure, Kind, Op, Outcome, PageQuery, Reason};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::pod_monitor::{MonitorInputs, PodMonitor, ReadResult};
use crate::reconcile::report;
use crate::reconcile::request::{PodRead, PodStep, Request, into_failure};
use crate::status::recorder::EventReason;

const EVICTIONS: (&str, &str) = ("reason", "Evicted");

/// Which StatefulSets have their stuck Pods replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replacement {
    Never,
    IfRolledBack,
    Always,
}

impl Replacement {
    fn covers(self, object: &ObjectState) -> bool {
        self == Self::Always || self == Self::IfRolledBack && object.baseline.is_changed
    }
}

/// The state of a bundle that the monitors of its workloads depend on.
struct PassContext {
    now: Now,
    replacement: Replacement,
    is_installed: bool,
    is_judging: bool,
    is_soaking: bool,
    is_watched: bool,
    needs_baseline: bool,
}

/// Returns when the Pods are to be read next. `None` for an object that is no monitored workload.
fn update_monitor<'a>(object: &'a mut ObjectState, bundle: &PassContext) -> Option<(Option<u64>, &'a PodMonitor)> {
    let LiveState::Live(live) = &object.observed else { return None };
    let judged = object.judged();
    let workload = live.workload.as_deref().filter(|_| judged.is_monitored())?;
    let inputs = MonitorInputs {
        workload,
        assessment: &live.assessment,
        was_installed: object.is_from_ledger && bundle.is_installed,
        replaces_stuck_pods: bundle.replacement.covers(object),
        has_predecessor: judged.has_predecessor(),
        has_new_placement: judged.has_new_placement(),
        is_established: !bundle.is_judging,
        runs_behind_pause: judged.manually_paused().is_some() && workload.pods.updated > 0,
        exposure: judged.exposure(),
        is_soaking: bundle.is_watched && object.is_applied() && !bundle.needs_baseline,
        has_new_template: bundle.is_soaking && judged.has_new_template(),
        now: bundle.now,
    };
    let mut due_at = object.readiness.pods.get_or_insert_default().update(&inputs);
    let needs_read = bundle.needs_baseline && object.judged().needs_read_before_update();
    let monitor = object.readiness.pods.as_deref()?;
    if bundle.needs_baseline && monitor.awaits_first_read() {
        // The release waits for this read.
        due_at = due_at.map(|at| at.min(bundle.now.mono_millis));
    }
    if needs_read && !monitor.is_reading {
        due_at = Some(bundle.now.mono_millis);
    }
    Some((due_at, monitor))
}

impl Monitor<'_> {
    /// Updates the health of each workload, and starts the reads that are due.
    pub(in crate::reconcile) fn check_pods(&mut self) {
        let context = PassContext {
            now: self.env.cx.time(),
            replacement: self.stuck_pod_replacement(),
            is_installed: self.bundle.installed,
            is_judging: self.bundle.is_judging(),
            is_soaking: self.bundle.release.is_soaking,
            is_watched: self.bundle.release.is_watched(),
            needs_baseline: self.bundle.release.state.needs_baseline,
        };
        let bundle = &mut *self.bundle;
        let (mut due, mut reading) = (Vec::new(), 0);
        let mut needs_nodes = false;
        let mut check = |identity: &Identity, object: &mut ObjectState| {
            let Some((due_at, monitor)) = update_monitor(object, &context) else { return };
            reading += usize::from(monitor.is_reading);
            needs_nodes |= monitor.facts().needs_nodes;
            match due_at {
                Some(at) if at <= self.now => due.push((at, identity.clone())),
                Some(at) => bundle.timer.wake_at(at),
                None => {}
            }
        };
        let mut seen = BTreeSet::new();
        for (identity, object) in &mut bundle.objects {
            check(identity, object);
            // Responses go to the first owner that has the workload.
            object
                .readiness
                .owned
                .iter_mut()
                .for_each(|owned| owned.workloads.retain(|own, _| seen.insert(own.clone())));
            object.owned_mut().for_each(|(identity, workload)| check(identity, workload));
            object.remember_failure(identity);
        }
        if needs_nodes {
            self.check_nodes();
        }
        // Each response causes another pass, which starts the next read.
        due.sort();
        for (_, identity) in due.into_iter().take(limits::POD_READS_PER_BUNDLE_MAX.saturating_sub(reading)) {
            if !self.admit() {
                return;
            }
            self.start_pod_read(&identity);
        }
    }

    fn check_nodes(&mut self) {
        if self.may_act()
            && let Some((request, op)) = self.nodes.start_read(self.now)
        {
            self.send(request, op);
        }
    }

    fn start_pod_read(&mut self, identity: &Identity) {
        let Some((workload, monitor)) = self.object_mut(identity).and_then(ObjectState::monitored) else { return };
        let read = PodRead { subject: workload.subject, had_failed: workload.is_failed_job() };
        match monitor.revision(workload).map_or_else(|| workload.revision(), Ok) {
            Ok(revision) => self.list_first_pods(identity, read, revision),
            Err(kind) => {
                let (namespace, labels) = (identity.namespace.clone(), workload.labels.clone());
                let step = PodStep::ListRevisions(kind.kind.clone());
                self.send_for_pods(identity, read, step, Op::List { kind, namespace, name: String::new(), labels });
            }
        }
    }

    fn list_first_pods(&mut self, identity: &Identity, read: PodRead, revision: Revision) {
        let has_release = !self.bundle.release.state.needs_baseline;
        let release = &self.bundle.release;
        let is_watched = release.is_watched();
        let is_recorded = is_watched && !release.reads_earlier_exits;
        let was_restarting = release.state.were_restarting.contains(identity);
        let Some((_, monitor)) = self.current_read(identity, read) else { return };
        if is_recorded {
            monitor.restarts().recall(was_restarting);
        }
        // A failed Job is explained by its last attempt.
        let reported = monitor.finding().filter(|_| !read.had_failed).map(|finding| finding.pod.clone());
        let restarts = monitor.restarts().start_scan();
        let mut scan = Box::new(PodScan::new(revision, reported));
        scan.in_place = identity.kind.is("", "Pod").then(|| monitor.in_place.start_scan(has_release));
        scan.nodes = self.nodes.unusable(self.now);
        scan.is_soaking = self.bundle.release.is_soaking
            && self.object(identity).is_some_and(|object| object.judged().has_new_template());
        let is_judging = self.bundle.is_judging() && has_release;
        let is_applied = self.object(identity).is_some_and(ObjectState::is_applied);
        if has_release && is_applied && is_watched && !scan.is_soaking {
            scan.restarts = Some(restarts);
        }
        scan.planned_exits =
            self.object(identity).and_then(|object| object.judged().planned_exits(is_judging, is_watched));
        self.list_pods(identity, read, scan, None);
    }

    fn list_pods(&mut self, identity: &Identity, read: PodRead, scan: Box<PodScan>, page: Option<String>) {
        let Some((workload, _)) = self.current_read(identity, read) else { return };
        let op =
            Op::ListPods { namespace: identity.namespace.clone(), labels: workload.pod_labels(&scan.revision), page };
        self.send_for_pods(identity, read, PodStep::ListPods(scan), op);
    }

    fn send_for_pods(&mut self, identity: &Identity, read: PodRead, step: PodStep, op: Op) {
        self.set_reading(identity, true);
        let request = Request::Pods { bundle: self.name.to_owned(), identity: identity.clone(), read, step };
        self.send(request, op);
    }

    pub(in crate::reconcile) fn on_pod_response(
        &mut self,
        identity: &Identity,
        read: PodRead,
        step: PodStep,
        outcome: Outcome,
    ) {
        self.set_reading(identity, false);
        match (step, outcome) {
            (PodStep::Delete(pod), outcome) => self.on_stuck_pod_deleted(identity, read, &pod, outcome),
            (PodStep::ListRevisions(_), Outcome::Listed(history)) => {
                let Some((workload, monitor)) = self.current_read(identity, read) else { return };
                let Some(revision) = workload.newest_revision(&history) else {
                    return self.finish_pod_read(
                        identity,
                        read,
                        ReadResult::Found { finding: None, facts: PodFacts::default(), pages: 0 },
                    );
                };
                monitor.set_revision(workload, revision.clone());
                self.list_first_pods(identity, read, revision);
            }
            (PodStep::ListPods(scan), Outcome::Pods(page)) => self.on_pod_page(identity, read, scan, page),
            (PodStep::ListEvictions { scan, pages }, outcome) => {
                self.on_evictions(identity, read, scan, pages, outcome)
            }
            (PodStep::ListPodEvents { mut scan, pod_uid, is_complete }, outcome) => {
                let now = self.env.cx.time().unix_millis / 1_000;
                if let (Some((workload, _)), Outcome::Page { items, .. }) = (self.current_read(identity, read), outcome)
                {
                    scan.add_events(workload, &pod_uid, &items, now);
                }
                self.finish_scan(identity, read, *scan, is_complete);
            }
            (step, other) => {
                let kind = if let PodStep::ListRevisions(kind) = &step { kind.kind.as_str() } else { "Pod" };
                let result = self.failed_read(kind, &into_failure(other));
                self.finish_pod_read(identity, read, result);
            }
        }
    }

    fn on_pod_page(&mut self, identity: &Identity, read: PodRead, mut scan: Box<PodScan>, page: PodPage) {
        let now = self.env.cx.time().unix_millis / 1_000;
        let Some((workload, monitor)) = self.current_read(identity, read) else { return };
        scan.add_page(workload, &page.pods, now);
        if page.next.is_some() && scan.pages < limits::POD_PAGES_MAX {
            return self.list_pods(identity, read, scan, page.next);
        }
        let is_complete = page.next.is_none();
        if is_complete && scan.is_soaking && monitor.evictions().on_pods(std::mem::take(&mut scan.followed)) {
            let step = PodStep::ListEvictions { scan, pages: 1 };
            return self.send_for_pods(identity, read, step, list_events(identity, EVICTIONS, None));
        }
        self.finish_scan(identity, read, *scan, is_complete);
    }

    fn on_evictions(&mut self, identity: &Identity, read: PodRead, scan: Box<PodScan>, pages: usize, outcome: Outcome) {
        let now = self.env.cx.time().unix_millis / 1_000;
        let Some((workload, monitor)) = self.current_read(identity, read) else { return };
        if let Outcome::Page { items, next } = outcome {
            monitor.evictions().on_events(workload, &items, now);
            if next.is_some() && pages < limits::POD_PAGES_MAX {
                let step = PodStep::ListEvictions { scan, pages: pages + 1 };
                return self.send_for_pods(identity, read, step, list_events(identity, EVICTIONS, next));
            }
            monitor.evictions().end_read(false);
        } else if into_failure(outcome).reason == Reason::Forbidden {
            monitor.evictions().end_read(true);
        }
        self.finish_scan(identity, read, *scan, true);
    }

    fn finish_scan(&mut self, identity: &Identity, read: PodRead, mut scan: PodScan, is_complete: bool) {
        if let Some(pod_uid) = scan.take_unexplained_pod() {
            let op = list_events(identity, ("involvedObject.uid", &pod_uid), None);
            let step = PodStep::ListPodEvents { scan: Box::new(scan), pod_uid, is_complete };
            return self.send_for_pods(identity, read, step, op);
        }
        let now = self.env.cx.time().unix_millis / 1_000;
        let replaces_stuck_pods =
            self.object(identity).is_some_and(|object| self.stuck_pod_replacement().covers(object));
        let Some((workload, monitor)) = self.current_read(identity, read) else { return };
        if let Some(eviction) = monitor.evictions().finding(workload, now).filter(|_| scan.is_soaking) {
            scan.add_finding(eviction, None);
        }
        if let Some(in_place) = scan.in_place.take() {
            monitor.in_place.finish_scan(in_place);
        }
        // The decision needs all Pods, and a status that is not about to change.
        let is_certain = is_complete && workload.is_observed && workload.revision().as_ref() == Ok(&scan.revision);
        let (pages, facts) = (scan.pages, scan.facts.clone());
        let counts = scan.restarts.as_ref().is_none_or(|restarts| monitor.on_restarts(restarts, &facts));
        let was_restarting = scan.restarts.is_some() && monitor.restarts().was_restarting();
        let (finding, stuck) = scan.finish(workload, replaces_stuck_pods);
        if was_restarting && self.bundle.release.state.were_restarting.insert(identity.clone()) {
            self.bundle.mark_unsaved(self.now);
        }
        let finding = if counts { finding.map(Box::new) } else { None };
        self.finish_pod_read(identity, read, ReadResult::Found { finding, facts, pages });
        if let Some(pod) = stuck.filter(|_| replaces_stuck_pods && is_certain) {
            self.delete_stuck_pod(identity, read, pod);
        }
    }

    fn failed_read(&self, kind: &str, failure: &Failure) -> ReadResult {
        if failure.reason != Reason::Forbidden {
            return ReadResult::Failed { retry_after_millis: failure.retry_after_millis };
        }
        let account = match &self.bundle.account {
            Some(account) => format!("service account {}/{}", account.namespace, account.name),
            None => "the spoke".to_owned(),
        };
        ReadResult::Forbidden(format!("{account} is forbidden to list {}s", kind.to_lowercase()))
    }

    fn finish_pod_read(&mut self, identity: &Identity, read: PodRead, result: ReadResult) {
        let now = self.now;
        if let Some((_, monitor)) = self.current_read(identity, read) {
            monitor.on_read(result, read.had_failed, now);
        }
    }

    fn delete_stuck_pod(&mut self, identity: &Identity, read: PodRead, pod: StuckPod) {
        let is_as_assigned = self.object(identity).is_some_and(|object| {
            let is_behind_change = object.is_owned && object.baseline.is_changed;
            let is_in_sync = is_behind_change || object.target.is_some() && object.is_applied() && !object.is_drifted();
            is_in_sync && !object.is_reconcile_disabled()
        });
        // A change that is being stored may want the Pod's revision again.
        if !is_as_assigned
            || !self.may_act()
            || self.env.store.ledger().is_suspended(self.name)
            || self.env.store.has_pending_change()
        {
            return;
        }
        let op = Op::Delete {
            identity: Identity {
                kind: GroupKind::of("v1", "Pod"),
                namespace: identity.namespace.clone(),
                name: pod.name.clone(),
            },
            version: "v1".into(),
            uid: pod.uid,
            resource_version: pod.resource_version,
            orphan: false,
        };
        self.send_for_pods(identity, read, PodStep::Delete(pod.name), op);
    }

    fn on_stuck_pod_deleted(&mut self, identity: &Identity, read: PodRead, pod: &str, outcome: Outcome) {
        if outcome != Outcome::Deleted {
            // After a conflict, the next read decides again.
            let failure = into_failure(outcome);
            if let Some((_, monitor)) = self.current_read(identity, read).filter(|_| failure.reason.is_final()) {
                monitor.on_deletion_refused(failure.message);
            }
            return;
        }
        let mut all = self.bundle.objects.iter().flat_map(|(own, object)| object.owned().chain([(own, object)]));
        let Some((_, object)) = all.find(|(own, _)| *own == identity) else { return };
        let message = format!("deleted Pod {pod}, which was stuck on an abandoned revision");
        report::record_object_event(
            &mut self.env,
            self.name,
            identity,
            object,
            EventReason::STUCK_POD_DELETED,
            &message,
        );
    }

    fn stuck_pod_replacement(&self) -> Replacement {
        let release = &self.bundle.release.state;
        let rollback = release.rollback.filter(|_| !release.has_passed);
        if !self.env.store.ledger().is_assigned(self.name) || rollback.is_some_and(|rollback| rollback.keeps_stuck_pods)
        {
            // `replaceStuckPods: false` in Git overrides the setting of the release that comes back.
            Replacement::Never
        } else if self.env.store.settings(self.name).is_some_and(|settings| settings.replaces_stuck_pods) {
            Replacement::Always
        } else if rollback.is_some_and(|rollback| rollback.is_automatic) {
            Replacement::IfRolledBack
        } else {
            Replacement::Never
        }
    }

    /// `None` if the workload or its template has changed since the read began.
    fn current_read(&mut self, identity: &Identity, read: PodRead) -> Option<(&Workload, &mut PodMonitor)> {
        self.object_mut(identity)?.monitored().filter(|(workload, _)| workload.subject == read.subject)
    }

    fn set_reading(&mut self, identity: &Identity, is_reading: bool) {
        if let Some(monitor) = self.object_mut(identity).and_then(|object| object.readiness.pods.as_mut()) {
            monitor.is_reading = is_reading;
        }
    }
}

fn list_events(workload: &Identity, (field, value): (&str, &str), page: Option<String>) -> Op {
    Op::ListPage(PageQuery {
        needs_only_metadata: false,
        kind: Kind { kind: GroupKind::of("v1", "Event"), version: "v1".into() },
        namespace: workload.namespace.clone(),
        labels: [].into(),
        fields: [(field.to_owned(), value.to_owned())].into(),
        page,
    })
}
