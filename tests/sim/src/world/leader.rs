//! Simulates the leader: it proposes one entry at a time. Followers forward their commands and
//! reports to it and receive the results.

use hub_core::decisions::publish::Publication;
use hub_core::leader::callers::Callers;
use hub_core::leader::liveness::LivenessTracker;
use hub_core::leader::proposals::{ProposalQueue, changes_fleet};
use hub_core::leader::wall_clock::Trust;
use hub_core::state::CommandOutput;
use hub_core::state::command::{Command, Entry, OperatorRequest, Publish};
use proto_model::Report;

use super::bug_injection::misread;
use super::polling::Published;
use super::{SimEvent, World};
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Occurrence;
use crate::repo::SOURCE;

#[derive(Debug)]
pub(super) struct LeaderState {
    term: u64,
    pub(super) queue: ProposalQueue,
    requesters: Callers<Option<Requester>>,
    pub(super) in_flight: Option<Vec<u8>>,
    is_proposal_scheduled: bool,
    /// Whether the poller is at work, so that the defects of Git's head may be out of date.
    pub(super) is_publishing: bool,
    pub(super) liveness: LivenessTracker,
    pub(super) published: Option<Published>,
    /// The revision and minute at which it was last checked while idle.
    checked_idle: (u64, u64),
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

    pub(super) fn push_publication(&mut self, publish: Publish, publication: Publication) {
        self.requesters.push(&Command::Publish(publish.clone()), None);
        self.queue.push_publication(publish, publication);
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
            is_publishing: true,
            checked_idle: (0, 0),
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

    pub(super) fn leader_state(&self) -> Option<&LeaderState> {
        self.hub.node(self.hub.leader()?)?.leader_state.as_ref()
    }

    pub(super) fn is_leading(&self, replica: usize, term: u64) -> bool {
        self.hub.leader() == Some(replica) && self.hub.term == term
    }

    pub(super) fn propose_next_entry(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        let (now, mono) = (self.hub_unix_millis(replica), self.hub_mono_millis());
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
        let misread = misread(&node.fleet, self.bug);
        let fleet = misread.as_ref().unwrap_or(&node.fleet);
        let Some(next) = (!lead.queue.is_empty()).then(|| lead.queue.next(fleet, &self.bodies, now)).flatten() else {
            // The check is expensive, so it is sampled.
            let state = (fleet.revision(), now / 60_000);
            if self.now.is_multiple_of(4)
                && lead.queue.is_empty()
                && !lead.is_publishing
                && !self.script.source.has_backfilled
                && std::mem::replace(&mut lead.checked_idle, state) != state
            {
                let fleet = fleet.clone();
                self.check_idle(&fleet);
            }
            return;
        };
        next.bodies.into_values().for_each(|(_, body)| _ = self.bodies.add(body.to_vec()));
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
}

pub(super) fn describe_entry(entry: &Entry) -> String {
    let describe_command = |command: &Command| match command {
        Command::Rows(_) => "Rows".to_owned(),
        Command::Publish(publish) => format!("Publish {}", publish.commit.trim_start_matches('0')),
        other => format!("{other:?}"),
    };
    entry.commands.iter().map(describe_command).collect::<Vec<_>>().join("; ")
}
