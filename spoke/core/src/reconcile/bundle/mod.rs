//! Reconciles one bundle: computes its next steps, sends their requests and handles the responses.
//!
//! A pass visits every object of the bundle. To keep large bundles cheap, steps that exceed the request limit are queued, and a
//! routine response only starts the next queued step. The next full pass runs when the queue is empty.

mod adopt;
mod apply;
mod autoscaler;
pub(super) mod chart_job;
mod cron_jobs;
mod desired;
mod endpoints;
mod get;
mod hooks;
mod marks;
mod paused;
mod pods;
mod preflight;
mod prune;
mod readiness;
pub(super) mod reclaim;
mod revert;
mod shared_crds;
mod single_write;
mod steps;
mod update;
mod upgrade;

use proto_model::assign::Entry;
use proto_model::report::ProblemReason;
use proto_model::verdict::RolloutNotice;
use proto_model::{Identity, Permit, name as names};

use super::bundle_state::{Bundle, Bundles, Step};
use super::discovery::Discovery;
use super::nodes::NodeMonitor;
use super::object_state::ObjectState;
use super::ownership::{self, Owners};
use super::permit::PruneScope;
use super::queue::WorkQueue;
use super::request::{Action, Request};
use super::scheduler::RequestScheduler;
use super::watches::Watches;
use super::{cross_checks, dependencies, outages, permit};
use crate::backend::Env;
use crate::ledger::Ledger;
use crate::object::diff::SyncAction;
use crate::port::{Failure, Live, Op, Outcome};
use crate::retry_state::{Operation, RetryState};
use crate::{limits, suspension};
use steps::StepInputs;

/// A short-lived handler with no state of its own. It changes other bundles only to notify them about objects that they also track.
pub(super) struct BundleReconciler<'a> {
    name: &'a str,
    now: u64,
    ledger: &'a Ledger,
    env: Env<'a>,
    bundles: &'a mut Bundles,
    queue: &'a mut WorkQueue,
    requests: &'a mut RequestScheduler,
    discovery: &'a mut Discovery,
    watches: &'a mut Watches,
    nodes: &'a mut NodeMonitor,
    notice: Option<&'a RolloutNotice>,
}

impl<'a> BundleReconciler<'a> {
    pub(super) fn new(name: &'a str, env: Env<'a>, reconciler: &'a mut super::Reconciler) -> Self {
        let super::Reconciler { bundles, queue, requests, discovery, watches, nodes, notices, .. } = reconciler;
        let notice = notices.get(name);
        Self {
            name,
            now: env.cx.now(),
            ledger: env.store.ledger(),
            env,
            bundles,
            queue,
            requests,
            discovery,
            watches,
            nodes,
            notice,
        }
    }

    /// Runs a full pass.
    pub(super) fn reconcile(&mut self) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        bundle.queued_steps.clear();
        bundle.release.is_soaking =
            self.notice.is_some_and(|notice| notice.is_soaking && notice.release == bundle.release.state.id);
        cross_checks::refresh(bundle, self.env.cx.server_version(), self.now);
        match self.ledger.entries.get(self.name) {
            _ if self.ledger.is_suspended(self.name) => self.reconcile_suspended(),
            _ if self.ledger.reverted(self.name).is_some() => self.reconcile_reverted(),
            Some(Entry::Run(assignment)) => self.reconcile_assigned(&assignment.permit),
            Some(Entry::Remove(permit)) => self.reconcile_removal(permit),
            None => {
                // Deleted objects must still leave the inventory, or they would block other bundles.
                let steps =
                    steps::read_only(bundle, self.now, self.requests.step_budget(), |object| object.requests.needs_get);
                self.execute(steps);
            }
        }
        let down = dependencies::down(self.bundles, self.env.store, self.name);
        if let Some(bundle) = self.bundles.get_mut(self.name).filter(|_| self.ledger.is_assigned(self.name)) {
            outages::observe(bundle, down, self.env.cx.time());
        }
        self.check_chart_jobs();
    }

    /// Starts queued steps. Returns `false` if the bundle needs a full pass instead.
    pub(super) fn continue_queued_steps(&mut self) -> bool {
        if self.queue.contains(self.name) || self.ledger.is_suspended(self.name) {
            return false;
        }
        let Some(bundle) = self.bundles.get_mut(self.name) else { return false };
        let mut queued = std::mem::take(&mut bundle.queued_steps);
        while let Some(step) = queued.pop_front() {
            let object = step.identity().and_then(|identity| self.object(identity));
            let drift = self.env.store.settings(self.name).map(|settings| settings.drift);
            if !object.zip(drift).is_some_and(|(object, drift)| steps::is_still_due(&step, object, drift, self.now)) {
                continue;
            }
            if !self.admit() || !self.start_step(&step) {
                queued.push_front(step);
                break;
            }
            if self.queue.contains(self.name) {
                return false;
            }
        }
        self.bundles.get_mut(self.name).is_some_and(|bundle| {
            bundle.queued_steps = queued;
            !bundle.queued_steps.is_empty()
        })
    }

    pub(super) fn on_response(&mut self, identity: &Identity, action: Action, outcome: Outcome) {
        // These are read alongside other requests for the claim or chart.
        if !matches!(action, Action::GetStorageClass | Action::GetChartJob(_))
            && let Some(object) = self.object_mut(identity)
        {
            object.requests.on_response();
        }
        match action {
            Action::Get => drop(self.on_get(identity, outcome)),
            Action::GetForDelete => {
                if let Some(live) = self.on_get(identity, outcome) {
                    self.try_delete(identity, &live, None);
                }
            }
            Action::GetForOrphan => {
                if let Some(live) = self.on_get(identity, outcome) {
                    self.remove_owner_marks(&live);
                }
            }
            Action::GetForUpdate(mode) => self.on_get_for_update(identity, mode, outcome),
            Action::GetStorageClass => self.on_storage_class(identity, &outcome),
            Action::GetChartJob(revision) => self.on_chart_job(identity, revision, outcome),
            Action::GetStandIn(live) => self.on_stand_in(identity, &live, outcome),
            Action::Resume => self.on_resumed(identity, outcome),
            Action::ListEndpoints(index) => self.on_endpoints(identity, index, outcome),
            Action::ListAutoscalers { remaining, then } => self.on_autoscalers(identity, remaining, then, outcome),
            Action::ListContents(live) => self.on_contents(&live, outcome),
            Action::ListForeignOwner { owner, adoption } => self.on_foreign_owner(identity, &owner, adoption, outcome),
            Action::DryRunAdoption(live) => self.on_adoption_dry_run(identity, &live, outcome),
            Action::DryRunDefaults { mode, live, manifest } => {
                self.on_defaults(identity, mode, &live, manifest, outcome)
            }
            Action::DryRun { desired_digest, purpose } => self.on_dry_run(identity, desired_digest, purpose, outcome),
            Action::Apply(applied) => self.on_apply(identity, applied, outcome),
            Action::PatchManagedFields(mode) => self.on_managed_fields_patched(identity, mode, outcome),
            Action::MigrateManagedFields => self.on_managed_fields_migrated(identity, outcome),
            Action::AddOwnerMarks => self.on_owner_marks_added(identity, outcome),
            Action::RemoveOwnerMarks => self.on_owner_marks_removed(identity, outcome),
            Action::Unpause => self.on_unpaused(identity, outcome),
            Action::Delete => self.on_deleted(identity, outcome),
        }
    }

    fn reconcile_assigned(&mut self, permit: &Permit) {
        let Some(settings) = self.env.store.settings(self.name) else { return };
        self.monitor_pods();
        self.advance_hook_run();
        self.poll_unwatched();
        self.check_storage_classes();
        let mut problems = dependencies::unmet(self.bundles, self.ledger, &settings.depends_on);
        let are_dependencies_met = problems.is_empty();
        let are_kinds_settled =
            self.discovery.discover(&mut self.env, self.bundles, self.requests, self.name, &mut problems);
        let has_baseline = are_dependencies_met && self.take_baseline();
        let namespace = settings.namespace.as_ref();
        let inputs = StepInputs {
            now: self.now,
            drift: settings.drift,
            may_apply: are_kinds_settled && has_baseline,
            may_create_namespace: !namespace.is_some_and(|own| self.owners().provides_namespace(self.name, own)),
            skips_preflight: settings.skips_preflight,
            budget: self.requests.step_budget() + limits::STEPS_AHEAD_MAX,
            is_removal: false,
            is_revert: false,
        };
        ownership::find_new_owners(self.bundles, self.queue, self.env.store, self.name);
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        problems.extend_from_slice(bundle.plan_problems());
        bundle.mark_leftovers(permit, self.now);
        begin_pass(bundle, self.now);
        bundle.problems = problems;
        hooks::complete_non_job_hooks(bundle, self.now);
        if !bundle.has_started_writing && !inputs.skips_preflight {
            single_write::choose(bundle);
        }
        let (mut steps, must_prune_first) = steps::compute(bundle, &inputs);
        if bundle.is_pruning && !bundle.release.state.needs_baseline && bundle.has_done_its_part() {
            steps.extend(self.prune_steps(permit, PruneScope::All));
        } else if must_prune_first {
            steps.extend(self.prune_steps(permit, PruneScope::First));
        }
        let remaining = self.execute(steps);
        let can_be_queued = |step: &Step| matches!(step, Step::Get(_) | Step::Preflight(_) | Step::Apply(..));
        if let Some(bundle) =
            self.bundle_mut().filter(|bundle| !bundle.is_pruning && remaining.iter().all(can_be_queued))
        {
            bundle.queued_steps = remaining.into();
        }
        self.find_users(&[]);
        if self.bundles.get(self.name).is_some_and(|bundle| !bundle.release.state.needs_baseline) {
            self.monitor_endpoints();
            self.monitor_cron_jobs();
        }
        self.resume_paused_deployments();
        self.release_manifests();
    }

    /// Returns whether the state before the release is on record.
    fn take_baseline(&mut self) -> bool {
        if self.bundles.get(self.name).is_some_and(|bundle| bundle.release.state.needs_baseline) {
            self.monitor_endpoints();
        }
        let time = self.env.cx.time();
        self.bundle_mut().is_some_and(|bundle| bundle.take_baseline(time))
    }

    /// Keeps the status up to date and changes nothing.
    fn reconcile_suspended(&mut self) {
        self.monitor_pods();
        self.poll_unwatched();
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        if let Some(Entry::Run(assignment)) = self.ledger.entries.get(self.name) {
            bundle.mark_leftovers(&assignment.permit, self.now);
        }
        begin_pass(bundle, self.now);
        let has_blocked_work = match self.ledger.is_assigned(self.name) {
            true => !bundle.is_applied() || bundle.is_pruning,
            false => !bundle.objects.is_empty(),
        };
        let blocking = self.ledger.longest_suspension(self.name).filter(|_| has_blocked_work);
        let problem = blocking.map(|(origin, longest)| suspension::problem(origin, longest));
        bundle.problems = problem.iter().chain(bundle.plan_problems()).cloned().collect();
        let steps = steps::read_only(bundle, self.now, self.requests.step_budget(), |object| {
            object.next_action() == SyncAction::Get
        });
        let has_baseline = !bundle.release.state.needs_baseline;
        self.execute(steps);
        if has_baseline {
            self.monitor_endpoints();
            self.monitor_cron_jobs();
        }

        self.release_manifests();
    }

    /// Starts steps in order until the request limit is reached, and returns the rest.
    fn execute(&mut self, mut steps: Vec<Step>) -> Vec<Step> {
        let started = steps.iter().take_while(|step| self.start_step(step)).count();
        steps.split_off(started)
    }

    /// Returns `false` if the step has to wait for capacity.
    fn start_step(&mut self, step: &Step) -> bool {
        // One request per object: with two, the first response would clear `is_in_flight` too early.
        if step
            .identity()
            .and_then(|identity| self.object(identity))
            .is_some_and(|object| object.requests.is_in_flight())
        {
            return true;
        }
        match step {
            Step::CreateNamespace(namespace) => self.create_namespace(namespace),
            Step::Get(identity) => self.get(identity, Action::Get),
            Step::Delete(identity) => self.defer_deletions() || self.get(identity, Action::GetForDelete),
            Step::Orphan(identity) => self.get(identity, Action::GetForOrphan),
            Step::Preflight(identity) => self.preflight(identity),
            Step::Apply(identity, reason) => self.apply(identity, *reason),
            Step::CheckEndpoints(identity) => self.check_endpoints(identity, 0),
            Step::FindUsers(due) => {
                self.find_users(due);
                true
            }
        }
    }

    fn poll_unwatched(&mut self) {
        if let Some(bundle) = self.bundles.get_mut(self.name) {
            self.watches.poll_unwatched(bundle, self.now);
        }
    }

    /// Frees the bound manifests of a bundle that has nothing left to apply.
    fn release_manifests(&mut self) {
        let is_throttled = self.requests.is_throttled(self.name);
        let idle = self
            .bundle_mut()
            .filter(|bundle| !is_throttled && !bundle.has_unsaved_objects() && !bundle.has_requests_in_flight());
        if let Some(desired) = idle.and_then(Bundle::desired_mut) {
            desired.manifests = None;
        }
    }
}

/// Helpers for the submodules.
impl BundleReconciler<'_> {
    fn bundle_mut(&mut self) -> Option<&mut Bundle> {
        self.bundles.get_mut(self.name)
    }

    fn object(&self, identity: &Identity) -> Option<&ObjectState> {
        self.bundles.object(self.name, identity)
    }

    fn object_mut(&mut self, identity: &Identity) -> Option<&mut ObjectState> {
        self.bundles.object_mut(self.name, identity)
    }

    fn update_object(&mut self, identity: &Identity, update: impl FnOnce(&mut ObjectState)) {
        if let Some(object) = self.object_mut(identity) {
            update(object);
        }
    }

    /// Records a live object from a response.
    fn observe(&mut self, identity: &Identity, live: &Live) -> Option<&mut ObjectState> {
        let bundle = self.bundles.get_mut(self.name)?;
        let object = bundle.objects.get_mut(identity)?;
        object.observe(live, self.name, &bundle.checks);
        Some(object)
    }

    fn owners(&self) -> Owners<'_> {
        Owners::new(self.bundles, self.env.store)
    }

    fn field_manager(&self) -> String {
        names::field_manager(self.name)
    }

    fn may_act(&self) -> bool {
        self.env.lifecycle.may_act()
    }

    /// Whether the bundle is assigned or is running its delete hooks.
    fn has_desired_state(&self) -> bool {
        let is_running_hooks = || self.bundles.get(self.name).is_some_and(Bundle::is_running_delete_hooks);
        self.ledger.is_assigned(self.name) || self.ledger.entries.contains_key(self.name) && is_running_hooks()
    }

    fn permit_used(&self) -> u64 {
        self.bundles.get(self.name).map_or(0, |bundle| permit::used(bundle, self.ledger.entries.get(self.name)))
    }

    fn mark_unsaved(&mut self) {
        if let Some(bundle) = self.bundles.get_mut(self.name) {
            bundle.mark_unsaved(self.now);
        }
    }

    fn admit(&mut self) -> bool {
        self.requests.admit(self.env.lifecycle, self.name)
    }

    /// Sends the first request of a step if there is capacity.
    fn start(&mut self, identity: &Identity, action: Action, op: Op) -> bool {
        let is_admitted = self.admit();
        if is_admitted {
            self.update_object(identity, |object| object.requests.begin_step());
            self.send(identity, action, op);
        }
        is_admitted
    }

    /// Sends a request that was already admitted or that follows from a response.
    fn send(&mut self, identity: &Identity, action: Action, op: Op) {
        self.update_object(identity, |object| object.requests.on_sent());
        let request = Request::Object { bundle: self.name.to_owned(), identity: identity.clone(), action };
        self.requests.send(&mut self.env, self.bundles, request, op);
    }

    /// Records a failed request and schedules the retry.
    fn fail(&mut self, identity: &Identity, operation: Operation, failure: &Failure) {
        let (seed, now) = (format!("{}{identity}", self.name), self.now);
        self.update_object(identity, |object| {
            object.requests.retry =
                Some(RetryState::failed(object.requests.retry.as_ref(), operation, failure, &seed, now));
        });
    }

    /// Records why an operation cannot proceed and schedules the retry.
    fn block(&mut self, identity: &Identity, operation: Operation, message: String, is_final: bool) {
        let (seed, now) = (format!("{}{identity}", self.name), self.now);
        self.update_object(identity, |object| {
            object.requests.retry =
                Some(RetryState::blocked(object.requests.retry.as_ref(), operation, message, is_final, &seed, now));
        });
    }

    /// Like [`Self::block`], for a cause that has a code.
    fn block_for(&mut self, identity: &Identity, operation: Operation, reason: ProblemReason, message: String) {
        self.block(identity, operation, message, reason != ProblemReason::ReconcileDisabled);
        self.update_object(identity, |object| {
            object.requests.retry.iter_mut().for_each(|retry| retry.problem = Some(reason))
        });
    }
}

fn begin_pass(bundle: &mut Bundle, now: u64) {
    bundle.may_prune = false;
    bundle.exceeds_permit = false;
    bundle.is_pruning = bundle.has_obsolete_objects();
    bundle.refresh_objects(now);
    bundle.observe_release(now);
}
