//! Simulates the leader: it polls the repository and proposes one entry at a time. Followers forward their commands and
//! reports to it and receive the results.

use std::collections::VecDeque;

use hub_core::desired::publish;
use hub_core::leader::liveness::Hearing;
use hub_core::leader::proposals::{Waiting, is_news};
use hub_core::planner;
use hub_core::source::catalog::Guard;
use hub_core::state::command::{Act, Command, Entry};
use hub_core::state::{Answer, Fleet};
use proto_model::Report;

use super::bug_injection::{ask_nobody, forget_takers, forgetful, go_on, move_all, move_suspended, retries, run_ahead};
use super::{Happening, World};
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Seen;
use crate::repo::{Member, SOURCE};

#[derive(Debug)]
pub(super) struct Lead {
    term: u64,
    pub(super) waiting: Waiting,
    /// The requester of each queued command, in queue order.
    answers: VecDeque<Option<Asker>>,
    pub(super) under_way: Option<Vec<u8>>,
    turns: bool,
    /// The number of publish commands that are not yet committed.
    publishing: usize,
    pub(super) hearing: Hearing,
    /// The commit and revision at which there was nothing to publish.
    published: Option<(u64, u64)>,
}

/// A stream that is waiting for the result of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker {
    pub(super) replica: usize,
    boot: u64,
    pub(super) stream: u64,
}

impl Lead {
    pub(super) fn push(&mut self, command: Command) {
        self.waiting.push(command);
        self.answers.push_back(None);
    }

    /// Queues an operator request. If the queue is full, the request is repeated with the next leader.
    pub(super) fn operate(&mut self, act: Act) {
        if self.waiting.operate(act) {
            self.answers.push_back(None);
        }
    }
}

impl World {
    pub(super) fn begin_to_lead(&mut self, replica: usize) {
        // It may have been deposed in an earlier term without noticing.
        self.leads_no_more(replica);
        let term = self.hub.term;
        let lead = Lead {
            term,
            waiting: Waiting::new(),
            answers: VecDeque::new(),
            under_way: None,
            turns: false,
            publishing: 0,
            hearing: Hearing::default(),
            published: None,
        };
        let Some(node) = self.hub.node_mut(replica) else { return };
        let lead = node.lead.insert(lead);
        if node.fleet.sources.is_empty() {
            lead.push(Command::Source {
                source: SOURCE.into(),
                url: "/repository".into(),
                reference: "main".into(),
                path: String::new(),
                verified: false,
            });
            lead.push(Command::Token(super::operators::token()));
        }
        self.hear_again(replica);
        self.wake_hub();
        self.soon(1, 500, Happening::HubPolls { replica, term });
        self.repeat_acts();
    }

    /// A replica notices that it is no longer the leader.
    pub(super) fn deposed(&mut self, replica: usize, term: u64) {
        let lead = self.hub.node(replica).and_then(|node| node.lead.as_ref());
        if lead.is_some_and(|lead| lead.term == term) {
            self.leads_no_more(replica);
        }
    }

    /// Drops a replica's leader state. The outcome of its queued commands is unknown.
    pub(super) fn leads_no_more(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = node.lead.take() else { return };
        node.unseen.clear();
        for report in node.reports.iter().flat_map(|(name, all)| all.values().map(move |report| (name.clone(), report)))
        {
            node.unseen.insert((report.0, report.1.bundle.clone()), report.1.clone());
        }
        lead.answers.into_iter().flatten().for_each(|requester| self.answer(replica, requester, None));
        self.relay_soon(replica);
    }

    /// Queues the reports that this replica received again, because spokes send each report only once.
    fn hear_again(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.lead else { return };
        for (cluster, reports) in &node.reports {
            let session = node.sessions.get(cluster).copied().unwrap_or_default();
            for report in reports.values() {
                lead.waiting.report(cluster.clone(), session, report.clone());
            }
        }
    }

    pub(super) fn wake_hub(&mut self) {
        let term = self.hub.term;
        let Some((node, replica)) = self.hub.leading() else { return };
        if node.lead.as_mut().is_some_and(|lead| !std::mem::replace(&mut lead.turns, true)) {
            self.soon(0, 3, Happening::HubTurns { replica, term });
        }
    }

    fn is_leading(&self, replica: usize, term: u64) -> bool {
        self.hub.leader() == Some(replica) && self.hub.term == term
    }

    pub(super) fn hub_turns(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        let (now, mono, guard) = (self.hub_unix_millis(replica), self.hub_mono_millis(), self.hub_guard());
        let bug = self.bug;
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.lead else { return };
        lead.turns = false;
        if lead.under_way.is_some() {
            return;
        }
        self.looks_around(replica);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.lead else { return };
        let _ = lead.waiting.mind_clocks(&node.fleet, now, mono);
        let without_unproven = (bug == Some(Bug::UntriedForgotten)).then(|| forgetful(&node.fleet));
        let known = without_unproven.as_ref().unwrap_or(&node.fleet);
        let Some(mut next) = lead.waiting.next(known, &self.bodies.shelf, &guard, now) else {
            let all = node.fleet.bundles.keys();
            let everything = planner::plan(
                &mut planner::Survey::default(),
                &node.fleet,
                &self.bodies.shelf,
                &guard,
                lead.waiting.around(),
                all,
            );
            // This check is expensive, so it is sampled.
            let unexplained = if self.now.is_multiple_of(8) { self.unexplained(replica) } else { Vec::new() };
            return self.see(&Seen::Idle { everything: &everything, unexplained: &unexplained });
        };
        if let Some(complaint) = next.complaints.first() {
            return self.broken("planner", format!("the planner made an invalid move: {complaint}"));
        }
        if next.entry.commands.is_empty() {
            return;
        }
        match bug {
            Some(Bug::SlotsIgnored) => move_all(&node.fleet, &mut next.entry),
            Some(Bug::SuspendedMoved) => move_suspended(&node.fleet, &mut next.entry),
            Some(Bug::BudgetIgnored) => go_on(&node.fleet, &mut next.entry),
            Some(Bug::WavesIgnored) => run_ahead(&node.fleet, &mut next.entry),
            Some(Bug::TakersForgotten) => forget_takers(&mut next.entry),
            Some(Bug::NobodyAsked) => ask_nobody(&node.fleet, &mut next.entry),
            _ => {}
        }
        lead.under_way = Some(next.entry.encode());
        let is_slow = self.is_rough && self.rng.chance(self.odds().slow_entry);
        self.soon(1, if is_slow { 1_500 } else { 15 }, Happening::Appended { replica, term });
    }

    pub(super) fn appended(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        let lead = self.hub.node_mut(replica).and_then(|node| node.lead.as_mut());
        let Some(lead) = lead else { return };
        let Some(bytes) = lead.under_way.take() else { return };
        let Some((entry, applied)) = self.agree(bytes) else { return };
        self.catch_up(replica);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (index, Some(lead)) = (node.applied, &mut node.lead) else { return };
        let ended = entry.commands.iter().filter(|command| is_of_publish(command)).count();
        lead.publishing = lead.publishing.saturating_sub(ended);
        let requested = entry.commands.iter().filter(|command| !command.is_the_leaders()).count();
        let requesters: Vec<Asker> = lead.answers.drain(..requested.min(lead.answers.len())).flatten().collect();
        let entry_index = applied.is_ok().then_some(index);
        match applied {
            Ok(answers) => self.answered(answers),
            Err(refused) => {
                self.tell(|| format!("hub: rejected {}: {refused}", words(&entry)));
                // Queue the reports that were in the rejected entry again.
                self.hear_again(replica);
                self.act_refused(&entry);
            }
        }
        requesters.into_iter().for_each(|requester| self.answer(replica, requester, entry_index));
        self.serve_all(replica);
        self.wake_hub();
    }

    fn answered(&mut self, answers: Vec<Answer>) {
        for answer in answers {
            if let Answer::Operator { request, message } = answer {
                self.act_answered(&request, message);
            }
        }
    }

    /// Commits an entry that was lost with its leader (planted bug only).
    pub(super) fn agrees_late(&mut self, bytes: &[u8]) {
        if let Ok(entry) = Entry::decode(bytes) {
            let now = Entry { parent: self.hub.agreed.revision, ..entry };
            self.agree(now.encode());
        }
    }

    /// Proposes a command for a stream, through the leader. The stream gets the result only if `waits` is set.
    pub(super) fn ask(&mut self, stream: u64, command: Command, waits: bool) {
        let replica = self.replica_of(stream);
        let requester = Some(Asker { replica, boot: self.hub.boot(replica), stream }).filter(|_| waits);
        if let Some(lead) = self.hub.node_mut(replica).and_then(|node| node.lead.as_mut()) {
            lead.waiting.push(command);
            lead.answers.push_back(requester);
            return self.wake_hub();
        }
        let term = self.hub.term;
        if self.hub.leader_of(replica).is_some() {
            self.counts.event(Event::Relayed);
            return self.soon(1, 25, Happening::Asked { replica, term, command: Box::new(command), asker: requester });
        }
        if let Some(requester) = requester {
            self.soon(1_000, 15_000, Happening::Told { asker: requester, done: None });
        }
    }

    pub(super) fn asked(&mut self, replica: usize, term: u64, command: Command, requester: Option<Asker>) {
        let lead = self.hub.leading().and_then(|(node, _)| node.lead.as_mut());
        if let Some(lead) = lead.filter(|lead| lead.term == term) {
            lead.waiting.push(command);
            lead.answers.push_back(requester);
            return self.wake_hub();
        }
        if let Some(requester) = requester {
            self.answer(replica, requester, None);
        }
    }

    /// Sends the result of a command to its requester: the index of its entry, or `None` if it failed or is unknown.
    fn answer(&mut self, from: usize, requester: Asker, entry_index: Option<usize>) {
        if from != requester.replica && (self.hub.is_cut(from) || self.hub.is_cut(requester.replica)) {
            // The response is lost, and the requester times out.
            return self.soon(5_000, 15_000, Happening::Told { asker: requester, done: None });
        }
        self.soon(1, 25, Happening::Told { asker: requester, done: entry_index });
    }

    pub(super) fn told(&mut self, requester: Asker, entry_index: Option<usize>) {
        if self.hub.boot(requester.replica) != requester.boot {
            return;
        }
        let Some(node) = self.hub.node(requester.replica) else { return };
        match entry_index {
            // Wait until the requester's replica has applied the entry.
            Some(index) if node.applied < index => {
                self.soon(5, 30, Happening::Told { asker: requester, done: entry_index })
            }
            Some(_) => self.carried_out(requester.stream),
            None => self.not_carried_out(requester.stream),
        }
    }

    /// Schedules a follower to relay its spokes' reports to the leader.
    pub(super) fn relay_soon(&mut self, replica: usize) {
        let boot = self.hub.boot(replica);
        let Some(node) = self.hub.node_mut(replica).filter(|node| node.lead.is_none()) else { return };
        if !node.unseen.is_empty() && !std::mem::replace(&mut node.relays, true) {
            self.soon(1, 25, Happening::Relays { replica, boot });
        }
    }

    /// Compares the latest reports with Fleet, because an older report may have reached the leader after a newer one.
    pub(super) fn look_again(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        for (cluster, reports) in &node.reports {
            let session = node.sessions.get(cluster).copied().unwrap_or_default();
            for report in reports.values().filter(|report| is_news(&node.fleet, cluster, session, report)) {
                node.unseen.insert((cluster.clone(), report.bundle.clone()), report.clone());
            }
        }
    }

    /// Relays reports to the leader, and repeats until Fleet reflects them.
    pub(super) fn relays(&mut self, replica: usize, boot: u64) {
        if self.hub.boot(replica) != boot {
            return;
        }
        let (leader, term) = (self.hub.leader_of(replica), self.hub.term);
        let Some(node) = self.hub.node_mut(replica) else { return };
        node.relays = false;
        let (fleet, sessions) = (&node.fleet, &node.sessions);
        let session = |cluster: &String| sessions.get(cluster).copied().unwrap_or_default();
        node.unseen.retain(|(cluster, _), report| is_news(fleet, cluster, session(cluster), report));
        if node.unseen.is_empty() || node.lead.is_some() {
            return;
        }
        node.relays = true;
        let all = node.unseen.iter().map(|((cluster, _), report)| (cluster.clone(), session(cluster), report.clone()));
        let reports = all.collect();
        self.soon(1_000, 5_000, Happening::Relays { replica, boot });
        if leader.is_some() {
            let is_late = self.is_rough && self.rng.chance(self.odds().late_reports);
            if is_late {
                self.counts.fault(Fault::ReportsLate);
            }
            self.soon(1, if is_late { 8_000 } else { 25 }, Happening::Relayed { term, reports });
        }
    }

    pub(super) fn relayed(&mut self, term: u64, reports: Vec<super::Relayed>) {
        let is_ignored = self.bug == Some(Bug::SessionIgnored);
        let lead = self.hub.leading();
        let Some((fleet, lead)) = lead.and_then(|(node, _)| Some((&node.fleet, node.lead.as_mut()?))) else { return };
        if lead.term != term {
            return;
        }
        for (cluster, mut session, report) in reports {
            if let Some(known) = fleet.clusters.get(&cluster).filter(|_| is_ignored) {
                session = known.session_id();
            }
            lead.waiting.report(cluster, session, report);
        }
        self.wake_hub();
    }

    pub(super) fn hear_report(&mut self, replica: usize, cluster: &str, report: Report) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let reports = node.reports.entry(cluster.to_owned()).or_default();
        reports.insert(report.bundle.clone(), report.clone());
        let session = node.sessions.get(cluster).copied().unwrap_or_default();
        match &mut node.lead {
            Some(lead) => {
                lead.waiting.report(cluster.to_owned(), session, report);
                self.wake_hub();
            }
            None => {
                node.unseen.insert((cluster.to_owned(), report.bundle.clone()), report);
                self.relay_soon(replica);
            }
        }
    }

    /// Polls the repository. Cluster declarations are published first, then bundle goals.
    pub(super) fn hub_polls(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        self.soon(800, 1_200, Happening::HubPolls { replica, term });
        // Suspensions expire and rollouts advance with time.
        if !self.hub.agreed.suspensions.is_empty() || self.hub.agreed.bundles.values().any(|bundle| bundle.has_news()) {
            self.wake_hub();
        }
        let (clusters, commit) = (self.repo.content.clusters.clone(), self.repo.commit_number());
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.lead) else { return };
        let is_known = lead.published == Some((commit, fleet.revision));
        if is_known || lead.publishing > 0 || !fleet.sources.contains_key(SOURCE) {
            return;
        }
        if self.bug == Some(Bug::RetriedByItself) {
            retries(fleet).into_iter().for_each(|retry| lead.push(retry));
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
        head.gap.take_if(|_| self.bug == Some(Bug::GapUntold));
        let commands = publish::publish(fleet, &head);
        if commands.is_empty() {
            lead.published = Some((commit, fleet.revision));
            return;
        }
        lead.publishing = commands.len();
        commands.into_iter().for_each(|command| lead.push(command));
        let (commit, guards) = (head.commit, self.repo.guards());
        self.tell(|| format!("hub: publishes commit {}", commit.trim_start_matches('0')));
        self.see(&Seen::Published { commit: &commit, guards: &guards, unrendered: unrendered.as_ref() });
        self.wake_hub();
    }

    fn hub_guard(&self) -> Guard {
        if self.bug == Some(Bug::GuardSkipped) { no_guard() } else { Guard::default() }
    }
}

fn is_of_publish(command: &Command) -> bool {
    matches!(command, Command::Declare { .. } | Command::Heads(_) | Command::Goal(_) | Command::Publish(_))
}

fn no_guard() -> Guard {
    let open = hub_core::source::catalog::Allowance { percent: Some(100), count: None };
    Guard { max_deleted_objects: open, max_emptied_clusters: open, protected_kinds: std::collections::BTreeSet::new() }
}

/// Clusters that can receive assignments.
fn members(fleet: &Fleet) -> Vec<Member> {
    let assignable = fleet.clusters.iter().filter(|(_, cluster)| cluster.is_assignable());
    assignable
        .map(|(name, cluster)| Member { number: cluster.number, name: name.clone(), labels: cluster.labels() })
        .collect()
}

pub(super) fn words(entry: &Entry) -> String {
    let describe_command = |command: &Command| match command {
        Command::Move(moves) => format!(
            "Move {} in {:?}, permits {:?}, held {:?}, joins {:?}, steps {:?}",
            moves.bundle, moves.clusters.0, moves.permits, moves.held, moves.joins, moves.steps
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
