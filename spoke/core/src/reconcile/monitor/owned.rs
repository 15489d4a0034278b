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
use crate::reconcile::owned::OwnedWorkloads;
use crate::reconcile::owner_scan::{Found, OwnerScan, Root};
use crate::reconcile::request::Request;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The bundle's release answers for it.
    Released,
    Bystander,
}

impl Role {
    fn of(owned: &OwnedWorkloads) -> Self {
        if owned.is_bystander { Self::Bystander } else { Self::Released }
    }
}

fn current_role(object: &ObjectState) -> Option<Role> {
    object.readiness.owned.as_deref().map(Role::of)
}

impl Monitor<'_> {
    pub(in crate::reconcile) fn check_owners(&mut self) {
        let (now, unix_secs) = (self.now, self.env.cx.time().unix_millis / 1_000);
        let bundle = &mut *self.bundle;
        let owners = bundle.objects.iter().filter(|(_, object)| {
            object.readiness.owned.is_some() || object.live().is_some_and(|live| live.owner.is_some())
        });
        let roles = owners.map(|(identity, object)| (identity.clone(), role(bundle, identity, object)));
        let mut next = None;
        for (identity, role) in Vec::from_iter(roles) {
            let Some(object) = bundle.objects.get_mut(&identity) else { continue };
            object.readiness.owned.take_if(|owned| role != Some(Role::of(owned)));
            let due_at = match role {
                Some(Role::Released) => follow(&identity, object, now, unix_secs),
                Some(Role::Bystander) => {
                    Some(object.readiness.owned.get_or_insert_with(|| Box::new(OwnedWorkloads::of_bystander())).due_at)
                }
                None => None,
            };
            if let Some(due_at) = due_at
                && next.as_ref().is_none_or(|(first, _)| due_at < *first)
            {
                next = Some((due_at, identity));
            }
        }
        leave_shared_workloads(bundle);
        match next {
            None => bundle.release.ancestry.clear(),
            Some(_) if bundle.release.is_scanning => {}
            Some((due_at, _)) if due_at > now => bundle.timer.wake_at(due_at),
            Some((_, identity)) => self.start_scan(&identity),
        }
    }

    /// It also serves the other owners with the same role whose workloads are in the same namespace.
    fn start_scan(&mut self, due: &Identity) {
        let Some(namespace) =
            self.object(due).and_then(|object| Some(object.live()?.owner.as_ref()?.namespace.clone()))
        else {
            return;
        };
        if !self.admit() {
            return;
        }
        let role = self.object(due).and_then(current_role);
        let followed = self.bundle.objects.iter().filter(|(_, object)| current_role(object) == role);
        let roots = followed.filter_map(|(identity, object)| {
            let live = object.live()?;
            Some(Root {
                identity: identity.clone(),
                desired_digest: object.desired_digest,
                was_applied: object.is_applied(),
                is_bystander: role == Some(Role::Bystander),
                uid: live.uid.clone(),
                owner: live.owner.as_deref().filter(|owner| owner.namespace == namespace)?.clone(),
                found: Found::default(),
            })
        });
        let roots = roots.collect();
        let deletions_until =
            self.object(due).and_then(|object| object.readiness.owned.as_ref()?.deletions_until.clone());
        let ancestry = std::mem::take(&mut self.bundle.release.ancestry);
        let mut scan = Box::new(OwnerScan::new(namespace, roots, ancestry, self.now));
        scan.deletions_until = deletions_until;
        self.continue_scan(scan);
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
        let is_judging = bundle.is_judging();
        let written_at = bundle.release.written_at.max(bundle.release.neighbours.written_at);
        let written_at = written_at.map_or(0, |at| unix_secs.saturating_sub((self.now - at) / 1_000));
        bundle.release.is_scanning = false;
        // Otherwise the next scan would not notice that an owner may still not be read.
        bundle.release.ancestry = if scan.forbidden.is_empty() { scan.ancestry } else { <_>::default() };
        // A namespace with many objects is read less often.
        let intervals = scan.pages.div_ceil(limits::OWNER_SCAN_PAGES).max(1) as u64;
        for Root { identity, desired_digest, was_applied, is_bystander, mut found, .. } in scan.roots {
            found.workloads.retain(|workload, _| !bundle.objects.contains_key(workload));
            let Some(ObjectState { readiness, baseline, desired_digest: wanted, .. }) =
                bundle.objects.get_mut(&identity)
            else {
                continue;
            };
            let Some(owned) = readiness.owned.as_mut() else { continue };
            if *wanted != desired_digest || owned.is_bystander != is_bystander {
                continue;
            }
            let interval = if is_bystander { limits::BYSTANDER_SCAN_MILLIS } else { limits::OWNER_SCAN_MILLIS };
            owned.due_at = self.now + interval * intervals;
            if !is_complete {
                continue;
            }
            owned.scanned_at = Some(scan.started_at);
            owned.deletions_until.clone_from(&scan.deletions_until);
            if let Some(from) = owned.current_from.filter(|_| !owned.is_current()) {
                owned.due_at = from;
            }
            let context = JobContext {
                outages: &bundle.release.outages,
                is_changed: !is_bystander && (baseline.is_changed || !is_cron_job(&identity)),
                changes_admission: bundle.release.admission.covers(&identity.namespace),
                written_at,
                is_judging,
                was_blocked: is_bystander && bundle.release.neighbours.suspects.contains(&identity),
            };
            let before = (baseline.cron_job.clone(), baseline.unchecked.clone());
            if was_applied {
                owned.on_jobs(&mut found, baseline, &context);
            }
            if !is_bystander {
                baseline.unchecked = if was_applied { unchecked(&scan.forbidden, &found, baseline) } else { None };
                owned.recreations.on_scan(&found.workloads, was_applied, self.now);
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

/// `None` if the object is not followed.
fn role(bundle: &Bundle, identity: &Identity, object: &ObjectState) -> Option<Role> {
    if object.target.is_none() || object.live().is_none_or(|live| live.owner.is_none()) {
        return None;
    }
    let release = &bundle.release;
    let current = current_role(object);
    // The rollout goes on while the hub is unreachable.
    let has_begun = current == Some(Role::Released) || !object.baseline.owned.is_empty();
    let is_judged = release.is_soaking || !release.state.has_passed && (release.state.rollback.is_some() || has_begun);
    // Any release can keep a CronJob from starting, for example by using up a quota.
    if is_judged && (bundle.changes(object) || is_cron_job(identity)) {
        return Some(Role::Released);
    }
    if object.judged().has_trouble_behind() {
        return current.or(Some(Role::Released));
    }
    let is_watched = release.is_watched() || release.neighbours.admission.covers(&identity.namespace);
    let can_tell = object.is_applied() && (current == Some(Role::Bystander) || object.is_healthy());
    (is_watched && can_tell && !release.state.needs_baseline).then_some(Role::Bystander)
}

/// A workload can be behind a changed resource and a bystander, as a broker is behind its Kafka and its node pool.
fn leave_shared_workloads(bundle: &mut Bundle) {
    let released = bundle.objects.values().filter(|object| current_role(object) == Some(Role::Released));
    let taken: BTreeSet<Identity> =
        released.flat_map(ObjectState::owned).map(|(identity, _)| identity.clone()).collect();
    if taken.is_empty() {
        return;
    }
    let all = bundle.objects.values_mut().filter_map(|object| object.readiness.owned.as_mut());
    for owned in all.filter(|owned| owned.is_bystander) {
        owned.workloads.retain(|identity, _| !taken.contains(identity));
    }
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
