//! Follows a bundle from one release to the next, and decides which state of the cluster a release is compared with.
//!
//! That is the state before the last *unproven* releases. If release 2 breaks `worker` at the canary and release 3 changes
//! only `web`, then `worker` is not "already broken" for release 3, which would carry the fault to the next wave. A rollback
//! keeps the baseline too, because that is what it has to restore.

use std::collections::BTreeSet;

use proto_model::hook::Event;
use proto_model::stored::is_default;
use proto_model::verdict::RolloutNotice;
use proto_model::{Digest, Identity, ObjectProblem};

use super::bundle_state::Bundle;
use super::failed_logs::FailedLog;
use super::foreign_services::ForeignServices;
use super::neighbours::{AdmissionScope, Neighbours};
use super::object_state::{Loss, ObjectState, Standing};
use super::outages::Outages;
use super::owner_scan::Ancestry;
use super::port_checks::PortChecks;
use super::{hook_effects, verdict};
use crate::effect::Now;
use crate::ledger::release::{Baseline, Release, ReleaseRecord, WorkloadBefore};
use crate::limits;
use crate::object::diff::LiveState;
use crate::object::workload_owner::is_cron_job;
use crate::port::Write;

#[derive(Debug, Default)]
pub(super) struct ReleaseTracker {
    pub(super) state: Release,
    pub(super) is_soaking: bool,
    /// The release before it was not proven, or was undone so recently that its crashes still show.
    pub(super) is_fix: bool,
    /// The first read of a workload's Pods shows the exits from before a release. Otherwise only the record does.
    pub(super) reads_earlier_exits: bool,
    pub(super) outages: Outages,
    pub(super) foreign_services: ForeignServices,
    pub(super) ports: PortChecks,
    /// A scan for the workloads behind its resources is in flight.
    pub(super) is_scanning: bool,
    pub(super) ancestry: Ancestry,
    pub(super) admission: AdmissionScope,
    pub(super) neighbours: Neighbours,
    /// When it last had objects to apply or prune.
    pub(super) written_at: Option<u64>,
    pub(super) failed_log: Option<Box<FailedLog>>,
    /// No paused Deployment is resumed before this time, after an attempt has failed.
    pub(super) resume_due_at: u64,
    baseline_deadline: Option<u64>,
    /// Digest of the record in the ledger.
    stored: Option<Digest>,
}

impl ReleaseTracker {
    /// Whether this or another bundle's rollout needs the Pods to be read.
    pub(super) fn is_watched(&self) -> bool {
        self.is_soaking || self.neighbours.watch_pods()
    }

    /// The Services, in any bundle, that the release has broken although its objects are Healthy.
    pub(super) fn broken_services(&self) -> impl Iterator<Item = ObjectProblem> {
        self.foreign_services.problems().chain(self.ports.problems())
    }

    pub(super) fn has_unchecked_services(&self) -> bool {
        self.foreign_services.is_unchecked() || self.ports.is_unchecked()
    }

    /// Keeps what a failed release has broken on record, or the next one could leave it broken and pass.
    fn carry_over_services(&mut self, next: &mut Release, is_under_way: bool) {
        let foreign = std::mem::take(&mut self.foreign_services);
        let ports = std::mem::take(&mut self.ports);
        let needs_baseline = next.needs_baseline;
        let stays = |is_broken: bool| !is_under_way && (!needs_baseline || is_broken);
        next.foreign_services.retain(|service| stays(foreign.has_lost(&service.identity)));
        next.open_ports.retain(|open| stays(ports.is_refused(&open.service)));
    }
}

/// The reads of one Service's endpoints.
#[derive(Debug, Default)]
pub(crate) struct EndpointCheck {
    /// `None` while a read is in flight.
    pub(super) due_at: Option<u64>,
    pub(super) has_result: bool,
    /// The last read found a loss. The next one confirms it, because the endpoints may only have been late.
    pub(super) is_suspect: bool,
    pub(super) is_forbidden: bool,
}

impl EndpointCheck {
    pub(super) fn new(release: &Release, now: u64) -> Self {
        let due_at = Some(if release.needs_baseline { now } else { now + limits::ENDPOINTS_SETTLE_MILLIS });
        // A release that has passed goes on passing until a read says otherwise.
        Self { due_at, has_result: release.has_passed, ..Self::default() }
    }
}

impl Bundle {
    pub(super) fn load_release(&mut self, bytes: &[u8]) {
        self.release.stored = Some(Digest::of(bytes));
        let Some(record) = ReleaseRecord::decode(bytes) else { return };
        for (identity, baseline) in record.objects {
            if let Some(object) = self.objects.get_mut(&identity) {
                object.baseline = baseline;
            }
        }
        if record.release.has_passed {
            self.release.outages.on_spoke_start();
        }
        self.release.state = record.release;
    }

    /// Adds the record to a write of the inventory, if it has changed. A bundle with nothing to compare needs none.
    pub(super) fn write_release(&mut self, name: &str, write: &mut Write) {
        let has_content =
            |object: &ObjectState| !is_default(&Baseline { is_changed: false, ..object.baseline.clone() });
        if self.objects.is_empty() {
            write.deletes.extend(self.release.stored.take().map(|_| ReleaseRecord::key(name)));
        } else if self.release.stored.is_some()
            || self.release.state.rollback.is_some()
            || self.release.state.helm_release.is_some()
            || self.release.state.blocked.is_some()
            || !self.release.state.admission_removals.is_empty()
            || !self.release.state.were_restarting.is_empty()
            || self.has_hook_results()
            || self.objects.values().any(has_content)
        {
            let objects = self.objects.iter().filter(|(_, object)| !is_default(&object.baseline));
            let objects = objects.map(|(identity, object)| (identity.clone(), object.baseline.clone())).collect();
            let bytes = ReleaseRecord::new(self.release.state.clone(), objects).encode();
            let digest = Digest::of(&bytes);
            if self.release.stored.replace(digest) != Some(digest) {
                write.puts.push((ReleaseRecord::key(name), bytes));
            }
        }
    }

    /// A first installation has nothing to be rolled back to.
    fn has_hook_results(&self) -> bool {
        let is_upgrade = self.hooks.run.as_ref().is_some_and(|run| run.event == Some(Event::Upgrade));
        is_upgrade && !self.release.state.hooks_run.is_empty()
    }

    /// Call it if the ledger may lack the last record.
    pub(super) fn distrust_stored_release(&mut self) {
        self.release.stored = self.release.stored.map(|_| Digest::default());
    }

    fn mark_release_unsaved(&mut self, now: u64) {
        if self.release.stored.is_some() || self.has_hook_results() {
            self.mark_unsaved(now);
        }
    }

    /// Call it before the bundle is planned for the release `id`, which has this variant.
    pub(super) fn begin_release(&mut self, id: Digest, variant: Digest, notice: Option<&RolloutNotice>, now: u64) {
        if self.release.state.id == id {
            return;
        }
        let notice = notice.filter(|notice| notice.release == id);
        let previous = std::mem::take(&mut self.release.state);
        let rollback = notice.and_then(|notice| notice.rollback);
        let was_applied = self.targets().all(|(_, object)| object.is_applied());
        let follows_proven = notice.map_or(previous.has_passed, |notice| notice.compared_with == Some(previous.id));
        // An earlier process has begun this release, and has left no record of it.
        let is_under_way = self.planned_inputs.is_none() && self.variant == Some(variant);
        let is_fresh =
            self.installed && rollback.is_none() && follows_proven && (was_applied || previous.rollback.is_none());
        let needs_baseline = !is_under_way && (is_fresh || previous.needs_baseline);
        let mut next = Release { id, rollback, needs_baseline, has_passed: false, ..previous.clone() };
        if is_under_way || rollback.is_none() && (follows_proven || previous.rollback.is_some()) {
            next.hooks_run.clear();
            next.can_revert_hooks = hook_effects::has_rollback_hook(self);
        }
        self.release.carry_over_services(&mut next, is_under_way);
        self.release.state = next;
        self.release.baseline_deadline = None;
        if needs_baseline {
            self.release.admission = AdmissionScope::default();
            self.release.state.admission_removals.clear();
            self.release.state.blocked = None;
        }
        self.compare_restarts(follows_proven, previous.rollback.is_some(), is_under_way, now);
        self.release.outages.on_new_release();
        self.release.failed_log.take_if(|_| rollback.is_none());
        for object in self.objects.values_mut() {
            let is_healthy = object.is_healthy();
            let is_unserved = object.readiness.loss.take().is_some() || !previous.has_passed;
            object.readiness.endpoints = None;
            object.readiness.exposure = None;
            object.readiness.job_note = None;
            object.readiness.has_unknown_port = false;
            if let Some(monitor) = &mut object.readiness.pods {
                monitor.is_stale = notice.is_some_and(|notice| notice.is_soaking);
            }
            object.reset_restarts();
            let baseline = &mut object.baseline;
            baseline.must_resume &= rollback.is_some();
            baseline.symptom.take_if(|_| is_healthy);
            if is_under_way {
                *baseline = Baseline::default();
            } else if needs_baseline {
                baseline.is_changed = false;
                baseline.is_successor = false;
                baseline.cron_job = None;
                baseline.owned.clear();
                baseline.unchecked = None;
                object.readiness.owned = None;
                // Otherwise the release after a failed one could leave the Service down, and pass.
                baseline.served_ports.take_if(|_| !is_unserved);
                baseline.port_targets.take_if(|_| !is_unserved);
            }
        }
        self.mark_release_unsaved(now);
    }

    /// Decides whether the exits that the Pods show now are from before the release, or from an earlier attempt at it.
    fn compare_restarts(&mut self, follows_proven: bool, follows_rollback: bool, is_under_way: bool, now: u64) {
        let release = &mut self.release;
        let is_recent = release.written_at.is_none_or(|at| now < at + limits::SLOW_CRASH_RUN_SECS_MAX * 1_000);
        release.is_fix = self.installed && !is_under_way && (!follows_proven || follows_rollback && is_recent);
        release.reads_earlier_exits = false;
        release.neighbours.is_fresh = !release.is_fix && !is_under_way;
        if release.neighbours.is_fresh {
            self.forget_earlier_exits(now);
        }
    }

    pub(super) fn forget_earlier_exits(&mut self, now: u64) {
        self.release.reads_earlier_exits = true;
        self.objects.values_mut().for_each(ObjectState::forget_earlier_exits);
        if !std::mem::take(&mut self.release.state.were_restarting).is_empty() {
            self.mark_unsaved(now);
        }
    }

    /// A spoke that restarted just after storing a rollback has begun it as an upgrade.
    pub(super) fn resume_rollback(&mut self, notice: &RolloutNotice, now: u64) {
        let Some(rollback) = notice.rollback.filter(|_| self.release.state.rollback.is_none() && !self.is_current())
        else {
            return;
        };
        self.release.state.rollback = Some(rollback);
        let is_unfinished = self.targets().any(|(_, object)| !object.is_applied());
        if let Some(run) = self
            .hooks
            .run
            .as_mut()
            .filter(|run| is_unfinished && !rollback.runs_upgrade_hooks && run.event == Some(Event::Upgrade))
        {
            // The next plan starts another run.
            run.content.clear();
        }
        self.objects.values_mut().for_each(|object| object.requests.retry = None);
        self.invalidate_plan();
        self.mark_unsaved(now);
    }

    /// Records the state before the release, once it is known. Returns whether the release may be applied.
    pub(super) fn take_baseline(&mut self, time: Now) -> bool {
        if !self.release.state.needs_baseline {
            return true;
        }
        let now = time.mono_millis;
        let deadline = *self.release.baseline_deadline.get_or_insert(now + limits::BASELINE_WAIT_MILLIS);
        let is_reading = self.release.has_unchecked_services()
            || self.objects.iter().any(|(identity, object)| is_being_read(identity, object));
        if now < deadline && is_reading {
            self.timer.wake_at(deadline);
            return false;
        }
        for object in self.objects.values_mut() {
            record_baseline(object, time);
            object.readiness.endpoints.take_if(|check| !check.is_forbidden);
        }
        self.release.foreign_services = ForeignServices::default();
        self.release.ports = PortChecks::default();
        self.follow_renamed_service();
        self.release.state.needs_baseline = false;
        self.mark_release_unsaved(now);
        true
    }

    /// The only new Service of a release that removes a working one is its successor.
    fn follow_renamed_service(&mut self) {
        let removed = self
            .objects
            .values()
            .filter(|object| object.target.is_none())
            .find_map(|object| object.baseline.served_ports.clone());
        let mut added = self
            .objects
            .values_mut()
            .filter(|object| !object.exists() && object.target.as_ref().is_some_and(|target| target.service.is_some()));
        if let (Some(successor), None) = (added.next(), added.next()) {
            successor.baseline.served_ports = removed;
        }
    }

    /// New workloads succeed a working one that the release removes from their namespace. Their kinds may be discovered
    /// only after the baseline is taken.
    fn follow_replaced_workloads(&mut self) {
        let removed = self.objects.iter().filter(|(_, object)| {
            object.awaits_pruning()
                && object.judged().lasting_workload().is_some_and(|workload| workload.pods.ready > 0)
        });
        let namespaces: BTreeSet<String> = removed.map(|(identity, _)| identity.namespace.clone()).collect();
        for (identity, object) in self.objects.iter_mut().filter(|(identity, _)| identity.kind.group == "apps") {
            object.baseline.is_successor |= !object.exists() && namespaces.contains(&identity.namespace);
        }
    }

    /// Notes what the release has changed and what has run. Call it after the health of the workloads was updated.
    pub(super) fn observe_release(&mut self, now: u64) {
        let Release { has_passed, needs_baseline, rollback, .. } = self.release.state;
        let is_judging = self.is_judging();
        self.observe_writes(now);
        if self.is_pruning && rollback.is_none() {
            self.follow_replaced_workloads();
        }
        // Changing one custom resource is a way to make another one work, as a MachineConfig does with its pool.
        let changes_resources = self
            .targets()
            .any(|(_, object)| object.live().is_some_and(|live| live.owner.is_some()) && self.changes(object));
        // A change that no object has tried, such as a ConfigMap's, passes only because the broken object works again.
        let rests_on_repair = self.objects.values().any(|object| object.baseline.symptom.is_some())
            && !self.targets().any(|(identity, object)| verdict::has_tried_change(identity, object));
        let mut is_changed = false;
        for object in self.objects.values_mut().filter(|object| object.target.is_some()) {
            object.readiness.is_routine =
                !changes_resources && object.live().is_some_and(|live| live.assessment.is_routine);
            for (_, workload) in object.owned_mut() {
                workload.readiness.has_run |= workload.is_healthy() || workload.judged().is_only_scaling_up();
            }
            if !object.is_applied() {
                if !object.baseline.is_changed {
                    // The record of an unchanged CronJob omits its failed Jobs.
                    object.baseline.cron_job = None;
                }
                object.baseline.is_changed |= !object.is_idle_hook();
                object.baseline.is_unreverted = false;
                object.baseline.must_resume = rollback.is_some() && object.judged().manually_paused().is_some();
                if object.readiness.owned.is_none() {
                    object.baseline.cron_job.iter_mut().for_each(|runs| runs.restart(None));
                }
                continue;
            }
            if object.workload().is_some() && (is_judging || object.readiness.loss.is_some()) {
                object.readiness.loss =
                    (!needs_baseline && object.judged().has_lost_its_nodes()).then_some(Loss::Nodes);
            }
            object.readiness.is_stopped_by_hand = is_judging
                && rollback.is_none()
                && object.baseline.is_changed
                && object.judged().has_new_template()
                && object.judged().is_scaled_to_zero_by_hand();
            object.readiness.has_run |= has_passed
                || object.is_healthy() && !object.readiness.is_stopped_by_hand
                || object.judged().is_only_scaling_up();
            if object.baseline.symptom.is_some() || object.readiness.repaired_at.is_some() {
                let is_fix = rests_on_repair || object.judged().has_change_to_try();
                is_changed |= forget_repaired_symptom(object, is_fix, is_judging, now);
            }
        }
        if hook_effects::record(self) || is_changed {
            self.mark_release_unsaved(now);
        }
    }

    fn observe_writes(&mut self, now: u64) {
        // Until then, a desired object can look obsolete.
        if !self.is_fully_planned() {
            return;
        }
        if self.is_pruning || !self.is_applied() {
            self.release.written_at = Some(now);
        }
        if self.is_judging()
            && self.release.admission.add_changes(&self.objects, &mut self.release.state.admission_removals)
        {
            self.mark_unsaved(now);
        }
    }

    /// Whether a new loss of endpoints or nodes is still the release's doing.
    pub(super) fn is_judging(&self) -> bool {
        self.release.is_soaking || !self.release.state.has_passed
    }

    /// Whether the release changes an object, or the workload that it releases.
    pub(super) fn changes(&self, object: &ObjectState) -> bool {
        let subject = object.target.as_ref().and_then(|target| target.subject.as_deref());
        let inputs = subject.into_iter().flat_map(|subject| subject.configs.iter().chain([&subject.workload]));
        let mut all = inputs.filter_map(|input| self.objects.get(input)).chain([object]);
        all.any(|object| object.baseline.is_changed || !object.is_applied())
    }

    pub(super) fn only_removes(&self) -> bool {
        self.targets().all(|(_, object)| !object.baseline.is_changed)
    }

    pub(super) fn record_pass(&mut self, now: u64) {
        if !std::mem::replace(&mut self.release.state.has_passed, true) {
            self.mark_release_unsaved(now);
        }
    }

    /// Whether everything is applied, and works as far as the release is concerned.
    pub(super) fn has_done_its_part(&self) -> bool {
        let is_done = |object: &ObjectState| {
            object.is_healthy() || matches!(object.judged().standing(), Standing::Works | Standing::Unrelated(_))
        };
        !self.has_pending_hook_phase() && self.is_applied() && self.targets().all(|(_, object)| is_done(object))
    }
}

fn is_being_read(identity: &Identity, object: &ObjectState) -> bool {
    let has_status = || crate::object::health::depth(&identity.kind) == crate::port::Depth::Whole;
    let is_unobserved =
        object.observed == LiveState::Unknown && object.exists() && object.target.is_some() && has_status();
    let has_unread_pods = object
        .judged()
        .pods()
        .is_some_and(|(workload, monitor)| workload.is_observed && !monitor.has_read() && !object.is_healthy());
    let is_unscanned = object.readiness.owned.as_ref().is_some_and(|owned| owned.scanned_at.is_none());
    is_unobserved
        || is_unscanned && !is_cron_job(identity)
        || object.owned().any(|(identity, workload)| is_being_read(identity, workload))
        || object.judged().needs_read_before_update()
        || has_unread_pods && (object.target.is_some() || object.is_owned) && !object.judged().is_paused_by_hand()
        || object.readiness.endpoints.as_ref().is_some_and(|check| !check.has_result)
}

fn record_baseline(object: &mut ObjectState, time: Now) {
    object.baseline.symptom = object.judged().lasting_symptom(time.unix_millis / 1_000).map(Box::new);
    if !object.judged().has_lost_its_nodes() {
        object.baseline.workload = workload_before(object);
    }
    let owned = object.owned_mut().map(|(identity, workload)| {
        record_baseline(workload, time);
        (identity.clone(), workload.baseline.clone())
    });
    object.baseline.owned = owned.collect();
}

pub(super) fn workload_before(object: &ObjectState) -> Option<Box<WorkloadBefore>> {
    let workload = object.workload()?;
    let earlier = object.baseline.workload.as_ref().filter(|_| workload.pods.updated == 0);
    let planned_run_secs = object.judged().pods().and_then(|(_, monitor)| monitor.planned_run_secs());
    Some(Box::new(WorkloadBefore {
        // Young Pods have not exited yet.
        planned_run_secs: planned_run_secs.or_else(|| object.baseline.workload.as_ref()?.planned_run_secs),
        subject: workload.subject,
        placement: workload.template.placement,
        images: earlier.map_or(&workload.template.images, |earlier| &earlier.images).clone(),
        had_pods: workload.pods.desired > 0,
        replicas: workload.pods.desired,
    }))
}

/// A repaired object is no longer "already broken" when it breaks again. A crashing Pod is Healthy for moments, so that needs
/// two of three signs: the release can be the repair, its rollout has ended, and the object has stayed Healthy for a while.
fn forget_repaired_symptom(object: &mut ObjectState, is_fix: bool, is_judging: bool, now: u64) -> bool {
    let is_healthy = object.is_healthy();
    let healthy_since = object.readiness.repaired_at.or(is_healthy.then_some(now));
    let is_repaired = healthy_since.is_some_and(|since| {
        let has_lasted = now >= since + limits::CRASH_RECOVERY_SECS_MAX * 1_000;
        if is_judging { is_fix && has_lasted } else { is_fix || has_lasted }
    });
    let is_forgotten = object.baseline.symptom.take_if(|_| is_repaired).is_some();
    object.readiness.repaired_at = if is_healthy && object.baseline.symptom.is_some() { healthy_since } else { None };
    is_forgotten
}
