//! Classifies an object's failure: how soon the hub may act on it, and whether anything else can have caused it.

use proto_model::{Identity, ProblemReason};

use super::{Judgement, Loss, Standing};
use crate::limits;
use crate::object::health::pods::{Cause, Controller};
use crate::object::pod::PlannedExits;
use crate::object::progressive;
use crate::reconcile::exposure::Exposure;

impl Judgement<'_> {
    /// Whether `crashGrace` applies. A canary needs a long deadline, and its abort is final.
    pub(crate) fn is_crashing_update(self, identity: &Identity) -> bool {
        let is_canary = (progressive::is_canary(&identity.kind) || progressive::is_rollout(&identity.kind))
            && self.has_change_to_try();
        let is_known = is_canary
            || [self, self.culprit()].into_iter().any(|object| object.keeps_crashing() || object.is_outage())
            || self.object.readiness.loss.is_some()
            || self.recreations().is_some_and(|recreations| recreations.is_crash_loop())
            || self.job_check().is_some_and(|check| check.keeps_failing());
        is_known && self.standing() == Standing::Fails
    }

    /// One crashing Pod of an unchanged template may be its node's fault.
    fn keeps_crashing(self) -> bool {
        self.diagnosis().is_some_and(|diagnosis| diagnosis.is_crashing_update)
            && (self.has_new_template() || self.pods().is_some_and(|(_, monitor)| !monitor.facts().has_working))
    }

    /// Whether it had ready Pods and has none. Unless a Service misses them, the release must have changed them.
    pub(super) fn is_outage(self) -> bool {
        let Some((workload, monitor)) = self.pods() else { return false };
        let facts = monitor.facts();
        let is_slow_start = match monitor.cause() {
            _ if facts.has_lost_readiness => false,
            Some(Cause::Starting) => true,
            // Only a Deployment can declare how long it may take.
            Some(Cause::NotReady) => facts.awaits_startup_probe || workload.controller != Controller::Deployment,
            _ => false,
        };
        let is_down = self.exposure() == Exposure::Unserved || workload.is_down() && self.has_new_template();
        is_down && monitor.ran_before() && !is_slow_start
    }

    /// Whether no other bundle or workload can have caused its trouble.
    pub(crate) fn is_own_fault(self) -> bool {
        self.culprit().has_own_fault()
    }

    fn has_own_fault(self) -> bool {
        match (self.object.readiness.loss, self.finding()) {
            (Some(Loss::Nodes), _) => true,
            (Some(Loss::Selection | Loss::Port | Loss::PortNumber), _) => self.object.baseline.is_changed,
            (_, Some(finding)) if finding.cause == Cause::ImagePull => {
                self.object.baseline.is_changed && self.has_new_image() && !self.object.readiness.has_run
            }
            (_, finding) => {
                finding.is_some_and(|finding| finding.is_over_limit || finding.fits_no_node && self.has_new_placement())
            }
        }
    }

    fn has_new_image(self) -> bool {
        let both = self.object.workload().zip(self.object.baseline.workload.as_ref());
        both.is_none_or(|(workload, before)| !workload.template.images.is_subset(&before.images))
    }

    /// Whether it is a Job or hook Pod that makes no further attempt.
    pub(crate) fn has_failed_for_good(self) -> bool {
        self.object.is_applied()
            && self.reason() == Some(ProblemReason::JobFailed)
            && self.object.readiness.owned.is_none()
    }

    /// Whether it worked before the release, or replaces a workload that did.
    pub(crate) fn has_predecessor(self) -> bool {
        let had_pods = self.object.baseline.workload.as_ref().is_some_and(|before| before.had_pods);
        self.object.baseline.is_successor || had_pods && self.object.baseline.symptom.is_none()
    }

    /// Unless it declares them, a new template may exit with 0 only as its predecessor did, and so may a watched container
    /// with a probe. A crash loop during the soak still counts as one afterwards.
    pub(crate) fn planned_exits(self, is_judging: bool, is_watched: bool) -> Option<PlannedExits> {
        if self.lasting_workload()?.template.declares_planned_exits {
            return Some(PlannedExits { run_secs_min: limits::PLANNED_RUN_SECS_MIN, suspects_probes: false });
        }
        let is_crashing = self.pods().is_some_and(|(_, monitor)| {
            monitor.cause().is_some_and(Cause::is_exit) && monitor.planned_run_secs().is_none()
        });
        let is_update = self.object.is_applied() && self.has_new_template() && self.has_predecessor();
        let mut run_secs_min = limits::PLANNED_RUN_SECS_MIN;
        if is_update && (is_judging || is_crashing) {
            let before = self.object.baseline.workload.as_ref()?.planned_run_secs?;
            run_secs_min = run_secs_min.max(before / limits::PLANNED_RUN_FACTOR);
        }
        let is_new_habit = self.pods().is_some_and(|(_, monitor)| {
            let keeps_exiting = monitor.finding().is_some_and(|finding| finding.is_clean_exit);
            monitor.was_quiet() && monitor.planned_run_secs().is_none() && (is_watched || keeps_exiting)
        });
        Some(PlannedExits { run_secs_min, suspects_probes: is_new_habit || self.exposure() != Exposure::Unselected })
    }

    /// Whether it is a worker that a rollout is about to change. Only its Pods show whether it exits by design.
    pub(crate) fn needs_read_before_update(self) -> bool {
        let is_unread = self.pods().is_some_and(|(workload, monitor)| {
            let is_stale = if self.object.is_owned { monitor.awaits_first_read() } else { monitor.is_stale };
            is_stale && workload.is_observed && !workload.is_idle && !workload.is_job()
        });
        is_unread
            && (self.object.is_owned || self.object.target.is_some() && !self.object.is_applied())
            && self.exposure() == Exposure::Unselected
    }
}
