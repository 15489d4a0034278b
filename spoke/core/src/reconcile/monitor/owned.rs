//! Decides which custom resources and CronJobs are followed, and runs the scans for their workloads, one at a time.

use std::collections::BTreeSet;

use proto_model::{Health, Identity};

use super::Monitor;
use crate::ledger::release::{Baseline, Unchecked};
use crate::limits;
use crate::object::health;
use crate::object::workload_owner::is_cron_job;
use crate::port::Outcome;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::job_events::JobContext;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::owner_scan::{Found, OwnerScan, Root};
use crate::reconcile::request::Request;

impl Monitor<'_> {
    pub(in crate::reconcile) fn check_owners(&mut self) {
        let (now, unix_secs) = (self.now, self.env.cx.time().unix_millis / 1_000);
        let bundle = &mut *self.bundle;
        let owners = bundle.objects.iter().filter(|(_, object)| {
            object.readiness.owned.is_some() || object.live().is_some_and(|live| live.owner.is_some())
        });
        let owners =
            Vec::from_iter(owners.map(|(identity, object)| (identity.clone(), is_followed(bundle, identity, object))));
        let mut next = None;
        for (identity, is_followed) in owners {
            let Some(object) = bundle.objects.get_mut(&identity) else { continue };
            if !is_followed {
                object.readiness.owned = None;
            } else if let Some(due_at) = follow(&identity, object, now, unix_secs)
                && next.as_ref().is_none_or(|(first, _)| due_at < *first)
            {
                next = Some((due_at, identity));
            }
        }
        match next {
            None => bundle.release.ancestry.clear(),
            Some(_) if bundle.release.is_scanning => {}
            Some((due_at, _)) if due_at > now => bundle.timer.wake_at(due_at),
            Some((_, identity)) => self.start_scan(&identity),
        }
    }

    /// It also serves the other owners whose workloads are in the same namespace.
    fn start_scan(&mut self, due: &Identity) {
        let Some(namespace) =
            self.object(due).and_then(|object| Some(object.live()?.owner.as_ref()?.namespace.clone()))
        else {
            return;
        };
        if !self.admit() {
            return;
        }
        let followed = self.bundle.objects.iter().filter(|(_, object)| object.readiness.owned.is_some());
        let roots = followed.filter_map(|(identity, object)| {
            let live = object.live()?;
            Some(Root {
                identity: identity.clone(),
                desired_digest: object.desired_digest,
                was_applied: object.is_applied(),
                uid: live.uid.clone(),
                owner: live.owner.as_deref().filter(|owner| owner.namespace == namespace)?.clone(),
                found: Found::default(),
            })
        });
        let roots = roots.collect();
        let ancestry = std::mem::take(&mut self.bundle.release.ancestry);
        self.continue_scan(Box::new(OwnerScan::new(namespace, roots, ancestry, self.now)));
    }

    fn continue_scan(&mut self, mut scan: Box<OwnerScan>) {
        let Some(op) = scan.next_request() else { return self.finish_scan_of_owners(*scan, true) };
        if !self.may_act() {
            return self.finish_scan_of_owners(*scan, false);
        }
        self.bundle.release.is_scanning = true;
        self.send(Request::Owned { bundle: self.name.to_owned(), scan }, op);
    }

    pub(in crate::reconcile) fn on_owner_scan(&mut self, mut scan: Box<OwnerScan>, outcome: Outcome) {
        if scan.on_response(outcome) { self.continue_scan(scan) } else { self.finish_scan_of_owners(*scan, false) }
    }

    fn finish_scan_of_owners(&mut self, scan: OwnerScan, is_complete: bool) {
        let unix_secs = self.env.cx.time().unix_millis / 1_000;
        let bundle = &mut *self.bundle;
        let written_at = bundle.release.written_at.map_or(0, |at| unix_secs.saturating_sub((self.now - at) / 1_000));
        bundle.release.is_scanning = false;
        // Otherwise the next scan would not notice that an owner may still not be read.
        bundle.release.ancestry = if scan.forbidden.is_empty() { scan.ancestry } else { <_>::default() };
        // A namespace with many objects is read less often.
        let interval = limits::OWNER_SCAN_MILLIS * scan.pages.div_ceil(limits::OWNER_SCAN_PAGES).max(1) as u64;
        for Root { identity, desired_digest, was_applied, mut found, .. } in scan.roots {
            found.workloads.retain(|workload, _| !bundle.objects.contains_key(workload));
            let Some(ObjectState { readiness, baseline, desired_digest: wanted, .. }) =
                bundle.objects.get_mut(&identity)
            else {
                continue;
            };
            let Some(owned) = readiness.owned.as_mut().filter(|_| *wanted == desired_digest) else { continue };
            owned.due_at = self.now + interval;
            if !is_complete {
                continue;
            }
            owned.scanned_at = Some(scan.started_at);
            if let Some(from) = owned.current_from.filter(|_| !owned.is_current()) {
                owned.due_at = from;
            }
            let before = (baseline.cron_job.clone(), baseline.unchecked.take());
            if was_applied {
                baseline.unchecked = unchecked(&scan.forbidden, &found, baseline);
                let context = JobContext {
                    outages: &bundle.release.outages,
                    is_changed: baseline.is_changed || !is_cron_job(&identity),
                    changes_admission: bundle.release.changes_admission,
                    written_at,
                    now: unix_secs,
                };
                owned.on_jobs(&mut found, baseline, &context);
                readiness.job_note.clone_from(&owned.jobs.events.note);
            }
            owned.on_workloads(found.workloads, baseline);
            if (&baseline.cron_job, &baseline.unchecked) != (&before.0, &before.1) {
                bundle.mark_unsaved(self.now);
            }
        }
    }
}

fn unchecked(forbidden: &BTreeSet<String>, found: &Found, owner: &Baseline) -> Option<Box<Unchecked>> {
    let reason = if !forbidden.is_empty() {
        Unchecked::Forbidden(forbidden.clone())
    } else if found.is_incomplete {
        Unchecked::TooMany
    } else if found.workloads.is_empty() && !owner.owned.is_empty() {
        Unchecked::NoneLeft
    } else {
        return None;
    };
    Some(Box::new(reason))
}

fn is_followed(bundle: &Bundle, identity: &Identity, object: &ObjectState) -> bool {
    let release = &bundle.release;
    // The rollout goes on while the hub is unreachable.
    let has_begun = object.readiness.owned.is_some() || !object.baseline.owned.is_empty();
    let is_judged = release.is_soaking || !release.state.has_passed && (release.state.rollback.is_some() || has_begun);
    let is_owner = object.target.is_some() && object.live().is_some_and(|live| live.owner.is_some());
    // Any release can keep a CronJob from starting, for example by using up a quota.
    let is_affected = bundle.changes(object) || is_cron_job(identity);
    is_owner && (is_judged && is_affected || object.judged().has_trouble_behind())
}

/// Returns when its workloads are to be read next.
fn follow(identity: &Identity, object: &mut ObjectState, now: u64, unix_secs: u64) -> Option<u64> {
    let is_applied = object.is_applied();
    let is_settled = is_applied && object.judged().own_health().0 == Health::Healthy;
    let owned = object.readiness.owned.get_or_insert_default();
    if !is_cron_job(identity) && (!is_applied || owned.changed_at.is_none()) {
        owned.changed_at = Some(unix_secs.saturating_sub(limits::OWNER_JOB_SLACK_SECS));
    }
    owned.remember_job_failures();
    if !is_applied {
        owned.on_owner_changed();
        object.baseline.cron_job.iter_mut().for_each(|runs| runs.restart(owned.changed_at));
    }
    if !is_settled {
        owned.current_from = None;
    } else if owned.current_from.is_none() {
        // A status need not show that the operator has yet to act.
        let may_lag = !is_cron_job(identity) && (!owned.workloads.is_empty() || !health::gets_status(&identity.kind));
        // Another scan may have begun in this millisecond, before the change.
        let from =
            (now + if may_lag { limits::OWNER_SETTLE_MILLIS } else { 0 }).max(owned.scanned_at.map_or(0, |at| at + 1));
        (owned.current_from, owned.due_at) = (Some(from), from);
    }
    // The Jobs of a CronJob need no baseline.
    (is_applied || !is_cron_job(identity)).then_some(owned.due_at)
}
