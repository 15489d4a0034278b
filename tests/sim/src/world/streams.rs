//! The hub's side of streams: who is admitted, sessions, and what is sent when the transport takes
//! it.

use std::collections::BTreeMap;

use hub_core::state::SessionId;
use hub_core::state::command::Command;
use hub_core::sync::admission::{self, Denied, Vouch};
use hub_core::sync::session::{Item, News, Session, Target, told};
use proto_model::delta::{Hello, Recount, Refusal, ToHub, ToSpoke, level};
use proto_model::{Digest, Fence, Report};

use super::World;
use crate::bug::Bug;
use crate::counts::Event;
use crate::invariants::Seen;

/// Messages that the transport takes before the spoke has read one.
const WINDOW: usize = 6;

/// One stream at the hub.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) cluster: String,
    pub(super) session: SessionId,
    /// The generation that the spoke came with.
    pub(super) came_with: u64,
    /// What it holds, as far as it said so.
    pub(super) told: Vec<Recount>,
    /// Parts of that on their way through the log.
    pub(super) recounting: usize,
    /// Whether it was said that the cluster has left.
    pub(super) has_parted: bool,
    pub(super) state: Stage,
}

#[derive(Debug)]
pub(super) enum Stage {
    /// Its Attach is on its way through the log.
    Attaching(Box<Hello>),
    /// It stands.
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

/// The hub's own MACs.
struct Macs;

impl Vouch for Macs {
    fn knows_fence(&self, cluster: &str, fence: &Fence, mac: &[u8]) -> bool {
        fence_mac(cluster, fence) == mac
    }

    fn read_session(&self, cluster: &str, incarnation: u64, token: &[u8]) -> Option<u64> {
        let number = u64::from_be_bytes(*token.split_first_chunk::<8>()?.0);
        (session_token(cluster, SessionId { incarnation, number }) == token).then_some(number)
    }
}

impl World {
    pub(super) fn hub_gets(&mut self, stream: u64, message: ToHub) {
        let Some((cluster, key)) = self.arrived_at_hub(stream) else { return };
        if let ToHub::Hello(hello) = message {
            return self.hub_greets(stream, &cluster, key, hello);
        }
        let replica = self.replica_of(stream);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let heard = served.session;
        let Stage::Open(session) = &mut served.state else { return };
        node.confirmed.insert(cluster.clone(), heard);
        if matches!(message, ToHub::Need { .. }) {
            self.counts.event(Event::Needed);
        }
        let is_answer = matches!(message, ToHub::Ack { .. } | ToHub::Nack { .. });
        let news = session.receive(message);
        if is_answer {
            self.see(&Seen::Answered { stream });
        }
        match news {
            Some(News::Report(report)) => self.hub_hears_report(replica, &cluster, report),
            Some(News::Nacked(generation, why)) => {
                self.counts.event(Event::Nacked);
                self.tell(|| format!("hub: {cluster} refused generation {generation}: {why}"));
            }
            Some(News::Protocol(why)) => {
                self.tell(|| format!("hub: ends the stream of {cluster}: {why}"));
                self.hub_closes(stream);
            }
            Some(News::Recount(recount)) => self.hears_part(stream, recount),
            Some(News::Recounted) => self.hears_all(stream),
            Some(News::Acked(_) | News::Renew(_) | News::Answer(_)) | None => {}
        }
        self.pump(stream);
    }

    fn hub_hears_report(&mut self, replica: usize, cluster: &str, mut report: Report) {
        if self.bug == Some(Bug::OlderHealthCounted)
            && let Some(known) = self.hub.agreed.clusters.get(cluster)
        {
            report.generation = known.generation;
        }
        self.hear_report(replica, cluster, report);
    }

    fn hub_greets(&mut self, stream: u64, cluster: &str, key: Digest, hello: Hello) {
        let replica = self.replica_of(stream);
        let leads = self.hub.leader() == Some(replica);
        let Some(node) = self.hub.node(replica) else { return };
        let known = match admission::standing(&node.fleet, cluster, key) {
            Ok(known) => known,
            // Who joined a moment ago may not be known here yet.
            Err(_) if !leads => return self.send_away(stream, cluster),
            Err(refusal) => return self.refuse(stream, cluster, refusal),
        };
        let last = node.confirmed.get(cluster).filter(|last| last.incarnation == known.incarnation);
        let confirmed = last.map_or(0, |last| last.number);
        let admitted = match admission::admit(&node.fleet, known, cluster, &hello, &Macs, confirmed) {
            Ok(admitted) => admitted,
            Err(Denied::Refused(refusal)) => return self.refuse(stream, cluster, refusal),
            Err(Denied::Ahead) if !leads => return self.send_away(stream, cluster),
            Err(Denied::Ahead) => {
                let what = format!("{cluster} holds a state the hub never gave: {hello:?}");
                return self.broken("one_content", what);
            }
            Err(Denied::Quarantined(reason)) => {
                let command = admission::quarantine(&node.fleet, known, cluster, reason);
                self.tell(|| format!("hub {replica}: would quarantine {cluster}: {reason:?}"));
                self.ask(stream, command, false);
                return self.refuse(stream, cluster, Refusal::Retry);
            }
        };
        let attach = admitted.attach(&node.fleet, cluster, &hello);
        let served = Served {
            cluster: cluster.to_owned(),
            session: admitted.session,
            came_with: hello.fence.generation,
            told: Vec::new(),
            recounting: 0,
            has_parted: false,
            state: Stage::Attaching(Box::new(hello)),
        };
        if let Some(node) = self.hub.node_mut(replica) {
            node.streams.insert(stream, served);
        }
        self.ask(stream, attach, true);
    }

    /// Another replica knows more.
    fn send_away(&mut self, stream: u64, cluster: &str) {
        self.counts.event(Event::SentElsewhere);
        self.tell(|| format!("hub: sends {cluster} elsewhere"));
        self.hub_closes(stream);
    }

    /// Another replica serves the spokes of this one better.
    pub(super) fn send_elsewhere(&mut self, replica: usize) {
        let Some(node) = self.hub.node(replica) else { return };
        let streams: Vec<(u64, String)> = node.streams.iter().map(|(id, one)| (*id, one.cluster.clone())).collect();
        streams.into_iter().for_each(|(stream, cluster)| self.send_away(stream, &cluster));
    }

    /// What a stream asked for is in the log, and shows here.
    pub(super) fn carried_out(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        match &mut served.state {
            Stage::Attaching(hello) => {
                let hello = hello.clone();
                self.open(stream, &hello);
            }
            // What was said before was about something that the hub did not know.
            Stage::Open(session) => {
                if served.recounting == 1 {
                    session.counted();
                }
                served.recounting = served.recounting.saturating_sub(1);
                let reports = node.reports.get(&served.cluster).cloned().unwrap_or_default();
                let cluster = served.cluster.clone();
                reports.into_values().for_each(|report| self.hear_report(replica, &cluster, report));
                self.serve(stream);
            }
        }
    }

    /// What a stream asked for was refused, or nobody knows what became of it.
    pub(super) fn not_carried_out(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let Some(served) = self.hub.node(replica).and_then(|node| node.streams.get(&stream)) else { return };
        let cluster = served.cluster.clone();
        self.refuse(stream, &cluster, Refusal::Retry);
    }

    /// A session begins that the log knows.
    fn open(&mut self, stream: u64, hello: &Hello) {
        let key = self.key_of(stream);
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let cluster = served.cluster.clone();
        let known = match admission::standing(&node.fleet, &cluster, key) {
            Ok(known) if known.session_id() == served.session => known,
            Ok(_) => return self.refuse(stream, &cluster, Refusal::Displaced),
            Err(refusal) => return self.refuse(stream, &cluster, refusal),
        };
        let target = Target::of(&node.fleet, known, |digest| self.bodies.shelf.variables(digest));
        let target = target.filter(|_| node.fleet.is_counted(known));
        let reports = node.reports.entry(cluster.clone()).or_default();
        if level(reports.values()) != hello.level {
            reports.clear();
        }
        node.sessions.insert(cluster.clone(), served.session);
        let retained: Vec<Report> = reports.values().cloned().collect();
        let is_behind = target.as_ref().map(|target| &target.fence) != Some(&hello.fence);
        match Session::open(hello, target, Some(level(reports.values()))) {
            Ok(mut session) => {
                node.fleet.suspensions_told(&cluster).iter().for_each(|all| session.suspend(all));
                served.state = Stage::Open(Box::new(session));
            }
            Err(refusal) => {
                let what = format!("{cluster} holds a state the hub never gave: {hello:?}");
                self.refuse(stream, &cluster, refusal);
                return self.broken("one_content", what);
            }
        }
        if !is_behind {
            self.counts.event(Event::Current);
        }
        // What the spoke need not say again holds from now on in this session.
        let replica = self.replica_of(stream);
        retained.into_iter().for_each(|report| self.hear_report(replica, &cluster, report));
        self.pump(stream);
    }

    pub(super) fn refuse(&mut self, stream: u64, cluster: &str, refusal: Refusal) {
        self.tell(|| format!("hub: refuses {cluster}: {refusal:?}"));
        self.send_to_spoke(stream, ToSpoke::Refused(refusal));
        self.hub_closes(stream);
    }

    /// After each entry: ends what is no longer served, and tells the others what is assigned now.
    pub(super) fn serve_all(&mut self, replica: usize) {
        let Some(node) = self.hub.node(replica) else { return };
        let streams: Vec<u64> = node.streams.keys().copied().collect();
        for stream in streams {
            self.serve(stream);
        }
    }

    pub(super) fn send_refused(&mut self, replica: usize) {
        let Some(node) = self.hub.node_mut(replica) else { return };
        let mut streams = Vec::new();
        for (stream, served) in &mut node.streams {
            if let Stage::Open(session) = &mut served.state {
                session.try_again();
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
        let known = match admission::standing(&node.fleet, &cluster, key) {
            Ok(known) if known.incarnation == served.session.incarnation => known,
            Ok(_) => return self.refuse(stream, &cluster, Refusal::Revoked),
            Err(refusal) => return self.refuse(stream, &cluster, refusal),
        };
        if known.session > served.session.number {
            return self.refuse(stream, &cluster, Refusal::Displaced);
        }
        // It joined again meanwhile, and is asked for what it holds when a session begins.
        if !node.fleet.is_counted(known) && !session.is_counting() {
            return self.refuse(stream, &cluster, Refusal::Retry);
        }
        if self.bug == Some(Bug::RetargetLost) && self.rng.chance(400) {
            return;
        }
        node.fleet.suspensions_told(&cluster).iter().for_each(|all| session.suspend(all));
        let target = Target::of(&node.fleet, known, |digest| self.bodies.shelf.variables(digest));
        if let Some(target) = target.filter(|_| node.fleet.is_counted(known)) {
            session.retarget(target);
        }
        self.pump(stream);
    }

    /// Gives the transport what it takes.
    pub(super) fn pump(&mut self, stream: u64) {
        let replica = self.replica_of(stream);
        let now = self.hub_unix_millis(replica);
        self.part(stream);
        while self.room(stream) < WINDOW {
            let Some(node) = self.hub.node_mut(replica) else { return };
            let Some(served) = node.streams.get_mut(&stream) else { return };
            let Stage::Open(session) = &mut served.state else { return };
            let cluster = served.cluster.clone();
            let Some(item) = session.next(&self.bodies.shelf) else { return };
            let token = session_token(&cluster, served.session);
            let message = match item {
                Item::Welcome { want_holding, want_reports, want_recount } => {
                    let addresses = Vec::new();
                    ToSpoke::Welcome { session_token: token, want_holding, want_reports, want_recount, addresses }
                }
                Item::Delta(mut delta) => {
                    delta.fence_mac = fence_mac(&cluster, &delta.fence);
                    if self.bug == Some(Bug::WrongBase) {
                        delta.base = delta.root;
                    }
                    ToSpoke::Delta(delta)
                }
                Item::Suspensions(all) => ToSpoke::Suspensions(told(&all, now)),
                Item::Refused(refusal) => ToSpoke::Refused(refusal),
                part => match self.bodies.part(&part) {
                    Some(message) => message,
                    None => return self.broken("liveness", format!("{part:?} has no body")),
                },
            };
            self.see(&Seen::Told { cluster: &cluster, stream, message: &message });
            self.send_to_spoke(stream, message);
        }
    }

    /// Says that a cluster which leaves has let go of everything, once its spoke has said that it holds nothing.
    fn part(&mut self, stream: u64) {
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream).filter(|served| !served.has_parted) else { return };
        let Stage::Open(session) = &served.state else { return };
        let known = node.fleet.clusters.get(&served.cluster);
        let Some(known) = known.filter(|known| known.leaving.is_some()) else { return };
        if session.holds(&node.fleet.fence(known)) && node.fleet.bundles_in(known).is_empty() {
            served.has_parted = true;
            let cluster = served.cluster.clone();
            self.ask(stream, Command::Left { cluster }, true);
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

    /// What was last reported of a cluster, by bundle.
    pub(super) fn reports(&self, cluster: &str) -> Option<&BTreeMap<String, Report>> {
        let nodes = self.hub.running().into_iter().filter_map(|replica| self.hub.node(replica));
        let newest = nodes.max_by_key(|node| node.sessions.get(cluster).copied());
        newest?.reports.get(cluster)
    }

    /// What the last report of a bundle complains of.
    #[must_use]
    pub fn problems(&self, number: u32, bundle: &str) -> Vec<String> {
        let name = self.hub.agreed.names.get(&number);
        let report = name.and_then(|name| self.reports(name)?.get(bundle));
        let Some(report) = report else { return vec!["no report".into()] };
        let said = report.problems.iter().map(|one| format!("{:?} {}", one.object, one.message));
        let head = format!("generation {} {} {}", report.generation, report.sync, report.health);
        std::iter::once(head).chain(said).collect()
    }
}
