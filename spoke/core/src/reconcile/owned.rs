//! The workloads behind the custom resources and CronJobs that a rollout watches.
//!
//! Each gets an [`ObjectState`] of its own, with a baseline and a Pod monitor, so the rules for a bundle's own workloads
//! judge it. Its owner then has the worse of its own standing and theirs.
//!
//! Example: the release changes the image in `Prometheus/main`, whose status stays `Available`.
//!
//! | StatefulSet `prometheus-main` | the standing of `Prometheus/main` |
//! |---|---|
//! | has not been read since the change | `Waits` |
//! | its new Pod crashes | `Fails` |
//! | it crashed in the same way before the release | `Untried(AlreadyBroken)` |
//!
//! A *bystander* is an owner that the release does not change. Its status speaks for it, so behind it only two things count:
//! containers that begin to exit, and Jobs that the API server begins to refuse.
//!
//! **Invariant:** nothing is read outside a rollout, unless something that was found in it still fails.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Health, Identity, ProblemReason};

use super::job_events::JobContext;
use super::job_runs::JobCheck;
use super::object_state::{Judgement, ObjectState, Standing};
use super::owner_scan::Found;
use super::recreations::Recreations;
use super::release::workload_before;
use crate::ledger::release::{Baseline, CronJobRuns};
use crate::object::diff::{LiveState, LiveSummary};
use crate::object::health::pods::Finding;

#[derive(Debug, Default)]
pub(crate) struct OwnedWorkloads {
    /// With the unfinished Jobs that have the change.
    pub(super) workloads: BTreeMap<Identity, ObjectState>,
    pub(super) jobs: JobCheck,
    pub(super) recreations: Recreations,
    jobs_created_at: BTreeMap<Identity, u64>,
    /// The last failure of each. Its Pod may be gone before a scan finds that the Job has ended.
    job_failures: BTreeMap<Identity, String>,
    /// Unfinished Jobs from before the change. If they fail, they only get a note.
    abandoned_jobs: BTreeSet<Identity>,
    /// When the owner was last seen without its change, in Unix seconds. `None` for a CronJob.
    pub(super) changed_at: Option<u64>,
    pub(super) is_bystander: bool,
    /// The ledger has the record of another owner's Jobs.
    bystander_runs: Option<Box<CronJobRuns>>,
    /// See [`super::owner_scan::OwnerScan::deletions_until`].
    pub(super) deletions_until: Option<String>,
    pub(super) due_at: u64,
    /// When the last complete scan began.
    pub(super) scanned_at: Option<u64>,
    /// A scan from this time on shows what the operator has made of the change. `None` until the owner is Healthy with it.
    pub(super) current_from: Option<u64>,
}

impl OwnedWorkloads {
    pub(super) fn of_bystander() -> Self {
        Self { is_bystander: true, ..Self::default() }
    }

    pub(super) fn is_current(&self) -> bool {
        self.current_from.is_some() && self.scanned_at >= self.current_from
    }

    pub(super) fn on_owner_changed(&mut self) {
        self.abandoned_jobs.extend(std::mem::take(&mut self.jobs_created_at).into_keys());
        self.jobs = JobCheck::default();
        self.job_failures.clear();
        self.recreations.on_owner_changed();
    }

    pub(super) fn remember_job_failures(&mut self) {
        let failing = self
            .counting()
            .filter_map(|(identity, job)| Some((identity.clone(), job.failed_attempt()?.message.to_string())));
        self.job_failures.extend(Vec::from_iter(failing));
    }

    /// Judges the Jobs of an owner that has its change. Leaves only those in `found` that are to be followed.
    pub(super) fn on_jobs(&mut self, found: &mut Found, owner: &mut Baseline, context: &JobContext<'_>) {
        let outages = context.outages;
        for (identity, cause) in self.job_failures.extract_if(.., |identity, _| !found.workloads.contains_key(identity))
        {
            // An operator's deleted Job counts by its last status instead.
            let created_at = self.jobs_created_at.get(&identity).copied().filter(|_| self.changed_at.is_none());
            found.jobs.add_failing(&identity.name, created_at, cause);
        }
        let runs = if self.is_bystander { &mut self.bystander_runs } else { &mut owner.cron_job };
        let runs = runs.get_or_insert_with(|| match context.was_blocked {
            true => Box::new(CronJobRuns { counted_after: Some(0), ..CronJobRuns::default() }),
            false => Box::new(found.jobs.baseline(self.changed_at)),
        });
        if self.changed_at.is_some() {
            self.jobs.add_deleted(&mut found.jobs, runs, context.is_judging);
        }
        if !context.is_changed {
            // Such an owner is judged only by whether its Jobs can start.
            found.jobs.ignore_failed_jobs();
            found.jobs_created_at.clear();
        }
        self.jobs.on_read(&found.jobs, runs, outages);
        self.jobs.events.on_read(&found.jobs.events, runs, context);
        let earlier = found.jobs_created_at.iter().filter(|(_, created_at)| runs.is_earlier(**created_at));
        self.abandoned_jobs = earlier.map(|(identity, _)| identity.clone()).collect();
        found.jobs_created_at.retain(|_, created_at| runs.counts(*created_at, outages));
        self.jobs_created_at = std::mem::take(&mut found.jobs_created_at);
    }

    pub(super) fn on_workloads(&mut self, found: BTreeMap<Identity, LiveSummary>, owner: &Baseline) {
        let mut earlier = std::mem::take(&mut self.workloads);
        for (identity, live) in found {
            let is_followed = self.jobs_created_at.contains_key(&identity) || self.abandoned_jobs.contains(&identity);
            if identity.kind.kind == "Job" && !is_followed {
                continue;
            }
            let known = earlier.remove(&identity);
            let is_new = known.is_none();
            let mut object = known.unwrap_or_else(|| first_state(&identity, owner));
            let subject = object.workload().map(|workload| workload.subject);
            object.readiness.has_run &= subject == live.workload.as_ref().map(|workload| workload.subject);
            object.tracked.uid = Some(live.uid.clone());
            object.observed = LiveState::Live(live);
            if is_new && self.is_bystander {
                object.baseline = Baseline { workload: workload_before(&object), ..Baseline::default() };
            }
            self.workloads.insert(identity, object);
        }
        self.abandoned_jobs.retain(|identity| self.workloads.contains_key(identity));
    }

    fn counting(&self) -> impl Iterator<Item = (&Identity, Judgement<'_>)> {
        let current = self.workloads.iter().filter(|(identity, _)| !self.abandoned_jobs.contains(identity));
        current.map(|(identity, object)| (identity, object.judged())).filter(|(_, object)| {
            if self.is_bystander {
                return object.has_begun_to_exit();
            }
            // A Job is Progressing for as long as it runs.
            !object.is_running_job() || object.failed_attempt().is_some()
        })
    }

    fn may_have_stuck_job(&self) -> bool {
        let mut jobs = self.abandoned_jobs.iter().filter_map(|identity| self.workloads.get(identity));
        jobs.any(|job| {
            job.judged().failed_attempt().is_some()
                || job.judged().pods().is_none_or(|(_, pods)| pods.awaits_first_read())
        })
    }

    /// A Job that cannot start is never cleaned up, and can block the next run of its CronJob.
    pub(super) fn abandoned_job_note(&self) -> Option<String> {
        self.abandoned_jobs.iter().find_map(|identity| {
            let cause = &self.workloads.get(identity)?.judged().failed_attempt()?.message;
            Some(format!(
                "still has the Job {} from before the release, which may block others; delete it: {cause}",
                identity.name
            ))
        })
    }
}

fn first_state(identity: &Identity, owner: &Baseline) -> ObjectState {
    let before = owner.owned.iter().find(|(known, _)| known == identity).map(|(_, baseline)| baseline.clone());
    let mut baseline = before.unwrap_or_else(|| {
        // Some operators create a workload for each revision.
        let has_worked = |baseline: &Baseline| baseline.symptom.is_none();
        let is_successor = owner.owned.iter().any(|(known, before)| known.kind == identity.kind && has_worked(before));
        Baseline { is_successor, ..Baseline::default() }
    });
    baseline.is_changed = true;
    let mut object = ObjectState { is_owned: true, is_from_ledger: true, baseline, ..ObjectState::default() };
    object.tracked.applied = Some(object.desired_digest);
    object.tracked.version = "v1".into();
    object
}

impl ObjectState {
    pub(super) fn owned(&self) -> impl Iterator<Item = (&Identity, &Self)> {
        self.readiness.owned.iter().flat_map(|owned| &owned.workloads)
    }

    pub(super) fn owned_mut(&mut self) -> impl Iterator<Item = (&Identity, &mut Self)> {
        self.readiness.owned.iter_mut().flat_map(|owned| &mut owned.workloads)
    }
}

impl<'a> Judgement<'a> {
    /// The workloads behind it that count.
    pub(super) fn behind(self) -> impl Iterator<Item = Self> {
        self.object.readiness.owned.iter().flat_map(|owned| owned.counting()).map(|(_, workload)| workload)
    }

    /// The workload behind it that is worse off, or else the object itself.
    pub(super) fn culprit(self) -> Self {
        if self.object.readiness.owned.is_none() {
            return self;
        }
        let rank = |object: &Self| {
            let health = object.own_health().0;
            let names_cause = object.finding().is_some_and(|finding| !finding.cause.is_routine());
            (object.own_standing().severity(), health != Health::Healthy, health == Health::Degraded, names_cause)
        };
        // The last of equals wins.
        self.behind().chain([self]).max_by_key(rank).unwrap_or(self)
    }

    pub(super) fn job_check(self) -> Option<&'a JobCheck> {
        self.object.readiness.owned.as_ref().map(|owned| &owned.jobs)
    }

    pub(super) fn recreations(self) -> Option<&'a Recreations> {
        self.object.readiness.owned.as_ref().map(|owned| &owned.recreations)
    }

    pub(super) fn job_problem(self) -> Option<(Health, ProblemReason, &'a str)> {
        self.job_check()?.problem()
    }

    fn has_begun_to_exit(self) -> bool {
        let was_quiet = self.has_new_template() || self.pods().is_some_and(|(_, monitor)| monitor.was_quiet());
        was_quiet && self.finding().is_some_and(|finding| finding.cause.is_exit())
    }

    fn failed_attempt(self) -> Option<&'a Finding> {
        self.finding().filter(|finding| self.is_running_job() && !finding.cause.is_routine())
    }

    /// Whether it must be followed beyond its rollout.
    pub(super) fn has_trouble_behind(self) -> bool {
        self.job_problem().is_some()
            || self.recreations().and_then(Recreations::problem).is_some()
            || self.is_unanalysed()
            || self.object.readiness.owned.as_ref().is_some_and(|owned| owned.may_have_stuck_job())
            || self
                .behind()
                .any(|workload| !matches!(workload.own_standing(), Standing::Works | Standing::Unrelated(_)))
    }
}
