//! Reads the Jobs of changed CronJobs during a soak, and after it for as long as they fail.

use std::collections::BTreeMap;

use proto_model::{Digest, GroupKind, Identity};

use super::Monitor;
use crate::limits;
use crate::port::{Kind, Op, Outcome, PageQuery, Reason};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::cron_jobs::{CronJobCheck, JobScan};
use crate::reconcile::request::{Request, into_failure};

impl Monitor<'_> {
    pub(in crate::reconcile) fn check_cron_jobs(&mut self) {
        let bundle = &mut *self.bundle;
        for identity in due_cron_jobs(bundle, self.now) {
            if !self.admit() {
                return;
            }
            self.list_jobs(identity, JobScan::default(), None);
        }
    }

    fn list_jobs(&mut self, identity: Identity, scan: JobScan, page: Option<String>) {
        let Some(object) = self.object_mut(&identity) else { return };
        object.readiness.cron_job.iter_mut().for_each(|check| check.due_at = None);
        let desired_digest = object.desired_digest;
        let query = PageQuery {
            kind: Kind { kind: GroupKind::of("batch/v1", "Job"), version: "v1".into() },
            namespace: identity.namespace.clone(),
            labels: BTreeMap::new(),
            fields: BTreeMap::new(),
            page,
        };
        let request = Request::Jobs { bundle: self.name.to_owned(), identity, desired_digest, scan };
        self.send(request, Op::ListPage(query));
    }

    pub(in crate::reconcile) fn on_jobs(
        &mut self,
        identity: Identity,
        desired_digest: Digest,
        mut scan: JobScan,
        outcome: Outcome,
    ) {
        let bundle = &mut *self.bundle;
        let Some(object) = bundle.objects.get_mut(&identity) else { return };
        let Some(check) = object.readiness.cron_job.as_mut().filter(|_| object.desired_digest == desired_digest) else {
            return;
        };
        let Outcome::Page { items, next } = outcome else {
            check.is_forbidden = into_failure(outcome).reason == Reason::Forbidden;
            let delay =
                if check.is_forbidden { limits::POD_READ_FORBIDDEN_MILLIS } else { limits::CRON_JOB_READ_MILLIS };
            check.due_at = Some(self.now + delay);
            return;
        };
        scan.add_page(object.tracked.uid.as_deref().unwrap_or_default(), &items);
        if next.is_some() && scan.pages < limits::POD_PAGES_MAX {
            return self.list_jobs(identity, scan, next);
        }
        check.is_forbidden = false;
        // A namespace with many Jobs is read less often.
        check.due_at = Some(self.now + limits::CRON_JOB_READ_MILLIS * scan.pages as u64);
        let before = object.baseline.cron_job.clone();
        let runs = object.baseline.cron_job.get_or_insert_with(|| Box::new(scan.baseline()));
        check.on_read(scan, runs, &bundle.release.outages);
        if object.baseline.cron_job != before {
            bundle.mark_unsaved(self.now);
        }
    }
}

/// Starts and ends the checks, and returns the CronJobs to read now.
fn due_cron_jobs(bundle: &mut Bundle, now: u64) -> Vec<Identity> {
    let mut due = Vec::new();
    for (identity, object) in bundle.objects.iter_mut().filter(|(identity, _)| identity.kind.is("batch", "CronJob")) {
        let is_changed = object.target.is_some() && object.baseline.is_changed && object.is_applied();
        let has_failed = object.readiness.cron_job.as_ref().is_some_and(|check| check.failure().is_some());
        if !is_changed || !(bundle.release.is_soaking || has_failed) {
            object.readiness.cron_job = None;
            continue;
        }
        match object.readiness.cron_job.get_or_insert_with(|| Box::new(CronJobCheck::due(now))).due_at {
            Some(at) if at <= now => due.push(identity.clone()),
            Some(at) => bundle.timer.wake_at(at),
            None => {}
        }
    }
    due
}
