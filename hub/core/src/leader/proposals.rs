//! The leader's proposal queue, which batches commands, reports and planned moves into log entries.
//!
//! The server adds reports, operator requests and publishes, proposes the result of [`ProposalQueue::next`], and calls
//! it again with the resulting `Fleet`.
//!
//! **Invariant:** only the leader proposes, one entry at a time, and each entry names the revision that it was built
//! from.

pub(crate) mod clock;
mod decisions;
mod entry_size;
mod failure_reports;
mod report_queue;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hub_desired::source::catalog::Guard;
use imbl::ordmap::DiffItem;
use proto_model::failure::Failure;
use proto_model::{ProblemReason, Report};

use crate::leader::deadlocks::DeadlockBreaker;
use crate::leader::freezes;
use crate::leader::proposals::clock::Clock;
use crate::leader::proposals::decisions::Decider;
use crate::leader::proposals::entry_size::{encoded_bytes, moves_bytes, shrink};
use crate::leader::proposals::failure_reports::FailureReports;
use crate::leader::proposals::report_queue::ReportQueue;
use crate::leader::proposals::turns::Turns;
use crate::leader::suspension_expiry::SuspensionTimers;
use crate::leader::wall_clock::{Reading, Trust, is_log_ahead};
use crate::limits;
use crate::planner::guard::{self, Facts, RemovalCache};
use crate::planner::{self, PlannerIndex, PlannerInputs};
use crate::state::command::{
    BundleMoves, Command, Entry, Observation, Observations, Observed, OperatorAction, OperatorRequest, Publish,
};
use crate::state::rollout::{State, Step};
use crate::state::{Bundle, FAILED_NAMED_MAX, Fleet, GateResult, SessionId};

#[derive(Debug, Default)]
pub struct ProposalQueue {
    reports: ReportQueue,
    failures: FailureReports,
    commands: VecDeque<Command>,
    /// They go before `commands`, so that a rollback or freeze waits for no large publish and no reconnecting fleet.
    requests: VecDeque<OperatorRequest>,
    dirty: BTreeSet<String>,
    all_dirty: bool,
    /// The hour since 1970 of the last plan. The guard counts deletions per hour, so a new hour can release holds.
    hour: u64,
    /// Bundles of the publish in progress. They become dirty when it is committed.
    publishing: BTreeSet<String>,
    /// Planned moves that have not fitted into an entry yet.
    planned: VecDeque<Planned>,
    /// Bundles to plan again once `planned` is drained.
    replan: BTreeSet<String>,
    /// Bundles that wait for a transfer or a body. Any other change may unblock them.
    waiting: BTreeSet<String>,
    turns: Turns,
    decider: Decider,
    suspension_timers: SuspensionTimers,
    deadlocks: DeadlockBreaker,
    clock: Clock,
    trust: Trust,
    inputs: PlannerInputs,
    index: PlannerIndex,
}

/// Moves that go into one entry, with the bundle states that they were planned from.
#[derive(Debug)]
struct Planned {
    moves: Vec<BundleMoves>,
    bundles: Vec<Arc<Bundle>>,
}

impl Planned {
    /// Whether the planner would still produce the same moves.
    fn is_current(&self, fleet: &Fleet) -> bool {
        self.moves.iter().zip(&self.bundles).all(|(moves, old)| {
            fleet.bundles().get(&moves.bundle).is_some_and(|now| {
                let same_moves = now.goal().ptr_eq(old.goal()) && now.assigned().ptr_eq(old.assigned());
                let same_guard = now.deletions.held().ptr_eq(old.deletions.held())
                    && now.deletions.approved().ptr_eq(old.deletions.approved())
                    && now.deletions.deleted().ptr_eq(old.deletions.deleted())
                    && now.deletions.emptied().ptr_eq(old.deletions.emptied())
                    && now.past.releases().back().map(|one| &one.took_over)
                        == old.past.releases().back().map(|one| &one.took_over)
                    && now.deletions.guard() == old.deletions.guard();
                let same_rollout = now.rollout.as_ref().map(Arc::as_ptr) == old.rollout.as_ref().map(Arc::as_ptr);
                same_moves
                    && same_guard
                    && same_rollout
                    && now.declaration.declared() == old.declaration.declared()
                    && now.assignments.frozen() == old.assignments.frozen()
            })
        })
    }
}

/// The bundles that must be planned again after an action.
enum Scope<'a> {
    Nothing,
    Bundle(&'a str),
    Fleet,
}

fn scope_of(action: &OperatorAction) -> Scope<'_> {
    match action {
        OperatorAction::ApproveDeletions { bundle, .. }
        | OperatorAction::Rollout { bundle, .. }
        | OperatorAction::Suspend { bundle: Some(bundle), .. }
        | OperatorAction::Resume { bundle: Some(bundle), .. } => Scope::Bundle(bundle),
        OperatorAction::RemoveCluster(_)
        | OperatorAction::ReplaceCluster(_)
        | OperatorAction::Leave { .. }
        | OperatorAction::Suspend { .. }
        | OperatorAction::BulkSuspension(_)
        | OperatorAction::Freeze(_)
        | OperatorAction::Access(_)
        | OperatorAction::ResumeHub
        | OperatorAction::Resume { .. } => Scope::Fleet,
        OperatorAction::CreateToken(_)
        | OperatorAction::RevokeToken(_)
        | OperatorAction::Backup
        | OperatorAction::ReadLog { .. }
        | OperatorAction::Ca(_)
        | OperatorAction::CreateReplicaToken { .. }
        | OperatorAction::RemoveReplica(_)
        | OperatorAction::RevokeCluster(_)
        | OperatorAction::ApproveRewind { .. } => Scope::Nothing,
    }
}

#[derive(Debug, PartialEq)]
pub struct Proposal {
    pub entry: Entry,
    /// Invalid moves that were left out of the entry. Any item indicates a planner bug.
    pub invalid_moves: Vec<guard::InvalidMove>,
}

impl ProposalQueue {
    /// A new leader plans everything once.
    #[must_use]
    pub fn new() -> Self {
        Self { all_dirty: true, ..Self::default() }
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

    /// Queues an operator request; returns `false` if the queue is full.
    #[must_use]
    pub fn push_request(&mut self, request: OperatorRequest) -> bool {
        if self.requests.len() >= limits::OPERATOR_QUEUE_MAX {
            return false;
        }
        self.requests.push_back(request);
        true
    }

    /// Replans every bundle. Call it when facts outside `Fleet` have changed.
    pub fn plan_all(&mut self) {
        self.all_dirty = true;
    }

    /// Stops planning, because a cluster has newer assignments than `Fleet`, and moves planned from it could revert
    /// those of other clusters. Reports and commands are still proposed.
    pub fn stop_planning(&mut self) {
        self.inputs.is_hub_outdated = true;
    }

    /// Applies to the wall-clock times of all further calls.
    pub fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }

    /// Whether a command opens a session that is stored or queued already, because its spoke has tried again. Refusing it in
    /// the log would cost an entry, which delays the other spokes until they try again too.
    #[must_use]
    pub fn repeats_session(&self, fleet: &Fleet, command: &Command) -> bool {
        let Command::Attach { cluster, session, .. } = command else { return false };
        fleet.clusters().get(cluster).is_some_and(|known| known.session >= *session) || self.commands.contains(command)
    }

    /// An entry for the next operator request, without planning anything.
    pub fn next_request(&mut self, fleet: &Fleet, now_unix_millis: u64) -> Option<Entry> {
        let is_first = self.clock_commands(fleet, now_unix_millis).is_empty();
        let request = Command::Operator(self.requests.pop_front_if(|_| is_first)?);
        self.mark_dirty(fleet, &request);
        let at_unix_millis = now_unix_millis.max(fleet.at_unix_millis());
        Some(fleet.decide(Entry { parent: fleet.revision(), at_unix_millis, commands: vec![request] }))
    }

    /// The commands that bring the freezes and the log's time in line with the wall clock.
    fn clock_commands(&self, fleet: &Fleet, unix_millis: u64) -> Vec<Command> {
        let now = Reading { unix_millis, trust: self.trust };
        let correction = must_set_clock(fleet, now).then_some(Command::SetClock(unix_millis));
        correction
            .into_iter()
            .chain(change_of_trust(fleet, now.trust))
            .chain(freezes::transitions(fleet, now))
            .collect()
    }

    /// Updates the timers of suspensions, freezes and rollouts, and returns the milliseconds until the next is due.
    /// `now_mono_millis` must be monotonic and may have any origin.
    pub fn poll_timers(&mut self, fleet: &Fleet, now_unix_millis: u64, now_mono_millis: u64) -> Option<u64> {
        let now = Reading { unix_millis: now_unix_millis, trust: self.trust };
        let expiry = self.suspension_timers.poll(fleet, now, now_mono_millis);
        let rollout = self.poll_rollout_timers(fleet, now_mono_millis);
        let freeze = freezes::due_in(fleet, now);
        self.all_dirty |= freeze == Some(0) || must_set_clock(fleet, now);
        self.all_dirty |= change_of_trust(fleet, now.trust) == Some(Command::ConfirmClock);
        expiry.into_iter().chain(freeze).chain(rollout).min()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        let nothing_to_plan = self.dirty.is_empty() && !self.all_dirty && self.planned.is_empty();
        self.reports.is_empty()
            && self.commands.is_empty()
            && self.requests.is_empty()
            && nothing_to_plan
            && !self.decider.is_review_due
            && self.suspension_timers.is_empty()
            && !self.clock.is_due()
    }

    /// The next entry to propose, if any. Commands and moves take turns and never share an entry, because moves must be
    /// planned from a `Fleet` that already includes the commands.
    pub fn next(&mut self, fleet: &Fleet, facts: &dyn Facts, hub: &Guard, now_unix_millis: u64) -> Option<Proposal> {
        let Proposal { entry, invalid_moves } = self.next_commands(fleet, facts, hub, now_unix_millis)?;
        let entry = self.decider.complete(fleet, entry);
        // A decision can start or continue the rollout of a bundle that the entry's commands do not name.
        self.all_dirty |= entry.decisions().next().is_some();
        Some(Proposal { entry, invalid_moves })
    }

    fn next_commands(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        hub: &Guard,
        now_unix_millis: u64,
    ) -> Option<Proposal> {
        let at_unix_millis = now_unix_millis.max(fleet.at_unix_millis());
        let transitions = self.clock_commands(fleet, now_unix_millis);
        // Plan with the time at which the entry will be applied. In a quiet fleet the last entry can be days old, and
        // the guard's counts from then have expired.
        let fleet = &fleet.at_time(at_unix_millis);
        let entry = |commands| Entry { parent: fleet.revision(), at_unix_millis, commands };
        let mut invalid_moves = Vec::new();
        // Before anything else, so that no move and no spoke's session gets ahead of a freeze that is due.
        if !transitions.is_empty() {
            self.all_dirty = true;
            return Some(Proposal { entry: entry(self.with_elapsed_time(fleet, transitions)), invalid_moves });
        }
        if let Some(review) = self.decider.review(fleet) {
            self.all_dirty = true;
            return Some(Proposal { entry: entry(self.with_elapsed_time(fleet, vec![review])), invalid_moves });
        }
        let moves_first = self.turns.moves_go_first(!self.requests.is_empty());
        if moves_first {
            let moves = self.take_moves(fleet, facts, hub, &mut invalid_moves);
            if !moves.is_empty() {
                return Some(Proposal { entry: entry(self.with_elapsed_time(fleet, moves)), invalid_moves });
            }
        }
        let mut commands = self.take_commands(fleet, facts, at_unix_millis);
        self.turns.record_entry(&commands, self.has_backlog());
        if !self.has_backlog() {
            self.clock.backlog_since = None;
        }
        if commands.is_empty() && !moves_first {
            commands = self.take_moves(fleet, facts, hub, &mut invalid_moves);
        }
        let commands = self.with_elapsed_time(fleet, commands);
        (!commands.is_empty() || !invalid_moves.is_empty()).then(|| Proposal { entry: entry(commands), invalid_moves })
    }

    fn take_commands(&mut self, fleet: &Fleet, facts: &dyn Facts, at_unix_millis: u64) -> Vec<Command> {
        let (mut out, mut bytes) = (Vec::new(), 256);
        let mut scratch = fleet.at_time(at_unix_millis);
        let expiry = Command::Lapse(self.suspension_timers.take(fleet));
        if expiry != Command::Lapse(Vec::new()) && scratch.try_command(&expiry) {
            bytes += encoded_bytes(&expiry);
            self.all_dirty = true;
            out.push(expiry);
        }
        if !self.inputs.is_hub_outdated
            && let Some(request) = self.deadlocks.poll(fleet, facts, self.inputs.now_millis)
        {
            self.requests.push_front(request);
        }
        if let Some(request) = self.requests.pop_front_if(|_| out.is_empty()) {
            let request = Command::Operator(request);
            self.mark_dirty(fleet, &request);
            return vec![request];
        }
        if self.turns.reports_go_first
            && let Some(observations) = self.take_reports(fleet, facts, limits::ENTRY_BYTES_MAX.saturating_sub(bytes))
        {
            out.push(Command::Observe(observations));
            return out;
        }
        while let Some(command) = self.commands.pop_front() {
            let size = encoded_bytes(&command);
            // A refusal undoes the whole entry, so a command that may be refused gets an entry of its own.
            let is_costly = matches!(&command, Command::Publish(publish) if is_costly(fleet, publish));
            let alone = is_costly || bytes + size > limits::ENTRY_BYTES_MAX || !scratch.try_command(&command);
            if alone && !out.is_empty() {
                self.commands.push_front(command);
                return out;
            }
            bytes += size;
            self.mark_dirty(fleet, &command);
            out.push(command);
            if alone {
                return out;
            }
        }
        if let Some(observations) = self.take_reports(fleet, facts, limits::ENTRY_BYTES_MAX.saturating_sub(bytes)) {
            out.push(Command::Observe(observations));
        }
        out
    }

    /// Marks the bundles that a command affects.
    fn mark_dirty(&mut self, fleet: &Fleet, command: &Command) {
        // A deletion may be held only for another bundle's withheld goal.
        let held = fleet
            .bundles()
            .iter()
            .filter(|(_, bundle)| !bundle.deletions.held().is_empty())
            .map(|(name, _)| name.clone());
        match command {
            Command::Heads(part) => {
                self.publishing.extend(part.bundles.iter().map(|head| head.bundle.clone()));
                self.publishing.extend(part.gone.iter().cloned());
            }
            Command::Publish(publish) => {
                let head = fleet.sources().get(&publish.source).and_then(|source| source.head.as_ref());
                self.all_dirty |= head.and_then(|head| head.gap.as_ref()) != publish.gap.as_ref();
                // A force-push also withdraws the commits of stages that it leaves unchanged.
                self.all_dirty |= fleet.sources().get(&publish.source).is_some_and(|source| source.rewind.is_some());
                self.dirty.append(&mut self.publishing);
                self.dirty.extend(affected_by(fleet, publish).cloned().chain(held));
            }
            Command::Fill { bundle, .. } => self.dirty.extend(held.chain([bundle.clone()])),
            // The bundle that hands its objects to a relabelled cluster's new stage waits too.
            Command::Backfill(_) => self.all_dirty = true,
            Command::Operator(request) => match scope_of(&request.action) {
                Scope::Nothing => {}
                // A rollback or a promotion changes a goal, as a publish does.
                Scope::Bundle(bundle) => {
                    self.all_dirty |=
                        fleet.bundles().get(bundle).is_some_and(|bundle| !bundle.past.transfers().is_empty());
                    self.dirty.extend(changing(fleet).cloned().chain([bundle.to_owned()]));
                }
                Scope::Fleet => self.all_dirty = true,
            },
            // A cluster that enrolls after a recovery has not resynchronized yet.
            Command::Enrol { .. } if fleet.was_recovered() => self.all_dirty = true,
            Command::Enrol { cluster, .. } => {
                self.all_dirty |= fleet.clusters().get(cluster).is_some_and(|known| known.awaits_replacement());
            }
            Command::Attach { cluster, backend, .. } => {
                let known = fleet.clusters().get(cluster);
                self.all_dirty |= known.is_some_and(|known| known.backend() != *backend);
                // The first Hello can show that a spoke will never run a bundle that its site waits for.
                if known.is_some_and(|known| known.reported_backend().is_none()) {
                    let waiting =
                        fleet.bundles().iter().filter(|(_, bundle)| !bundle.declaration.site_dependencies().is_empty());
                    self.dirty.extend(waiting.map(|(name, _)| name.clone()));
                }
            }
            Command::Prepull { bundle, .. } | Command::MetricGate(GateResult { bundle, .. }) => {
                self.all_dirty |= fleet.bundles().get(bundle).is_some_and(|bundle| !bundle.past.transfers().is_empty());
                self.dirty.insert(bundle.clone());
            }
            Command::SpokeRules { .. }
            | Command::Observing { .. }
            | Command::Freeze(_)
            | Command::PermitPolicies { .. } => self.all_dirty = true,
            // Removing a cluster also removes its deletions from the guard's counts.
            Command::Declare { .. } | Command::Left { .. } | Command::Recount(_) | Command::Restore(_) => {
                self.all_dirty = true
            }
            _ => {}
        }
    }

    /// Takes the reports that change the stored status of a current assignment.
    fn take_reports(&mut self, fleet: &Fleet, facts: &dyn Facts, mut free_bytes: usize) -> Option<Observations> {
        let mut index: BTreeMap<String, u32> = BTreeMap::new();
        let mut items = Vec::new();
        while items.len() < limits::OBSERVATIONS_PER_ENTRY_MAX {
            let Some(name) = self.reports.next_bundle() else { break };
            let name_bytes = if index.contains_key(name) { 0 } else { name.len() + 4 };
            let Some(left) = free_bytes.checked_sub(OBSERVATION_BYTES + name_bytes) else { break };
            let Some((cluster, session, report)) = self.reports.pop() else { break };
            let Some(item) = observe(fleet, &cluster, session, &report) else {
                continue;
            };
            let name = report.bundle.clone();
            self.failures.record(cluster, report);
            let next = u32::try_from(index.len()).unwrap_or(u32::MAX);
            let bundle = *index.entry(name.clone()).or_insert(next);
            let has_rollout = fleet.bundles().get(&name).is_some_and(|bundle| bundle.rollout.is_some());
            if item.status.is_none() || has_rollout {
                self.dirty.insert(name);
            }
            free_bytes = left;
            items.push(Observation { bundle, ..item });
        }
        if !items.is_empty() {
            // A dependency may have become ready or stopped being ready.
            self.dirty.extend(dependents(&self.index, fleet, facts));
        }
        let mut bundles = vec![String::new(); index.len()];
        for (name, at) in index {
            if let Some(slot) = bundles.get_mut(at as usize) {
                *slot = name;
            }
        }
        (!items.is_empty()).then_some(Observations { bundles, items })
    }

    fn take_moves(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        hub: &Guard,
        invalid_moves: &mut Vec<guard::InvalidMove>,
    ) -> Vec<Command> {
        self.turns.record_plan();
        self.plan(fleet, facts, hub);
        let (mut out, mut bytes, mut moved) = (Vec::new(), 256, 0);
        let mut cache = RemovalCache::new(fleet, facts);
        while let Some(Planned { moves, .. }) = self.planned.front() {
            let found = guard::validate(hub, &mut cache, moves);
            if !found.is_empty() {
                invalid_moves.extend(found);
                self.planned.pop_front();
                continue;
            }
            let mut moves = moves.clone();
            for one in &mut moves {
                one.causes = failure_causes(fleet, facts, &self.failures, &self.inputs, one);
            }
            let moves = shrink(moves);
            let clusters: u64 = moves.iter().map(|one| one.clusters.0.len()).sum();
            let clusters = usize::try_from(clusters).unwrap_or(usize::MAX);
            let size = moves.iter().map(moves_bytes).sum::<usize>();
            let fits = bytes + size <= limits::ENTRY_BYTES_MAX && moved + clusters <= limits::MOVES_PER_ENTRY_MAX;
            if !out.is_empty() && !fits {
                break;
            }
            (bytes, moved) = (bytes + size, moved + clusters);
            // Replan these bundles after the others: some moves may not have fitted, and if the guard holds all the
            // rest, a queued goal can start.
            let needs_replan =
                |one: &BundleMoves| !one.steps.is_empty() || one.has_side_moves() || !one.held.is_empty();
            // The end of a guard hold can free another bundle's first install.
            let was_held = |moves: &BundleMoves| {
                fleet.bundles().get(&moves.bundle).is_some_and(|bundle| !bundle.deletions.held().is_empty())
            };
            if clusters > 0 || moves.iter().any(|moves| needs_replan(moves) || was_held(moves)) {
                self.replan.extend(moves.iter().map(|one| one.bundle.clone()));
            }
            // A rollback that begins or ends here changes the goals of the bundles that follow it.
            let has_partners = |moves: &BundleMoves| {
                fleet.bundles().get(&moves.bundle).is_some_and(|bundle| !bundle.past.transfers().is_empty())
            };
            self.all_dirty |= moves.iter().any(|moves| !moves.steps.is_empty() && has_partners(moves));
            self.planned.pop_front();
            out.extend(moves.into_iter().map(Command::Move));
        }
        if self.planned.is_empty() {
            self.dirty.append(&mut self.replan);
        }
        if out.is_empty() {
            out.extend(freezes::unpark(fleet));
        }
        out
    }

    /// Plans the dirty bundles together with those whose moves are still queued, because the fleet-wide guard must see
    /// all of them.
    fn plan(&mut self, fleet: &Fleet, facts: &dyn Facts, hub: &Guard) {
        let mut dirty = std::mem::take(&mut self.dirty);
        let hour = fleet.at_unix_millis() / 3_600_000;
        let is_later = std::mem::replace(&mut self.hour, hour) != hour;
        let all = std::mem::take(&mut self.all_dirty) || is_later;
        if self.inputs.is_hub_outdated {
            self.planned.clear();
            self.replan.clear();
            return;
        }
        if dirty.is_empty() && !all && self.planned.iter().all(|one| one.is_current(fleet)) {
            return;
        }
        dirty.extend(self.planned.drain(..).flat_map(|one| one.moves).map(|moves| moves.bundle));
        dirty.append(&mut self.replan);
        dirty.append(&mut self.waiting);
        // Always replan held bundles: the fleet-wide guard sums all deletions, and its limit grows with new
        // assignments.
        let held = fleet.bundles().iter().filter(|(_, bundle)| !bundle.deletions.held().is_empty());
        dirty.extend(held.map(|(name, _)| name.clone()));
        dirty.extend(dependents(&self.index, fleet, facts));
        let later = fleet.delivery().stages_after(|name| dirty.contains(name));
        dirty.extend(later.into_iter().map(str::to_owned));
        if all {
            dirty.extend(fleet.bundles().keys().chain(self.clock.again_at.keys()).cloned());
        }
        let moves = match self.plan_rollbacks(fleet, facts, hub, &mut dirty) {
            Some(moves) => moves,
            None => planner::plan(&mut self.index, fleet, facts, hub, &self.inputs, &dirty),
        };
        self.waiting = moves.waiting;
        self.clock.again_at.retain(|name, _| !dirty.contains(name));
        self.clock.again_at.extend(moves.again_at_millis);
        let planned = moves.groups.into_iter().filter_map(|moves| {
            let bundles = moves.iter().map(|one| fleet.bundles().get(&one.bundle).map(Arc::clone));
            Some(Planned {
                bundles: bundles.collect::<Option<_>>()?,
                moves: moves.into_iter().map(BundleMoves::from).collect(),
            })
        });
        let is_rollback = |one: &Planned| one.bundles.iter().any(|bundle| bundle.is_rolling_back());
        let (rollbacks, others): (Vec<_>, Vec<_>) = planned.partition(is_rollback);
        self.planned = rollbacks.into_iter().chain(others).collect();
    }

    /// If a rollback can move clusters, returns its plan, and leaves the bundles that do not concern it for the next one.
    fn plan_rollbacks(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        hub: &Guard,
        dirty: &mut BTreeSet<String>,
    ) -> Option<planner::Moves> {
        let urgent = planner::urgent(&mut self.index, fleet, facts, dirty);
        if urgent.is_empty() || urgent.len() == dirty.len() {
            return None;
        }
        let moves = planner::plan(&mut self.index, fleet, facts, hub, &self.inputs, &urgent);
        let rolls_back = |one: &BundleMoves| {
            !one.clusters.is_empty() && fleet.bundles().get(&one.bundle).is_some_and(|bundle| bundle.is_rolling_back())
        };
        if !moves.groups.iter().flatten().any(|one| rolls_back(one)) {
            return None;
        }
        self.dirty.extend(dirty.extract_if(.., |name| !urgent.contains(name)));
        Some(moves)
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

/// Whether trying it first would take long. However few parts amend a goal, applying them digests all of it.
fn is_costly(fleet: &Fleet, publish: &Publish) -> bool {
    publish.parts > TRIED_PARTS_MAX || publish.bundles.len() * fleet.clusters().len() > TRIED_GOALS_MAX
}

/// The bundles of a publish, and those that may exchange objects with them.
fn affected_by<'a>(fleet: &'a Fleet, publish: &'a Publish) -> impl Iterator<Item = &'a String> {
    publish.bundles.iter().map(|head| &head.bundle).chain(&publish.gone).chain(changing(fleet))
}

/// The bundles that may exchange objects with one whose goal changes.
fn changing(fleet: &Fleet) -> impl Iterator<Item = &String> {
    let changing = fleet.bundles().iter().filter(|(_, bundle)| {
        !bundle.declaration.declared()
            || bundle.followed_rollback().is_some()
            || bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_in_progress())
    });
    changing.map(|(name, _)| name)
}

/// Bundles whose rollout waits for another bundle in some cluster, or would if that bundle's status changed.
fn dependents(index: &PlannerIndex, fleet: &Fleet, facts: &dyn Facts) -> Vec<String> {
    let may_repeat_withdrawn = planner::has_moved_objects(fleet, facts);
    let links = fleet.delivery().links();
    let depend = |(name, bundle): &(&String, &Arc<Bundle>)| {
        // A rollback is also judged in the clusters that it restores after its last wave.
        let is_judged = bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_in_progress())
            || bundle.is_rolling_back() && !bundle.assignments.unrestored().is_empty();
        if is_judged && links.is_linked(name, bundle) || !bundle.findings().is_empty() {
            return true;
        }
        if !bundle.declaration.depends_on().is_empty() && !index.is_at_goal(name, bundle) {
            return true;
        }
        if (may_repeat_withdrawn || !bundle.declaration.site_dependencies().is_empty()) && !bundle.is_at_goal() {
            return true;
        }
        if index.awaits_current_dependency(name) || bundle.followed_rollback().is_some() {
            return true;
        }
        let Some(rollout) = &bundle.rollout else { return false };
        // The fallback for a cluster that missed a release may contain objects that another bundle owns there.
        if !rollout.blocked.is_empty() || !bundle.proofs.missed().is_empty() && rollout.state != State::Done {
            return true;
        }
        let depends = |cluster: &u32| {
            let goal = fleet.goal(bundle, *cluster).map(|pair| pair.variant);
            goal.is_some_and(|variant| facts.depends_on(&variant).is_none_or(|all| !all.is_empty()))
        };
        let is_known = || index.has_dependencies(name, bundle);
        !rollout.unhealthy.is_empty() && is_known().unwrap_or_else(|| rollout.unhealthy.keys().any(depends))
    };
    fleet.bundles().iter().filter(depend).map(|(name, _)| name.clone()).collect()
}

/// Why the clusters fail in these moves. It goes into the entry because reports are not replicated.
fn failure_causes(
    fleet: &Fleet,
    facts: &dyn Facts,
    failures: &FailureReports,
    inputs: &PlannerInputs,
    moves: &BundleMoves,
) -> Vec<(u32, Arc<Failure>)> {
    let Some(bundle) = fleet.bundles().get(&moves.bundle) else { return Vec::new() };
    let failed =
        moves.steps.iter().filter_map(|step| if let Step::Fail(failed) = step { Some(&failed.0) } else { None });
    let stored = |cluster: u32| {
        let (name, _) = fleet.by_number(cluster)?;
        // A site reports its revert as it reconnects, which is before the next sample of connections.
        let cause =
            match inputs.connectivity.disconnected.contains(cluster) && !bundle.reports.reverted().contains(cluster) {
                true => Failure::Offline,
                false => fleet.delivery().reported_failure(&moves.bundle, bundle, cluster, |bundle| {
                    failures.explaining(fleet, facts, name, bundle)
                }),
            };
        Some((cluster, cause.into()))
    };
    failed.flatten().take(FAILED_NAMED_MAX).filter_map(stored).collect()
}

/// A publish with more parts gets an entry of its own, which costs less than trying it first.
const TRIED_PARTS_MAX: u32 = 100;
const TRIED_GOALS_MAX: usize = 10_000;

/// An upper bound for the encoded size of one observation.
const OBSERVATION_BYTES: usize = 64;

/// Whether a report would change `Fleet`. A replica keeps forwarding it to the leader until this is false.
#[must_use]
pub fn changes_fleet(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> bool {
    observe(fleet, cluster, session, report).is_some()
}

/// The clusters and bundles for which [`changes_fleet`] may give another answer than in `before`.
#[must_use]
pub fn affected_reports<'a>(before: &'a Fleet, now: &'a Fleet) -> Vec<(&'a str, &'a str)> {
    let mut affected = Vec::new();
    for change in before.clusters().diff(now.clusters()) {
        let name = match change {
            // Only after a recovery can a report have a generation that its cluster has yet to reach.
            DiffItem::Update { old: (_, old), new: (name, new) } => {
                (old.session_id() != new.session_id() || now.was_recovered()).then_some(name)
            }
            DiffItem::Add(name, _) => Some(name),
            DiffItem::Remove(..) => None,
        };
        affected.extend(name.into_iter().flat_map(|name| now.bundles().keys().map(|bundle| (&**name, &**bundle))));
    }
    let absent = Bundle::new();
    for (name, new) in now.bundles() {
        let old = before.bundles().get(name).map_or(&absent, |old| &**old);
        if !std::ptr::eq(old, &**new) {
            let clusters = new.observed_changes(old).into_iter().filter_map(|number| now.names().get(&number));
            affected.extend(clusters.map(|cluster| (&**cluster, &**name)));
        }
    }
    affected
}

/// The change that a report makes to `Fleet`. `None` if it changes nothing, is not about the current assignment, or is
/// not from the latest session, whose replica has newer information.
fn observe(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> Option<Observation> {
    let known = fleet.clusters().get(cluster).filter(|known| known.session_id() == session)?;
    let bundle = fleet.bundles().get(&report.bundle)?;
    let number = known.number;
    if report.generation > known.generation || bundle.reports.is_stale_report(number, report.generation) {
        return None;
    }
    // Only a removal clears this flag, so a report without it changes nothing.
    let is_installed = report.installed || bundle.reports.installed().contains(number);
    let flags = u8::from(report.drifted) | u8::from(report.suspended) << 1 | u8::from(is_installed) << 2;
    let is_crashing = report.has_crashing_update();
    let is_reverted = report.has_reason(ProblemReason::CutOff);
    let flags = flags | u8::from(is_crashing) << 3 | u8::from(is_reverted) << 4;
    let verdict = crate::state::Verdicts::flags_of(&report.release);
    let status = Observed(report.sync, report.health, u16::from(flags) | verdict);
    let observation = |status| Some(Observation { cluster: number, bundle: 0, generation: report.generation, status });
    if let Some(pair) = fleet.assigned(bundle, number) {
        if !report.is_about(pair.variant, pair.variables) {
            return None;
        }
        let is_changed =
            bundle.reports.unconfirmed().contains_key(&number) || bundle.reports.observed_status(number) != status;
        return if is_changed { observation(Some(status)) } else { None };
    }
    if !bundle.assignments.removing().contains(number) {
        return None;
    }
    if report.variant.is_none() && report.objects == 0 {
        return observation(None);
    }
    (bundle.reports.observed_status(number) != status).then(|| observation(Some(status))).flatten()
}
