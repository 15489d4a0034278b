//! Starts the scheduled run, and passes its result to the bundle or the diff that it belongs to.

use proto_model::assign::Entry;
use proto_model::live_diff::BundleDiff;

use super::bundle::Policy;
use super::live_diff::{self, LiveDiffs};
use super::outcome::{Interpreter, Outcome};
use super::{Bundles, plan, report, schedule};
use crate::backend::{DiffPolicy, Env};
use crate::effect::Effect;
use crate::port::event::EventSubject;
use crate::port::playbook::{PlaybookOutput, Purpose};
use crate::status::recorder::EventReason;

#[derive(Default)]
pub(super) struct Runs {
    active: Option<ActiveRun>,
    wake_at: Option<u64>,
}

struct ActiveRun {
    bundle: String,
    /// The generation and variant that the run is about.
    subject: BundleDiff,
    policy: Policy,
    interpreter: Interpreter,
    is_cancelled: bool,
}

impl Runs {
    pub(super) fn is_running(&self, name: &str) -> bool {
        self.active.as_ref().is_some_and(|run| run.bundle == name)
    }

    pub(super) fn wake_at(&self) -> Option<u64> {
        self.wake_at
    }

    pub(super) fn start_next(&mut self, env: &mut Env<'_>, bundles: &mut Bundles, diffs: &mut LiveDiffs) {
        loop {
            let schedule = schedule::compute(bundles, diffs, env.store, env.cx.now());
            self.wake_at = schedule.wake_at;
            if let Some(run) = self.active.as_mut().filter(|run| !run.is_cancelled) {
                let purpose = run.interpreter.purpose;
                // The retries of a host that is switched off would never let a long check end.
                let is_retry = |name: &String| {
                    let pair = bundles.get(name).zip(env.store.ledger().entries.get(name));
                    pair.is_some_and(|(bundle, entry)| bundle.has_started(entry) && bundle.has_pending_hosts())
                };
                let is_displaced = schedule.next.is_some_and(|(name, next)| {
                    next < purpose.min(Purpose::Health) && !(next == Purpose::Apply && is_retry(&name))
                });
                let is_suspended = purpose != Purpose::Diff && env.store.ledger().is_suspended(&run.bundle);
                let is_unwanted = is_suspended || !env.store.ledger().is_assigned(&run.bundle);
                if !purpose.changes_hosts() && (is_displaced || is_unwanted) {
                    run.is_cancelled = true;
                    env.cx.emit(Effect::CancelPlaybook);
                }
                return;
            }
            // A change that is being written may withdraw the bundle.
            let may_start = self.active.is_none() && env.lifecycle.may_act() && !env.store.has_pending_change();
            let Some((name, purpose)) = schedule.next.filter(|_| may_start) else { return };
            if self.start(env, bundles, diffs, &name, purpose) {
                return;
            }
        }
    }

    /// Returns `false` if the run failed before it could start, so that another may.
    fn start(
        &mut self,
        env: &mut Env<'_>,
        bundles: &mut Bundles,
        diffs: &mut LiveDiffs,
        name: &str,
        purpose: Purpose,
    ) -> bool {
        let (store, now) = (env.store, env.cx.time());
        let (Some(bundle), Some(entry)) = (bundles.get_mut(name), store.ledger().entries.get(name)) else {
            return true;
        };
        let assigned = store.contents().get(name);
        if purpose.changes_hosts() {
            if !bundle.record.is_running || !bundle.has_started(entry) {
                bundle.begin(purpose, entry, assigned, now);
            }
            if !bundle.is_saved() {
                return true;
            }
            diffs.invalidate(name);
        }
        let (content, variables) = match (entry, assigned, &bundle.removal) {
            (Entry::Run(assignment), Some(content), _) => (content, &assignment.variables),
            (Entry::Remove(_), _, Some(content)) if purpose == Purpose::Remove => (content, &bundle.record.variables),
            _ => {
                diffs.on_result(name, Err(format!("bundle {name} is being removed")), now.mono_millis);
                return purpose != Purpose::Diff;
            }
        };
        // No checks follow a removal.
        let policy =
            if purpose == Purpose::Remove { Policy::default() } else { Policy::of(&content.variant().settings) };
        let subject =
            BundleDiff { generation: bundle.generation, variant: Some(content.digest()), ..BundleDiff::default() };
        match plan::plan(name, purpose, content, variables, env.cx.age_keys().for_bundle(name).ring()) {
            Ok((mut run, mask)) => {
                run.omitted = bundle.omitted_hosts(purpose);
                let interpreter =
                    Interpreter { purpose, timeout_secs: run.timeout_secs, mask, omitted: run.omitted.clone() };
                self.active =
                    Some(ActiveRun { bundle: name.to_owned(), subject, policy, interpreter, is_cancelled: false });
                env.trace(name, None, "run the playbook", &format!("{purpose:?}").to_lowercase());
                env.cx.emit(Effect::RunPlaybook(Box::new(run)));
                return true;
            }
            Err(error) if purpose == Purpose::Diff => diffs.on_result(name, Err(error.message), now.mono_millis),
            Err(error) => {
                let outcome = Outcome::failed(error);
                bundle.logs.record(purpose, String::new(), &outcome.result, now);
                report::record_failure(env, name, &outcome.result);
                bundle.finish(purpose, outcome, policy, now);
            }
        }
        false
    }

    pub(super) fn on_ended(
        &mut self,
        env: &mut Env<'_>,
        bundles: &mut Bundles,
        diffs: &mut LiveDiffs,
        output: &PlaybookOutput,
        ask: DiffPolicy,
    ) {
        // A cancelled run is still due, and starts again later.
        let Some(run) = self.active.take().filter(|run| !run.is_cancelled) else { return };
        let (name, purpose) = (&run.bundle, run.interpreter.purpose);
        let Some(bundle) = bundles.get_mut(name) else { return };
        if purpose == Purpose::Diff {
            if bundle.generation == run.subject.generation {
                diffs.on_result(name, live_diff::compare(run.subject, output, &run.interpreter), env.cx.now());
            }
            return;
        }
        let outcome = run.interpreter.outcome(output);
        if ask == DiffPolicy::Logs {
            bundle.logs.record(purpose, run.interpreter.mask.apply(&output.transcript), &outcome.result, env.cx.time());
        }
        report::record_failure(env, name, &outcome.result);
        let completed = || output.hosts.iter().filter(|(host, _)| outcome.has_completed(host));
        if purpose.changes_hosts() && outcome.result.is_ok() && completed().next().is_some() {
            let reason = if purpose == Purpose::Correct { EventReason::DRIFT_CORRECTED } else { EventReason::APPLIED };
            let changed = completed().filter(|(_, host)| host.changed > 0).count();
            let message =
                format!("{name}: the playbook succeeded and changed {changed} of {} hosts", completed().count());
            env.record_event(EventSubject::Status, name, reason, &message);
        }
        bundle.finish(purpose, outcome, run.policy, env.cx.time());
    }
}
