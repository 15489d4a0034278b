//! Simulates the leader: it polls the repository and proposes one entry at a time. Followers forward their commands and
//! reports to it and receive the results.

use hub_core::leader::callers::Callers;
use hub_core::leader::liveness::LivenessTracker;
use hub_core::leader::proposals::{ProposalQueue, changes_fleet};
use hub_core::leader::wall_clock::Trust;
use hub_core::planner;
use hub_core::publish;
use hub_core::state::command::{Command, Entry, OperatorRequest};
use hub_core::state::{CommandOutput, Fleet};
use hub_desired::source::catalog::Guard;
use proto_model::Report;

use super::bug_injection::{drop_transfers, ignore_budget, move_all, move_suspended};
use super::{SimEvent, World};
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Occurrence;
use crate::repo::{Member, SOURCE};

#[derive(Debug)]
pub(super) struct LeaderState {
    term: u64,
    pub(super) queue: ProposalQueue,
    requesters: Callers<Option<Requester>>,
    pub(super) in_flight: Option<Vec<u8>>,
    is_proposal_scheduled: bool,
    /// The number of publish commands that are not yet committed.
    publishing: usize,
    pub(super) liveness: LivenessTracker,
    /// The commit and revision at which there was nothing to publish.
    published: Option<(u64, u64)>,
}

/// A stream that is waiting for the result of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requester {
    pub(super) replica: usize,
    boot: u64,
    pub(super) stream: u64,
}

impl LeaderState {
    pub(super) fn push(&mut self, command: Command) {
        self.requesters.push(&command, None);
        self.queue.push(command);
    }

    pub(super) fn has_commands(&self) -> bool {
        !self.requesters.is_empty()
    }

    /// Queues an operator request. If the queue is full, the request is repeated with the next leader.
    pub(super) fn push_operator_request(&mut self, act: OperatorRequest) {
        if self.queue.push_request(act) {
            self.requesters.push_request(None);
        }
    }
}

impl World {
    pub(super) fn become_leader(&mut self, replica: usize) {
        // It may have been deposed in an earlier term without noticing.
        self.step_down(replica);
        let term = self.hub.term;
        let lead = LeaderState {
            term,
            queue: ProposalQueue::new(),
            requesters: Callers::default(),
            in_flight: None,
            is_proposal_scheduled: false,
            publishing: 0,
            liveness: LivenessTracker::default(),
            published: None,
        };
        let Some(node) = self.hub.node_mut(replica) else { return };
        let lead = node.leader_state.insert(lead);
        if node.fleet.sources().is_empty() {
            lead.push(Command::Source {
                source: SOURCE.into(),
                url: "/repository".into(),
                reference: "main".into(),
                path: String::new(),
                verified: false,
            });
            lead.push(Command::Token(super::operators::token()));
        }
        self.requeue_reports(replica);
        self.wake_hub();
        self.schedule(1, 500, SimEvent::PollRepository { replica, term });
        self.repeat_pending_requests();
    }

    /// A replica notices that it is no longer the leader.
    pub(super) fn notice_deposed(&mut self, replica: usize, term: u64) {
        let lead = self.hub.node(replica).and_then(|node| node.leader_state.as_ref());
        if lead.is_some_and(|lead| lead.term == term) {
            self.step_down(replica);
        }
    }

    /// Drops a replica's leader state. The outcome of its queued commands is unknown.
    pub(super) fn step_down(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = node.leader_state.take() else { return };
        node.uncommitted_reports.clear();
        for report in node.reports.iter().flat_map(|(name, all)| all.values().map(move |report| (name.clone(), report)))
        {
            node.uncommitted_reports.insert((report.0, report.1.bundle.clone()), report.1.clone());
        }
        lead.requesters
            .into_vec()
            .into_iter()
            .flatten()
            .for_each(|requester| self.send_command_result(replica, requester, None));
        self.schedule_relay(replica);
    }

    /// Queues the reports that this replica received again, because spokes send each report only once.
    fn requeue_reports(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.leader_state else { return };
        for (cluster, reports) in &node.reports {
            let session = node.sessions.get(cluster).copied().unwrap_or_default();
            for report in reports.values() {
                lead.queue.report(cluster.clone(), session, report.clone());
            }
        }
    }

    pub(super) fn wake_hub(&mut self) {
        let term = self.hub.term;
        let Some((node, replica)) = self.hub.leader_node() else { return };
        if node.leader_state.as_mut().is_some_and(|lead| !std::mem::replace(&mut lead.is_proposal_scheduled, true)) {
            self.schedule(0, 3, SimEvent::Propose { replica, term });
        }
    }

    fn is_leading(&self, replica: usize, term: u64) -> bool {
        self.hub.leader() == Some(replica) && self.hub.term == term
    }

    pub(super) fn propose_next_entry(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        let (now, mono, guard) = (self.hub_unix_millis(replica), self.hub_mono_millis(), self.hub_guard());
        let bug = self.bug;
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.leader_state else { return };
        lead.is_proposal_scheduled = false;
        if lead.in_flight.is_some() {
            return;
        }
        self.update_planner_inputs(replica);
        let trust = self.clock_trust(replica);
        if trust == Trust::Confirmed {
            self.check_invariants(&Occurrence::TimeConfirmed { unix_millis: now });
        }
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.leader_state else { return };
        lead.queue.set_trust(trust);
        let _ = lead.queue.poll_timers(&node.fleet, now, mono);
        let thawed = (bug == Some(Bug::FreezeIgnored)).then(|| super::freezes::thawed(&node.fleet));
        let known = thawed.as_ref().unwrap_or(&node.fleet);
        let Some(mut next) = lead.queue.next(known, &self.bodies.facts, &guard, now) else {
            let all = node.fleet.bundles().keys();
            let everything = planner::plan(
                &mut planner::PlannerIndex::default(),
                &node.fleet,
                &self.bodies.facts,
                &guard,
                lead.queue.inputs(),
                all,
            );
            // This check is expensive, so it is sampled.
            let unexplained = if self.now.is_multiple_of(8) { self.unexplained(replica) } else { Vec::new() };
            return self.check_invariants(&Occurrence::Idle { everything: &everything, unexplained: &unexplained });
        };
        if let Some(complaint) = next.invalid_moves.first() {
            return self.record_violation("planner", format!("the planner made an invalid move: {complaint}"));
        }
        if next.entry.commands.is_empty() {
            return;
        }
        match bug {
            Some(Bug::SlotsIgnored) => move_all(&node.fleet, &mut next.entry),
            Some(Bug::SuspendedMoved) => move_suspended(&node.fleet, &mut next.entry),
            Some(Bug::BudgetIgnored) => ignore_budget(&node.fleet, &mut next.entry),
            Some(Bug::TransfersForgotten) => drop_transfers(&mut next.entry),
            _ => {}
        }
        lead.in_flight = Some(next.entry.encode());
        let is_slow = self.is_injecting_faults && self.rng.chance(self.odds().slow_entry);
        self.schedule(1, if is_slow { 1_500 } else { 15 }, SimEvent::Appended { replica, term });
    }

    pub(super) fn commit_in_flight(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        let lead = self.hub.node_mut(replica).and_then(|node| node.leader_state.as_mut());
        let Some(lead) = lead else { return };
        let Some(bytes) = lead.in_flight.take() else { return };
        let Some((entry, applied)) = self.commit_entry(bytes) else { return };
        self.catch_up(replica);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (index, Some(lead)) = (node.applied, &mut node.leader_state) else { return };
        let ended = entry.commands.iter().filter(|command| is_publish_command(command)).count();
        lead.publishing = lead.publishing.saturating_sub(ended);
        let requesters: Vec<Requester> = lead.requesters.take(&entry).into_iter().flatten().collect();
        let entry_index = applied.is_ok().then_some(index);
        match applied {
            Ok(answers) => self.dispatch_answers(answers),
            Err(refused) => {
                self.log(|| format!("hub: rejected {}: {refused}", describe_entry(&entry)));
                self.script.answer = Some(Err(refused.to_string()));
                // Queue the reports that were in the rejected entry again.
                self.requeue_reports(replica);
                self.drop_rejected_requests(&entry);
            }
        }
        requesters.into_iter().for_each(|requester| self.send_command_result(replica, requester, entry_index));
        self.serve_all(replica);
        self.wake_hub();
    }

    fn dispatch_answers(&mut self, answers: Vec<CommandOutput>) {
        for answer in answers {
            if let CommandOutput::Operator { request, message } = answer {
                self.script.answer = Some(Ok(message.clone()));
                self.record_answer(&request, message);
            }
        }
    }

    /// Commits an entry that was lost with its leader (planted bug only).
    pub(super) fn commit_lost_entry(&mut self, bytes: &[u8]) {
        if let Ok(entry) = Entry::decode(bytes) {
            let now = Entry { parent: self.hub.committed.revision(), ..entry };
            self.commit_entry(now.encode());
        }
    }

    /// Proposes a command for a stream, through the leader. The stream gets the result only if `waits` is set.
    pub(super) fn submit_command(&mut self, stream: u64, command: Command, waits: bool) {
        let replica = self.replica_of(stream);
        let requester = waits.then(|| Requester { replica, boot: self.hub.boot(replica), stream });
        if let Some(lead) = self.hub.node_mut(replica).and_then(|node| node.leader_state.as_mut()) {
            lead.requesters.push(&command, requester);
            lead.queue.push(command);
            return self.wake_hub();
        }
        let term = self.hub.term;
        if self.hub.leader_of(replica).is_some() {
            self.counts.event(Event::Relayed);
            return self.schedule(
                1,
                25,
                SimEvent::CommandForwarded { replica, term, command: Box::new(command), requester },
            );
        }
        if let Some(requester) = requester {
            self.schedule(1_000, 15_000, SimEvent::CommandResult { requester, entry_index: None });
        }
    }

    pub(super) fn receive_forwarded_command(
        &mut self,
        replica: usize,
        term: u64,
        command: Command,
        requester: Option<Requester>,
    ) {
        let lead = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut());
        if let Some(lead) = lead.filter(|lead| lead.term == term) {
            lead.requesters.push(&command, requester);
            lead.queue.push(command);
            return self.wake_hub();
        }
        if let Some(requester) = requester {
            self.send_command_result(replica, requester, None);
        }
    }

    /// Sends the result of a command to its requester: the index of its entry, or `None` if it failed or is unknown.
    fn send_command_result(&mut self, from: usize, requester: Requester, entry_index: Option<usize>) {
        if from != requester.replica && (self.hub.is_partitioned(from) || self.hub.is_partitioned(requester.replica)) {
            // The response is lost, and the requester times out.
            return self.schedule(5_000, 15_000, SimEvent::CommandResult { requester, entry_index: None });
        }
        self.schedule(1, 25, SimEvent::CommandResult { requester, entry_index });
    }

    pub(super) fn deliver_command_result(&mut self, requester: Requester, entry_index: Option<usize>) {
        if self.hub.boot(requester.replica) != requester.boot {
            return;
        }
        let Some(node) = self.hub.node(requester.replica) else { return };
        match entry_index {
            // Wait until the requester's replica has applied the entry.
            Some(index) if node.applied < index => {
                self.schedule(5, 30, SimEvent::CommandResult { requester, entry_index })
            }
            Some(_) => self.on_command_committed(requester.stream),
            None => self.on_command_failed(requester.stream),
        }
    }

    /// Schedules a follower to relay its spokes' reports to the leader.
    pub(super) fn schedule_relay(&mut self, replica: usize) {
        let boot = self.hub.boot(replica);
        let Some(node) = self.hub.node_mut(replica).filter(|node| node.leader_state.is_none()) else { return };
        if !node.uncommitted_reports.is_empty() && !std::mem::replace(&mut node.is_relay_scheduled, true) {
            self.schedule(1, 25, SimEvent::RelayReports { replica, boot });
        }
    }

    /// Compares the latest reports with Fleet, because an older report may have reached the leader after a newer one.
    pub(super) fn find_uncommitted_reports(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        for (cluster, reports) in &node.reports {
            let session = node.sessions.get(cluster).copied().unwrap_or_default();
            for report in reports.values().filter(|report| changes_fleet(&node.fleet, cluster, session, report)) {
                node.uncommitted_reports.insert((cluster.clone(), report.bundle.clone()), report.clone());
            }
        }
    }

    /// Relays reports to the leader, and repeats until Fleet reflects them.
    pub(super) fn relay_reports(&mut self, replica: usize, boot: u64) {
        if self.hub.boot(replica) != boot {
            return;
        }
        let (leader, term) = (self.hub.leader_of(replica), self.hub.term);
        let Some(node) = self.hub.node_mut(replica) else { return };
        node.is_relay_scheduled = false;
        let (fleet, sessions) = (&node.fleet, &node.sessions);
        let session = |cluster: &String| sessions.get(cluster).copied().unwrap_or_default();
        node.uncommitted_reports.retain(|(cluster, _), report| changes_fleet(fleet, cluster, session(cluster), report));
        if node.uncommitted_reports.is_empty() || node.leader_state.is_some() {
            return;
        }
        node.is_relay_scheduled = true;
        let all = node
            .uncommitted_reports
            .iter()
            .map(|((cluster, _), report)| (cluster.clone(), session(cluster), report.clone()));
        let reports = all.collect();
        self.schedule(1_000, 5_000, SimEvent::RelayReports { replica, boot });
        if leader.is_some() {
            let is_late = self.is_injecting_faults && self.rng.chance(self.odds().late_reports);
            if is_late {
                self.counts.fault(Fault::ReportsLate);
            }
            self.schedule(1, if is_late { 8_000 } else { 25 }, SimEvent::ReportsRelayed { term, reports });
        }
    }

    pub(super) fn receive_relayed_reports(&mut self, term: u64, reports: Vec<super::RelayedReport>) {
        let is_ignored = self.bug == Some(Bug::SessionIgnored);
        let lead = self.hub.leader_node();
        let Some((fleet, lead)) = lead.and_then(|(node, _)| Some((&node.fleet, node.leader_state.as_mut()?))) else {
            return;
        };
        if lead.term != term {
            return;
        }
        for (cluster, mut session, report) in reports {
            if let Some(known) = fleet.clusters().get(&cluster).filter(|_| is_ignored) {
                session = known.session_id();
            }
            lead.queue.report(cluster, session, report);
        }
        self.wake_hub();
    }

    pub(super) fn receive_report(&mut self, replica: usize, cluster: &str, report: Report) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let reports = node.reports.entry(cluster.to_owned()).or_default();
        reports.insert(report.bundle.clone(), report.clone());
        let session = node.sessions.get(cluster).copied().unwrap_or_default();
        match &mut node.leader_state {
            Some(lead) => {
                lead.queue.report(cluster.to_owned(), session, report);
                self.wake_hub();
            }
            None => {
                node.uncommitted_reports.insert((cluster.to_owned(), report.bundle.clone()), report);
                self.schedule_relay(replica);
            }
        }
    }

    /// Polls the repository. Cluster declarations are published first, then bundle goals.
    pub(super) fn poll_repository(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        if self.script.is_active {
            let next_tick = (self.now + 1).next_multiple_of(super::scripted::TICK_MILLIS);

            self.queue.put(next_tick, SimEvent::PollRepository { replica, term });
            return self.tick();
        }
        self.schedule(800, 1_200, SimEvent::PollRepository { replica, term });
        // Suspensions expire and rollouts advance with time.
        if !self.hub.committed.suspensions().is_empty()
            || self.hub.committed.bundles().values().any(|bundle| bundle.rollout_needs_monitoring())
        {
            self.wake_hub();
        }
        let (clusters, commit) = (self.repo.content.clusters.clone(), self.repo.commit_number());
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.leader_state) else { return };
        let is_known = lead.published == Some((commit, fleet.revision()));
        if is_known || lead.publishing > 0 || !fleet.sources().contains_key(SOURCE) {
            return;
        }
        if let Some(declare) = publish::declare(fleet, SOURCE, &clusters) {
            lead.publishing = 1;
            lead.push(declare);
            return self.wake_hub();
        }
        let members = members(fleet);
        let mut head = self.repo.head(&members, &mut self.bodies);
        if self.bug == Some(Bug::GuardSkipped) {
            head.bundles.values_mut().for_each(|wanted| wanted.guard = no_guard());
        }
        let unrendered = self.repo.withhold(&mut head);
        head.gap.take_if(|_| self.bug == Some(Bug::RenderGapHidden));
        let commands = publish::publish(fleet, &head);
        if commands.is_empty() {
            lead.published = Some((commit, fleet.revision()));
            return;
        }
        lead.publishing = commands.len();
        commands.into_iter().for_each(|command| lead.push(command));
        let (commit, guards) = (head.commit, self.repo.guards());
        self.log(|| format!("hub: publishes commit {}", commit.trim_start_matches('0')));
        self.check_invariants(&Occurrence::Published {
            commit: &commit,
            guards: &guards,
            unrendered: unrendered.as_ref(),
        });
        self.wake_hub();
    }

    fn hub_guard(&self) -> Guard {
        if self.bug == Some(Bug::GuardSkipped) { no_guard() } else { Guard::default() }
    }
}

fn is_publish_command(command: &Command) -> bool {
    matches!(command, Command::Declare { .. } | Command::Heads(_) | Command::Goal(_) | Command::Publish(_))
}

fn no_guard() -> Guard {
    let open = hub_desired::source::catalog::Allowance { percent: Some(100), count: None };
    Guard { max_deleted_objects: open, max_emptied_clusters: open, protected_kinds: std::collections::BTreeSet::new() }
}

/// Clusters that can receive assignments.
fn members(fleet: &Fleet) -> Vec<Member> {
    let assignable = fleet.clusters().iter().filter(|(_, cluster)| cluster.is_assignable());
    assignable
        .map(|(name, cluster)| Member { number: cluster.number, name: name.clone(), labels: cluster.labels() })
        .collect()
}

pub(super) fn describe_entry(entry: &Entry) -> String {
    let describe_command = |command: &Command| match command {
        Command::Move(moves) => format!(
            "Move {} in {:?}, permits {:?}, held {:?}, joins {:?}, steps {:?}",
            moves.bundle, moves.clusters.0, moves.permits, moves.held, moves.fallbacks, moves.steps
        ),
        Command::Observe(all) => format!("Observe {:?} {:?}", all.bundles, all.items),
        Command::Goal(part) => format!("Goal of {}: {:?} {:?}", part.bundle, part.clusters, part.pairs),
        Command::Publish(publish) => {
            format!("Publish {} gone {:?}", publish.commit.trim_start_matches('0'), publish.gone)
        }
        other => format!("{other:?}"),
    };
    entry.commands.iter().map(describe_command).collect::<Vec<_>>().join("; ")
}
