//! Simulates the hub's side of spoke streams: admission, sessions, and sending messages within the flow-control window.

use std::collections::BTreeMap;

use hub_core::bodies::Bodies as _;
use hub_core::state::SessionId;
use hub_core::state::command::Command;
use hub_core::sync::admission::{self, Denied, MacVerifier};
use hub_core::sync::session::{Item, Session, SessionEvent, Target, remaining_suspensions};
use hub_core::sync::strays;
use proto_model::delta::{Hello, Recount, Refusal, Strays, ToHub, ToSpoke, reports_digest};
use proto_model::{Digest, Fence, Report};

use super::World;
use crate::bug::Bug;
use crate::counts::Event;
use crate::invariants::Occurrence;

/// The maximum number of unread messages on a stream.
const WINDOW: usize = 6;

/// One stream at the hub.
#[derive(Debug)]
pub(super) struct HubStream {
    pub(super) cluster: String,
    pub(super) session: SessionId,
    /// The generation in the spoke's Hello.
    pub(super) hello_generation: u64,
    /// The assignments that the spoke has reported so far after a restore.
    pub(super) recounts: Vec<Recount>,
    /// The number of Recount commands that are not yet committed.
    pub(super) pending_recounts: usize,
    /// Whether the Left command has been proposed.
    pub(super) has_proposed_left: bool,
    /// By bundle: the lists of objects without an entry that have not been proposed yet.
    strays: BTreeMap<String, Strays>,
    pub(super) state: Stage,
}

#[derive(Debug)]
pub(super) enum Stage {
    /// The Attach command is not yet committed.
    Attaching(Box<Hello>),
    Open(Box<Session>),
}

fn mac(parts: &[&[u8]]) -> Vec<u8> {
    let secret: &[u8] = b"the hub's own key";
    Digest::of_parts(std::iter::once(secret).chain(parts.iter().copied())).0.to_vec()
}

fn fence_mac(cluster: &str, fence: &Fence) -> Vec<u8> {
    let numbers = [fence.epoch, fence.incarnation, fence.generation].map(u64::to_be_bytes);
    mac(&[b"fence", cluster.as_bytes(), fence.hub_id.as_bytes(), numbers.as_flattened()])
}

fn session_token(cluster: &str, session: SessionId) -> Vec<u8> {
    let mut token = session.number.to_be_bytes().to_vec();
    token.extend(mac(&[b"session", cluster.as_bytes(), &session.incarnation.to_be_bytes(), &token]));
    token
}

/// Verifies the hub's MACs.
struct Macs;

impl MacVerifier for Macs {
    fn knows_fence(&self, cluster: &str, fence: &Fence, mac: &[u8]) -> bool {
        fence_mac(cluster, fence) == mac
    }

    fn read_session(&self, cluster: &str, incarnation: u64, token: &[u8]) -> Option<u64> {
        let number = u64::from_be_bytes(*token.split_first_chunk::<8>()?.0);
        (session_token(cluster, SessionId { incarnation, number }) == token).then_some(number)
    }
}

impl World {
    pub(super) fn deliver_to_hub(&mut self, stream: u64, message: ToHub) {
        let Some((cluster, key)) = self.arrived_at_hub(stream) else { return };
        if let ToHub::Hello(hello) = message {
            return self.handle_hello(stream, &cluster, key, hello);
        }
        let replica = self.replica_of(stream);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let session_id = served.session;
        let Stage::Open(session) = &mut served.state else { return };
        node.confirmed.insert(cluster.clone(), session_id);
        match message {
            ToHub::Need { .. } => self.counts.event(Event::Needed),
            ToHub::Resume(_) => self.counts.event(Event::DeltaResumed),
            _ => {}
        }
        let is_answer = matches!(message, ToHub::Ack { .. } | ToHub::Nack { .. });
        let news = session.receive(message);
        if is_answer {
            self.check_invariants(&Occurrence::DeltaAnswered { stream });
        }
        match news {
            Some(SessionEvent::Report(report)) => self.handle_report(replica, &cluster, report),
            Some(SessionEvent::Nacked(generation, reason)) => {
                self.counts.event(Event::Nacked);
                self.log(|| format!("hub: {cluster} rejected generation {generation}: {reason}"));
            }
            Some(SessionEvent::ProtocolError(reason)) => {
                self.log(|| format!("hub: ends the stream of {cluster}: {reason}"));
                self.hub_closes(stream);
            }
            Some(SessionEvent::Strays(strays)) => {
                let served = self.hub.node_mut(replica).and_then(|node| node.streams.get_mut(&stream));
                served.into_iter().for_each(|served| drop(served.strays.insert(strays.bundle.clone(), strays.clone())));
            }
            Some(SessionEvent::ResyncItem(recount)) => self.receive_recount(stream, recount),
            Some(SessionEvent::ResyncComplete(suspensions)) => self.finish_recount(stream, suspensions),
            Some(
                SessionEvent::Acked(_)
                | SessionEvent::Fields(_)
                | SessionEvent::ClusterError(_)
                | SessionEvent::Profile(_)
                | SessionEvent::Renew(_)
                | SessionEvent::Answer(..),
            )
            | None => {}
        }
        self.pump(stream);
    }

    fn handle_report(&mut self, replica: usize, cluster: &str, mut report: Report) {
        if self.bug == Some(Bug::OlderHealthCounted)
            && let Some(known) = self.hub.committed.clusters().get(cluster)
        {
            report.generation = known.generation;
        }
        self.receive_report(replica, cluster, report);
    }

    fn handle_hello(&mut self, stream: u64, cluster: &str, key: Digest, hello: Hello) {
        let replica = self.replica_of(stream);
        let is_leader = self.hub.leader() == Some(replica);
        let Some(node) = self.hub.node(replica) else { return };
        let known = match admission::check_identity(&node.fleet, cluster, key) {
            Ok(known) => known,
            // A follower may not yet know a cluster that has just joined.
            Err(_) if !is_leader => return self.redirect(stream, cluster),
            Err(refusal) => return self.refuse(stream, cluster, refusal),
        };
        let last = node.confirmed.get(cluster).filter(|last| last.incarnation == known.incarnation);
        let confirmed = last.map_or(0, |last| last.number);
        let admitted = match admission::admit(&node.fleet, known, cluster, &hello, &Macs, confirmed) {
            Ok(admitted) => admitted,
            Err(Denied::Refused(refusal)) => return self.refuse(stream, cluster, refusal),
            Err(Denied::Ahead) if !is_leader => return self.redirect(stream, cluster),
            Err(Denied::Ahead) => {
                let violation = format!("{cluster} holds a state that the hub never sent: {hello:?}");
                return self.record_violation("one_content", violation);
            }
            Err(Denied::Quarantined(reason)) => {
                let command = admission::quarantine(known, cluster, reason);
                self.log(|| format!("hub {replica}: would quarantine {cluster}: {reason:?}"));
                self.submit_command(stream, command, false);
                return self.refuse(stream, cluster, Refusal::Retry);
            }
        };
        let attach = admitted.attach(cluster, &hello);
        let served = HubStream {
            cluster: cluster.to_owned(),
            session: admitted.session,
            hello_generation: hello.fence.generation,
            recounts: Vec::new(),
            pending_recounts: 0,
            has_proposed_left: false,
            strays: BTreeMap::new(),
            state: Stage::Attaching(Box::new(hello)),
        };
        if let Some(node) = self.hub.node_mut(replica) {
            node.streams.insert(stream, served);
        }
        self.submit_command(stream, attach, true);
    }

    /// Closes a stream so that the spoke connects to another replica.
    fn redirect(&mut self, stream: u64, cluster: &str) {
        self.counts.event(Event::Redirected);
        self.log(|| format!("hub: redirects {cluster} to another replica"));
        self.hub_closes(stream);
    }

    /// Redirects all spokes of a replica.
    pub(super) fn redirect_all(&mut self, replica: usize) {
        let Some(node) = self.hub.node(replica) else { return };
        let streams: Vec<(u64, String)> =
            node.streams.iter().map(|(id, served)| (*id, served.cluster.clone())).collect();
        streams.into_iter().for_each(|(stream, cluster)| self.redirect(stream, &cluster));
    }

    /// Handles a stream's command once it is committed and applied on this replica.
    pub(super) fn on_command_committed(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        match &mut served.state {
            Stage::Attaching(hello) => {
                let hello = hello.clone();

                self.open(stream, &hello);
                self.store_spoke_rules();
            }
            // Earlier reports were about assignments that the hub did not know, so process them again.
            Stage::Open(session) => {
                if served.pending_recounts == 1 {
                    session.mark_resynced();
                }
                served.pending_recounts = served.pending_recounts.saturating_sub(1);
                let reports = node.reports.get(&served.cluster).cloned().unwrap_or_default();
                let cluster = served.cluster.clone();
                reports.into_values().for_each(|report| self.receive_report(replica, &cluster, report));
                self.serve(stream);
            }
        }
    }

    /// Handles a stream's command that was rejected or whose outcome is unknown.
    pub(super) fn on_command_failed(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let Some(served) = self.hub.node(replica).and_then(|node| node.streams.get(&stream)) else { return };
        let cluster = served.cluster.clone();
        self.refuse(stream, &cluster, Refusal::Retry);
    }

    /// Opens a session whose Attach is committed.
    fn open(&mut self, stream: u64, hello: &Hello) {
        let key = self.key_of(stream);
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let cluster = served.cluster.clone();
        let known = match admission::check_identity(&node.fleet, &cluster, key) {
            Ok(known) if known.session_id() == served.session => known,
            Ok(_) => return self.refuse(stream, &cluster, Refusal::Displaced),
            Err(refusal) => return self.refuse(stream, &cluster, refusal),
        };
        let target = Target::of(&node.fleet, known, |digest| self.bodies.variable_table(digest));
        let target = target.filter(|_| node.fleet.is_resynced(known));
        let reports = node.reports.entry(cluster.clone()).or_default();
        if reports_digest(reports.values()) != hello.reports_digest {
            reports.clear();
        }
        node.sessions.insert(cluster.clone(), served.session);
        let retained: Vec<Report> = reports.values().cloned().collect();
        let is_behind = target.as_ref().map(|target| &target.fence) != Some(&hello.fence);
        match Session::open(hello, target, Some(reports_digest(reports.values()))) {
            Ok(mut session) => {
                node.fleet.suspensions_to_send(&cluster).iter().for_each(|all| session.suspend(all));
                node.fleet
                    .clusters()
                    .get(&cluster)
                    .into_iter()
                    .for_each(|known| session.follow_rollouts(&node.fleet, known));
                served.state = Stage::Open(Box::new(session));
            }
            Err(refusal) => {
                let violation = format!("{cluster} holds a state that the hub never sent: {hello:?}");
                self.refuse(stream, &cluster, refusal);
                return self.record_violation("one_content", violation);
            }
        }
        if !is_behind {
            self.counts.event(Event::Current);
        }
        // Reports that the spoke will not resend carry over to the new session.
        let replica = self.replica_of(stream);
        retained.into_iter().for_each(|report| self.receive_report(replica, &cluster, report));
        self.pump(stream);
    }

    pub(super) fn refuse(&mut self, stream: u64, cluster: &str, refusal: Refusal) {
        self.log(|| format!("hub: refuses {cluster}: {refusal:?}"));
        self.send_to_spoke(stream, ToSpoke::Refused(refusal));
        self.hub_closes(stream);
    }

    /// Runs after each entry: closes streams that are no longer admitted, and sends current assignments to the others.
    pub(super) fn serve_all(&mut self, replica: usize) {
        let Some(node) = self.hub.node(replica) else { return };
        let streams: Vec<u64> = node.streams.keys().copied().collect();
        for stream in streams {
            self.serve(stream);
        }
    }

    pub(super) fn resend_nacked(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let mut streams = Vec::new();
        for (stream, served) in &mut node.streams {
            if let Stage::Open(session) = &mut served.state {
                session.retry_rejected();
                streams.push(*stream);
            }
        }
        streams.into_iter().for_each(|stream| self.pump(stream));
    }

    fn serve(&mut self, stream: u64) {
        let key = self.key_of(stream);
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let Stage::Open(session) = &mut served.state else { return };
        let cluster = served.cluster.clone();
        let known = match admission::check_identity(&node.fleet, &cluster, key) {
            Ok(known) if known.incarnation == served.session.incarnation => known,
            Ok(_) => return self.refuse(stream, &cluster, Refusal::Revoked),
            Err(refusal) => return self.refuse(stream, &cluster, refusal),
        };
        if known.session > served.session.number {
            return self.refuse(stream, &cluster, Refusal::Displaced);
        }
        // The cluster rejoined during this session. It reports its assignments only at the start of a session.
        if !node.fleet.is_resynced(known) && !session.is_resyncing() {
            return self.refuse(stream, &cluster, Refusal::Retry);
        }
        if self.bug == Some(Bug::RetargetLost) && self.rng.chance(400) {
            return;
        }
        node.fleet.suspensions_to_send(&cluster).iter().for_each(|all| session.suspend(all));
        node.fleet.clusters().get(&cluster).into_iter().for_each(|known| session.follow_rollouts(&node.fleet, known));
        let target = session.next_target(&node.fleet, known, |digest| self.bodies.variable_table(digest));
        if let Some(target) = target.filter(|_| node.fleet.is_resynced(known)) {
            session.retarget(target);
        }
        self.pump(stream);
    }

    /// Sends messages until the window is full.
    pub(super) fn pump(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let now = self.hub_unix_millis(replica);
        self.propose_left_if_empty(stream);
        self.propose_strays(stream);
        while self.unread_messages(stream) < WINDOW {
            let Some(node) = self.hub.node_mut(replica) else { return };
            let Some(served) = node.streams.get_mut(&stream) else { return };
            let Stage::Open(session) = &mut served.state else { return };
            let cluster = served.cluster.clone();
            let Some(item) = session.next(&self.bodies.library()) else { return };
            let token = session_token(&cluster, served.session);
            let message = match item {
                Item::Welcome { want_holding, want_reports, want_recount } => {
                    let addresses = Vec::new();
                    ToSpoke::Welcome { session_token: token, want_holding, want_reports, want_recount, addresses }
                }
                Item::ResumeRequest => ToSpoke::ResumeRequest,
                Item::Delta(mut delta) => {
                    delta.fence_mac = fence_mac(&cluster, &delta.fence);
                    if self.bug == Some(Bug::WrongBase) {
                        delta.base = delta.root;
                    }
                    ToSpoke::Delta(delta)
                }
                Item::SuspensionRequest => ToSpoke::ReceiptRequest,
                Item::Notice(notice) => ToSpoke::RolloutNotice(notice),
                Item::Suspensions(all) => ToSpoke::Suspensions(remaining_suspensions(&all, now)),
                Item::Refused(refusal) => ToSpoke::Refused(refusal),
                part => match self.bodies.part(&part) {
                    Some(message) => message,
                    None => return self.record_violation("liveness", format!("{part:?} has no body")),
                },
            };
            self.check_invariants(&Occurrence::HubSent { cluster: &cluster, stream, message: &message });
            self.send_to_spoke(stream, message);
        }
    }

    /// Like the server, it keeps a list until the log can take it.
    fn propose_strays(&mut self, stream: u64) {
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let mut findings = Vec::new();
        served.strays.retain(|_, list| {
            let finding = strays::finding_of(&node.fleet, &served.cluster, list);
            finding.map(|finding| findings.push((finding, strays::object_list(list)))).is_none()
        });
        for (finding, objects) in findings {
            self.bodies.add(objects);
            self.submit_command(stream, Command::Restore(finding), false);
        }
    }

    /// Proposes Left for a leaving cluster once its spoke has acknowledged that it has no assignments.
    fn propose_left_if_empty(&mut self, stream: u64) {
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream).filter(|served| !served.has_proposed_left) else { return };
        let Stage::Open(session) = &served.state else { return };
        let known = node.fleet.clusters().get(&served.cluster);
        let Some(known) = known.filter(|known| known.leaving.is_some()) else { return };
        if session.holds(&node.fleet.fence(known)) && !node.fleet.delivery().has_entries(known.number) {
            served.has_proposed_left = true;
            let cluster = served.cluster.clone();
            self.submit_command(stream, Command::Left { cluster }, true);
        }
    }

    /// Whether the spoke of a cluster holds exactly what is assigned to it.
    #[must_use]
    pub fn is_current(&self, cluster: &str) -> bool {
        let nodes = self.hub.running().into_iter().filter_map(|replica| self.hub.node(replica));
        nodes.flat_map(|node| node.streams.values()).any(|served| {
            served.cluster == cluster && matches!(&served.state, Stage::Open(session) if session.is_current())
        })
    }

    /// A cluster's latest reports, by bundle.
    pub(super) fn reports(&self, cluster: &str) -> Option<&BTreeMap<String, Report>> {
        let nodes = self.hub.running().into_iter().filter_map(|replica| self.hub.node(replica));
        let newest = nodes.max_by_key(|node| node.sessions.get(cluster).copied());
        newest?.reports.get(cluster)
    }

    /// The status and problems in a bundle's latest report.
    #[must_use]
    pub fn problems(&self, number: u32, bundle: &str) -> Vec<String> {
        let name = self.hub.committed.names().get(&number);
        let report = name.and_then(|name| self.reports(name)?.get(bundle));
        let Some(report) = report else { return vec!["no report".into()] };
        let problems = report.problems.iter().map(|problem| format!("{:?} {}", problem.object, problem.message));
        let head = format!("generation {} {} {}", report.generation, report.sync, report.health);
        std::iter::once(head).chain(problems).collect()
    }
}
