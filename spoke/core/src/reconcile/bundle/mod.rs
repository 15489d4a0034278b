//! Reconciles one bundle: computes its next steps, sends their requests and handles the responses.
//!
//! A pass visits every object of the bundle. To keep large bundles cheap, steps that exceed the request limit are queued, and a
//! routine response only starts the next queued step. The next full pass runs when the queue is empty.

mod desired;
pub(super) mod endpoints;
mod helm_release;
mod hooks;
mod namespace;
mod paused;
pub(super) mod preflight;
mod prune;
pub(super) mod reclaim;
pub(super) mod revert;
mod single_write;
mod steps;

use proto_model::assign::Entry;
use proto_model::verdict::RolloutNotice;
use proto_model::{Identity, Permit};

use super::bundle_state::{Bundle, Bundles, Step};
use super::discovery::Discovery;
use super::monitor::Monitor;
use super::nodes::NodeMonitor;
use super::object_state::ObjectState;
use super::operations::{self, ObjectHandler, Running, Task, apply, delete, marks, read, webhook};
use super::ownership::{self, Owners};
use super::permit::PruneScope;
use super::queue::WorkQueue;
use super::scheduler::RequestScheduler;
use super::watches::Watches;
use super::{cross_checks, dependencies, exposure, neighbours, outages, permit};
use crate::backend::Env;
use crate::ledger::Ledger;
use crate::object::diff::SyncAction;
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
        neighbours::follow_watchers(self.bundles, self.name);
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        bundle.queued_steps.clear();
        bundle.release.is_soaking =
            self.notice.is_some_and(|notice| notice.is_soaking && notice.release == bundle.release.state.id);
        cross_checks::refresh(bundle, self.env.cx.server_version(), self.env.cx.time());
        match self.ledger.entries.get(self.name) {
            _ if self.ledger.is_suspended(self.name) => self.reconcile_suspended(),
            _ if self.ledger.reverted(self.name).is_some() => self.reconcile_reverted(),
            Some(Entry::Run(assignment)) => self.reconcile_assigned(&assignment.permit),
            Some(Entry::Remove(permit)) => self.reconcile_removal(permit),
            None => {
                // Deleted objects must still leave the inventory, or they would block other bundles.
                let steps = steps::read_only(bundle, self.now, self.requests.step_budget(), |object| {
                    object.requests.needs_get()
                });
                self.execute(steps);
            }
        }
        let watches_all = self.notice.is_some_and(|notice| notice.watches_all);
        neighbours::watch_others(self.bundles, self.queue, self.env.store, self.name, watches_all, self.now);
        let down = dependencies::down(self.bundles, self.env.store, self.name);
        if let Some(bundle) = self.bundles.get_mut(self.name).filter(|_| self.ledger.is_assigned(self.name)) {
            outages::observe(bundle, down, self.env.cx.time());
        }
        self.monitor(|monitor| monitor.check_chart_jobs());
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

    fn reconcile_assigned(&mut self, permit: &Permit) {
        let Some(settings) = self.env.store.settings(self.name) else { return };
        self.monitor_pods();
        self.advance_hook_run();
        self.poll_unwatched();
        self.monitor(|monitor| monitor.check_storage_classes());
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
        dependencies::forget_former(bundle, &settings.depends_on, self.queue, self.now);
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
        self.monitor(|monitor| monitor.find_users(&[]));
        if self.bundles.get(self.name).is_some_and(|bundle| !bundle.release.state.needs_baseline) {
            self.monitor_endpoints();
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
        let describe = |object: &ObjectState, now| steps::describe(step, object, now);
        match step {
            Step::CreateNamespace(namespace) => self.create_namespace(namespace),
            Step::Get(identity) => self.start(identity, describe, read::run),
            Step::Delete(identity) => self.defer_deletions() || self.start(identity, describe, delete::run),
            Step::Orphan(identity) => self.start(identity, describe, marks::orphan),
            Step::Preflight(identity) => self.start(identity, describe, operations::preflight::run),
            Step::Apply(identity, reason) => self.start(identity, describe, |task| apply::run(task, *reason)),
            Step::CheckEndpoints(identity) => {
                webhook::next_service(&mut self.handler(identity), 0).is_none()
                    || self.start(identity, describe, webhook::check_endpoints)
            }
            Step::FindUsers(due) => {
                self.monitor(|monitor| monitor.find_users(due));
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

    fn owners(&self) -> Owners<'_> {
        Owners::new(self.bundles, self.env.store)
    }

    fn permit_used(&self) -> u64 {
        self.bundles.get(self.name).map_or(0, |bundle| permit::used(bundle, self.ledger.entries.get(self.name)))
    }

    fn admit(&mut self) -> bool {
        self.requests.admit(self.env.lifecycle, self.name)
    }

    /// Starts an operation if there is capacity.
    /// `describe` gives the step's name and reason, for the debug log.
    fn start<F>(
        &mut self,
        identity: &Identity,
        describe: impl FnOnce(&ObjectState, u64) -> (&'static str, &'static str),
        operation: impl FnOnce(Task) -> F,
    ) -> bool
    where
        F: Future<Output = Option<()>> + Send + Sync + 'static,
    {
        let is_admitted = self.admit();
        if is_admitted {
            if self.env.cx.trace.is_enabled()
                && let Some(object) = self.object(identity)
            {
                let (name, reason) = describe(object, self.now);
                self.env.trace(self.name, Some(identity), name, reason);
            }
            Running::start(&mut self.handler(identity), operation);
        }
        is_admitted
    }

    pub(super) fn handler<'a>(&'a mut self, identity: &'a Identity) -> ObjectHandler<'a> {
        let Self { name, now, ledger, env, bundles, queue, requests, discovery, watches, .. } = self;
        ObjectHandler {
            name,
            identity,
            now: *now,
            ledger,
            env: env.reborrow(),
            bundles,
            queue,
            requests,
            discovery,
            watches,
        }
    }

    pub(super) fn monitor(&mut self, check: impl FnOnce(&mut Monitor<'_>)) {
        if let Some(bundle) = self.bundles.get_mut(self.name) {
            check(&mut Monitor::new(self.name, bundle, self.env.reborrow(), self.requests, self.nodes));
        }
    }

    fn monitor_pods(&mut self) {
        exposure::refresh(self.bundles, self.name);
        self.monitor(|monitor| monitor.check_owners());
        self.monitor(|monitor| monitor.check_pods());
    }
}

fn begin_pass(bundle: &mut Bundle, now: u64) {
    bundle.may_prune = false;
    bundle.exceeds_permit = false;
    bundle.is_pruning = bundle.has_obsolete_objects();
    bundle.refresh_objects(now);
    bundle.observe_release(now);
    reclaim::record_delegations(bundle, now);
}
