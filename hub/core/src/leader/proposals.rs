//! The leader's proposal queue, which turns commands, reports and the passing of time into log entries.
//!
//! The server adds reports, operator requests and publishes, proposes the result of [`ProposalQueue::next`], and calls it
//! again with the resulting `Fleet`. An entry has some commands, and the rows of all that follows from them.
//!
//! **Invariant:** only the leader proposes, one entry at a time, and each entry names the revision that it was built from.

mod clock;
mod draft;
mod failure_reports;
mod report_queue;
mod reports;

use std::collections::VecDeque;
use std::sync::Arc;

use hub_delivery::{Backfill, Bodies, Cache, Circumstances, Library, Made, Plan};
use proto_model::Report;
pub use reports::{affected_reports, changes_fleet};

use crate::decisions::publish::Publication;
use crate::inputs::{Connectivity, Maintenance, PlannerInputs};
use crate::leader::freezes;
use crate::leader::proposals::clock::Clock;
use crate::leader::proposals::draft::Draft;
use crate::leader::proposals::failure_reports::FailureReports;
use crate::leader::proposals::report_queue::ReportQueue;
use crate::leader::suspension_expiry::SuspensionTimers;
use crate::leader::wall_clock::{Reading, Trust, is_log_ahead};
use crate::limits;
use crate::state::command::{Command, Entry, OperatorRequest, Publish};
use crate::state::{Fleet, SessionId};

/// What the leader reads outside the log.
pub trait Facts: Bodies {
    /// The newest report that any replica has shared.
    fn last_report(&self, _cluster: &str, _bundle: &str) -> Option<Arc<Report>> {
        None
    }
}

#[derive(Debug, PartialEq)]
pub struct Proposal {
    pub entry: Entry,
    /// They must be durable on a majority before the entry is proposed.
    pub bodies: Made,
    pub has_reports: bool,
}

#[derive(Default)]
pub struct ProposalQueue {
    reports: ReportQueue,
    failures: FailureReports,
    commands: VecDeque<Command>,
    /// One for each `Publish` in `commands`.
    publications: VecDeque<Publication>,
    /// They go before `commands`, so that a rollback or freeze waits for no reconnecting fleet.
    requests: VecDeque<OperatorRequest>,
    /// The rest of a decision that spans several entries.
    unsent: VecDeque<Proposal>,
    /// `None` if a plan is due.
    rest: Option<Rest>,
    /// Whether the inputs have changed since the last call of [`Self::next`].
    has_news: bool,
    was_refused: bool,
    last_plan: Plan,
    suspension_timers: SuspensionTimers,
    clock: Clock,
    trust: Trust,
    inputs: PlannerInputs,
    cache: Cache,
}

/// The state in which the last plan has changed nothing.
struct Rest {
    /// That of the fleet once it has all proposed entries.
    revision: u64,
    circumstances: Circumstances,
}

impl std::fmt::Debug for ProposalQueue {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("ProposalQueue").field("commands", &self.commands).finish_non_exhaustive()
    }
}

impl ProposalQueue {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues a report, keeping the newest per cluster and bundle.
    pub fn report(&mut self, cluster: String, session: SessionId, report: Report) {
        self.reports.push(cluster, session, report);
    }

    /// Queues a command. Commands keep their order and may share an entry. An operator's request has its own entry, and
    /// follows only earlier requests.
    pub fn push(&mut self, command: Command) {
        match command {
            Command::Operator(request) => self.requests.push_back(request),
            other => self.commands.push_back(other),
        }
    }

    /// Queues a `Publish` command with its goals.
    pub fn push_publication(&mut self, publish: Publish, publication: Publication) {
        self.commands.push_back(Command::Publish(publish));
        self.publications.push_back(publication);
    }

    /// Queues an operator request; returns `false` if the queue is full.
    #[must_use]
    pub fn push_request(&mut self, request: OperatorRequest) -> bool {
        if self.requests.len() >= limits::OPERATOR_QUEUE_MAX {
            return false;
        }
        self.requests.push_back(request);
        true
    }

    /// Plans again. Call it when bodies may have arrived.
    pub fn plan_all(&mut self) {
        self.rest = None;
    }

    /// Stops planning, because a cluster has newer assignments than `Fleet`, and moves planned from it could revert those
    /// of other clusters. Reports and commands are still proposed.
    pub fn stop_planning(&mut self) {
        self.inputs.is_hub_outdated = true;
    }

    /// Applies to the wall-clock times of all further calls.
    pub fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }

    /// Updates connectivity and maintenance windows. While the hub is impaired, fleet time stops unless an operator has
    /// overridden the check.
    pub fn update_inputs(
        &mut self,
        fleet: &Fleet,
        mut connectivity: Connectivity,
        maintenance: Arc<Maintenance>,
        minute: Option<u64>,
    ) {
        connectivity.is_impaired &= fleet.clock_millis() >= fleet.impairment_ignored_until();
        let next = self.inputs.next(connectivity, maintenance, minute);
        self.has_news |= next.connectivity != self.inputs.connectivity || !next.has_same_calendar(&self.inputs);
        self.inputs = next;
    }

    #[must_use]
    pub fn inputs(&self) -> &PlannerInputs {
        &self.inputs
    }

    /// The earlier commits that clusters wait for.
    #[must_use]
    pub fn backfills(&self) -> &[Backfill] {
        &self.last_plan.backfills
    }

    /// Whether a command opens a session that is stored or queued already, because its spoke has tried again. Refusing it
    /// in the log would cost an entry, which delays the other spokes until they try again too.
    #[must_use]
    pub fn repeats_session(&self, fleet: &Fleet, command: &Command) -> bool {
        let Command::Attach { cluster, session, .. } = command else { return false };
        fleet.clusters().get(cluster).is_some_and(|known| known.session >= *session) || self.commands.contains(command)
    }

    /// Updates the timers of suspensions, freezes and rollouts, and returns the milliseconds until the next is due.
    /// `now_mono_millis` must be monotonic and may have any origin.
    pub fn poll_timers(&mut self, fleet: &Fleet, now_unix_millis: u64, now_mono_millis: u64) -> Option<u64> {
        let now = Reading { unix_millis: now_unix_millis, trust: self.trust };
        let expiry = self.suspension_timers.poll(fleet, now, now_mono_millis);
        self.clock.advance(now_mono_millis, self.has_backlog(), self.inputs.connectivity.is_impaired);
        self.inputs.now_millis = fleet.clock_millis() + self.clock.elapsed();
        let wake = self.last_plan.wake_at.map(|at| at.saturating_mul(1_000).saturating_sub(self.inputs.now_millis));
        if wake == Some(0)
            || self.rest.as_ref().is_some_and(|rest| rest.revision != fleet.revision() + self.unsent.len() as u64)
        {
            self.rest = None;
        }
        let freeze = freezes::due_in(fleet, now);
        self.has_news |= freeze == Some(0) || must_set_clock(fleet, now);
        self.has_news |= change_of_trust(fleet, now.trust) == Some(Command::ConfirmClock);
        let rollout = wake.map(|wake| wake.min(self.clock.millis_until_due()).max(1));
        expiry.into_iter().chain(freeze).chain(rollout).min()
    }

    /// Whether the log is so far behind that a cluster's success or failure may be waiting in this queue. Fleet time stops
    /// then, so that neither a deadline nor a soak ends without it.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.clock.is_overloaded()
    }

    /// Whether a soak, a grace period or a deadline is running.
    #[must_use]
    pub fn is_timing(&self) -> bool {
        self.last_plan.wake_at.is_some()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_work = self.has_backlog() || !self.requests.is_empty() || !self.unsent.is_empty();
        !has_work && self.rest.is_some() && !self.has_news && self.suspension_timers.is_empty() && !self.is_time_due()
    }

    fn has_backlog(&self) -> bool {
        !self.commands.is_empty() || !self.reports.is_empty()
    }

    /// Time that was not proposed is lost in a leader change.
    fn is_time_due(&self) -> bool {
        self.is_timing() && self.clock.millis_until_due() == 0
    }

    /// The next entry to propose, if any.
    pub fn next(&mut self, fleet: &Fleet, facts: &dyn Facts, now_unix_millis: u64) -> Option<Proposal> {
        while self.unsent.is_empty() {
            let mut cache = std::mem::take(&mut self.cache);
            let (entries, has_reports) = self.decide(fleet, facts, &cache, now_unix_millis);
            let mut bodies = cache.take_made();
            if entries.iter().flat_map(|entry| &entry.commands).any(|command| matches!(command, Command::Publish(_))) {
                cache.retain(&fleet.referenced());
            }
            self.cache = cache;
            let proposals =
                entries.into_iter().map(|entry| Proposal { entry, bodies: std::mem::take(&mut bodies), has_reports });
            self.unsent.extend(proposals);
            if !self.has_backlog() {
                break;
            }
        }
        self.unsent.pop_front()
    }

    fn decide(&mut self, fleet: &Fleet, facts: &dyn Facts, cache: &Cache, now_unix_millis: u64) -> (Vec<Entry>, bool) {
        self.has_news = false;
        let rest = self.rest.take().filter(|rest| rest.revision == fleet.revision());
        let mut draft = Draft::new(fleet, Library { bodies: facts, cache }, now_unix_millis);
        let has_reports = self.fill(&mut draft, now_unix_millis);
        if !self.has_backlog() {
            self.clock.end_backlog();
        }
        let mut circumstances = self.inputs.circumstances(draft.fleet());
        let now = circumstances.clone();
        // None of these allows a move by itself.
        (circumstances.now_secs, circumstances.is_within_second, circumstances.generations) = Default::default();
        let mut is_at_rest = !draft.has_decided() && rest.is_some_and(|rest| rest.circumstances == circumstances);
        let reported = draft.delivery().clone();
        if self.inputs.is_hub_outdated {
            (self.last_plan, is_at_rest) = (Plan::default(), true);
        } else if !is_at_rest && !draft.is_refused() {
            (self.last_plan, is_at_rest) = draft.turn(&now).plan();
        }
        draft.note_rollouts(reported, &|fleet, bundle, cluster| {
            self.failures.cause(fleet, facts, &now, bundle, cluster)
        });
        let is_time_due = self.is_time_due();
        let entries = draft.finish(|has_commands| (has_commands || is_time_due).then(|| self.clock.take_elapsed()));
        self.rest = is_at_rest.then(|| Rest { revision: fleet.revision() + entries.len() as u64, circumstances });
        (entries, has_reports)
    }

    /// Adds what is most urgent. Returns whether that includes reports.
    fn fill(&mut self, draft: &mut Draft<'_>, now_unix_millis: u64) -> bool {
        // Before anything else, so that no move and no spoke's session gets ahead of a freeze that is due.
        let now = Reading { unix_millis: now_unix_millis, trust: self.trust };
        let fleet = draft.before();
        let correction = must_set_clock(fleet, now).then_some(Command::SetClock(now_unix_millis));
        let expired = Some(self.suspension_timers.take(fleet)).filter(|all| !all.is_empty()).map(Command::Lapse);
        let changes =
            correction.into_iter().chain(change_of_trust(fleet, now.trust)).chain(freezes::transitions(fleet, now));
        changes.chain(expired).for_each(|command| _ = draft.add(command, None, &self.inputs));
        if !draft.is_empty() {
            return false;
        }
        if let Some(request) = self.requests.pop_front() {
            draft.add_request(request, &self.inputs);
            return false;
        }
        // An entry that will be refused can carry neither reports nor moves, so those go first after one.
        if !std::mem::take(&mut self.was_refused) {
            self.take_commands(draft);
        }
        self.was_refused = draft.is_refused();
        !draft.is_refused() && self.take_reports(draft)
    }

    /// A refusal undoes the whole entry, so a command that will be refused gets an entry of its own.
    fn take_commands(&mut self, draft: &mut Draft<'_>) {
        while let Some(command) = self.commands.pop_front() {
            let is_publish = matches!(command, Command::Publish(_));
            if is_publish && !draft.is_empty() {
                return self.commands.push_front(command);
            }
            let publication = if is_publish { self.publications.pop_front() } else { None };
            let attached = if let Command::Attach { cluster, .. } = &command { Some(cluster.clone()) } else { None };
            if let Some(postponed) = draft.add(command, publication, &self.inputs) {
                return self.commands.push_front(postponed);
            }
            if draft.is_refused() {
                return;
            }
            // The next sample of the connections would delay the cluster's first update.
            if let Some(known) = attached.and_then(|name| draft.fleet().clusters().get(&name)) {
                self.inputs.connectivity.set_connected(known.number);
            }
        }
    }

    fn take_reports(&mut self, draft: &mut Draft<'_>) -> bool {
        let mut has_reports = false;
        for (cluster, session, report) in std::iter::from_fn(|| self.reports.pop()).take(limits::REPORTS_PER_ENTRY_MAX)
        {
            if draft.add_report(&cluster, session, &report) {
                self.failures.record(cluster, report);
                has_reports = true;
            }
        }
        has_reports
    }
}

fn must_set_clock(fleet: &Fleet, now: Reading) -> bool {
    now.trust == Trust::Confirmed && is_log_ahead(fleet, now.unix_millis)
}

/// Tells the log whether it can rely on the time of the entries that follow.
fn change_of_trust(fleet: &Fleet, trust: Trust) -> Option<Command> {
    match (trust == Trust::Confirmed, fleet.is_time_in_doubt()) {
        (true, true) => Some(Command::ConfirmClock),
        (false, false) => Some(Command::DoubtClock { since_unix_millis: fleet.at_unix_millis() }),
        _ => None,
    }
}
