//! One in-memory cluster with the real spoke core. Requests and ledger writes take no time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proto_model::assign::Entry;
use proto_model::delta::{BodyPart, Delta, Recount, ToHub, ToSpoke, VariantPart};
use proto_model::verdict::RolloutNotice;
use proto_model::{Fence, Identity, Report};
use serde_json::Value as Json;
use spoke_core::ledger::suspension::SuspensionRequest;
use spoke_core::port::{Kind, Marked, Op, Outcome};
use spoke_core::{Agent, Effect, Event, Now, ledger};
use spoke_memory::State;

use crate::bodies::Bodies;
use crate::workloads::{self, Workloads};

/// More events than this at one instant mean that the spoke is in a loop.
const EVENTS_PER_INSTANT_MAX: usize = 100_000;
/// A spoke's timer fires later the longer nothing has happened, because its polling slows the tests down.
const TIMER_DELAY_MILLIS_MAX: u64 = 600_000;
const SUSPENSION_MILLIS: u64 = 24 * 3_600_000;

/// What the hub wants a cluster to have.
#[derive(Clone, Debug, Default)]
pub struct Orders {
    /// The number of restores so far.
    pub epoch: u64,
    pub generation: u64,
    pub entries: BTreeMap<String, Entry>,
    pub notices: Vec<RolloutNotice>,
}

#[derive(Debug)]
pub struct Site {
    name: String,
    state: State,
    workloads: Workloads,
    agent: Agent,
    /// In Unix milliseconds, like all times here.
    now: u64,
    wake_at: Option<u64>,
    /// The time that the spoke has asked for. See [`TIMER_DELAY_MILLIS_MAX`].
    requested_wake_at: Option<u64>,
    /// When the spoke last got a message, or saw an object change.
    disturbed_at: u64,
    events: VecDeque<Event>,
    is_offline: bool,
    has_stream: bool,
    /// The entries in the spoke's ledger.
    entries: BTreeMap<String, Entry>,
    /// Their epoch and generation.
    version: (u64, u64),
    acknowledged_generation: u64,
    /// The notices that were sent on the current stream.
    notices: BTreeMap<String, RolloutNotice>,
    /// What the spoke has said that it runs, at the start of the current stream.
    recounts: Vec<Recount>,
    unread_reports: Vec<Report>,
    last_reports: BTreeMap<String, Report>,
    /// Each tag that a workload has had, by the workload's name. A deletion is `-`.
    tag_history: BTreeMap<String, Vec<String>>,
}

impl Site {
    #[must_use]
    pub fn new(name: &str, now: u64) -> Self {
        let mut site = Self {
            name: name.into(),
            state: State::new(&format!("{name}-{now}")),
            workloads: Workloads::default(),
            agent: Agent::new("test"),
            now,
            wake_at: None,
            requested_wake_at: None,
            disturbed_at: now,
            events: VecDeque::new(),
            is_offline: false,
            has_stream: false,
            entries: BTreeMap::new(),
            version: (0, 0),
            acknowledged_generation: 0,
            notices: BTreeMap::new(),
            recounts: Vec::new(),
            unread_reports: Vec::new(),
            last_reports: BTreeMap::new(),
            tag_history: BTreeMap::new(),
        };
        site.handle(Event::Lease(true));
        site
    }

    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.has_stream
    }

    pub fn set_offline(&mut self, is_offline: bool) {
        self.is_offline = is_offline;
        self.settle();
    }

    /// Opens a new stream if the site can, as it does when the hub restarts.
    pub fn reconnect(&mut self) {
        self.has_stream = false;
        self.handle(Event::Disconnected);
    }

    #[must_use]
    pub fn recounts(&self) -> &[Recount] {
        &self.recounts
    }

    /// Like `drover-spoke suspend` and `resume`, for the whole cluster.
    pub fn set_suspended(&mut self, is_suspended: bool) {
        let request = if is_suspended {
            let (reason, by) = ("stocktaking".into(), "ann".into());
            SuspensionRequest::Suspend { bundle: None, duration_millis: SUSPENSION_MILLIS, reason, by }
        } else {
            SuspensionRequest::Resume { bundle: None }
        };
        self.handle(Event::SuspensionRequest { id: self.now, request });
    }

    /// Lets a Deployment crash until it is repaired, whatever it runs.
    pub fn crash(&mut self, deployment: &str) {
        self.workloads.crashed.insert(deployment.into());
        self.workloads.update(&mut self.state);
        self.settle();
    }

    pub fn repair(&mut self, deployment: &str) {
        self.workloads.crashed.remove(deployment);
        self.workloads.update(&mut self.state);
        self.settle();
    }

    /// Sends what has changed since the last call. Does nothing without a connection.
    pub fn deliver(&mut self, orders: &Orders, bodies: &Bodies) {
        if self.has_stream {
            self.send_notices(&orders.notices);
        }
        let is_current = orders.entries == self.entries && (orders.epoch, orders.generation) == self.version;
        if self.has_stream && !is_current {
            self.send_delta(orders, bodies);
        }
    }

    /// Runs the spoke and the cluster's controllers.
    pub fn run_until(&mut self, end: u64) {
        while let Some(due) = self.wake_at.into_iter().chain(self.state.next_due()).min().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            if self.wake_at.take_if(|at| *at <= self.now).is_some() {
                self.requested_wake_at = None;
                self.events.push_back(Event::Tick);
            }
            self.settle();
        }
        self.now = end;
    }

    /// The reports that the spoke has sent since the last call.
    pub fn take_reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.unread_reports)
    }

    /// The last report that the spoke has sent on a bundle of its ledger.
    #[must_use]
    pub fn report(&self, bundle: &str) -> Option<&Report> {
        self.last_reports.get(bundle)
    }

    #[must_use]
    pub fn entries(&self) -> &BTreeMap<String, Entry> {
        &self.entries
    }

    /// An object of any namespace.
    #[must_use]
    pub fn object(&self, kind: &str, name: &str) -> Option<Json> {
        self.state.object(self.state.identities().find(|id| id.kind.kind == kind && id.name == name)?)
    }

    #[must_use]
    pub fn uid(&self, kind: &str, name: &str) -> Option<String> {
        Some(self.object(kind, name)?["metadata"]["uid"].as_str()?.to_owned())
    }

    /// The full name of the bundle whose marks the object has.
    #[must_use]
    pub fn owner(&self, kind: &str, name: &str) -> Option<String> {
        let object = self.object(kind, name)?;
        let marks: Json =
            serde_json::from_str(proto_model::object::annotation(&object, "drover.dev/owned-by")?).ok()?;
        Some(marks[0]["bundle"].as_str()?.to_owned())
    }

    /// Each image tag that a Deployment or Job has had, in order. A deletion is `-`.
    #[must_use]
    pub fn tag_history(&self, workload: &str) -> &[String] {
        self.tag_history.get(workload).map_or(&[], Vec::as_slice)
    }

    fn send_notices(&mut self, notices: &[RolloutNotice]) {
        let ended = self.notices.values().filter(|old| notices.iter().all(|new| new.bundle != old.bundle));
        let ended = Vec::from_iter(ended.map(|old| RolloutNotice { is_soaking: false, ..old.clone() }));
        for notice in ended.iter().chain(notices) {
            if self.notices.insert(notice.bundle.clone(), notice.clone()).as_ref() != Some(notice) {
                self.handle(Event::Hub(ToSpoke::RolloutNotice(notice.clone())));
            }
        }
    }

    fn send_delta(&mut self, orders: &Orders, bodies: &Bodies) {
        let mut set = orders.entries.clone();
        set.retain(|name, entry| self.entries.get(name) != Some(entry));
        let forget = Vec::from_iter(self.entries.keys().filter(|name| !orders.entries.contains_key(*name)).cloned());
        self.last_reports.retain(|name, _| !forget.contains(name));
        let variants: BTreeSet<_> = set.values().filter_map(ledger::variant).collect();
        self.events.push_back(Event::Hub(ToSpoke::Delta(Delta {
            fence: Fence { hub_id: "0".repeat(32), epoch: orders.epoch, incarnation: 1, generation: orders.generation },
            fence_mac: Vec::new(),
            base: ledger::root(&self.entries),
            root: ledger::root(&orders.entries),
            set,
            forget,
        })));
        let stored: BTreeSet<_> = self.entries.values().filter_map(ledger::variant).collect();
        for &digest in variants.difference(&stored) {
            let variant = bodies.variant(&digest).expect("an assigned variant is not stored");
            let part = VariantPart { digest, base: None, bytes: compress(&variant.encode()) };
            self.events.push_back(Event::Hub(ToSpoke::Variant(part)));
            for digest in &variant.objects {
                let part = BodyPart { digest: *digest, base: None, bytes: compress(&bodies.0[digest]) };
                self.events.push_back(Event::Hub(ToSpoke::Body(part)));
            }
        }
        self.settle();
        assert_eq!(self.acknowledged_generation, orders.generation, "{} has not stored a delta", self.name);
        self.entries.clone_from(&orders.entries);
        self.version = (orders.epoch, orders.generation);
    }

    fn handle(&mut self, event: Event) {
        self.events.push_back(event);
        self.settle();
    }

    /// Does all work that is due now.
    fn settle(&mut self) {
        for _ in 0..EVENTS_PER_INSTANT_MAX {
            self.state.advance(self.now);
            self.events.extend(self.state.drain_observations(0).into_iter().map(Event::Observed));
            self.update_stream();
            if self.events.is_empty() {
                return;
            }
            if self.events.iter().any(|event| matches!(event, Event::Hub(_) | Event::Observed(_) | Event::Disconnected))
            {
                self.disturbed_at = self.now;
                self.wake_at = self.requested_wake_at;
            }
            let now = Now { mono_millis: self.now, unix_millis: self.now };
            for effect in self.agent.step_batch(std::mem::take(&mut self.events), now) {
                let response = self.execute(effect);
                self.events.extend(response);
            }
        }
        panic!("the spoke of {} is in a loop", self.name);
    }

    fn can_reach_hub(&self) -> bool {
        !self.is_offline && !self.workloads.cuts_off()
    }

    fn update_stream(&mut self) {
        if self.has_stream != self.can_reach_hub() {
            self.has_stream = !self.has_stream;
            self.notices.clear();
            self.events.push_back(if self.has_stream { Event::Connected } else { Event::Disconnected });
        }
    }

    fn execute(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Load { id } => {
                Some(Event::LedgerLoaded { id, records: BTreeMap::new(), cluster_uid: self.state.uid() })
            }
            // The spoke never restarts, so nothing reads the records.
            Effect::Store { token, .. } => Some(Event::Stored { token, result: Ok(()) }),
            Effect::Send(message) => self.receive(message),
            Effect::Execute { id, op } => Some(Event::Done { id, outcome: self.request(&op) }),
            Effect::Probe { id } => {
                Some(Event::Probed { id, result: if self.can_reach_hub() { Ok(()) } else { Err("no route".into()) } })
            }
            Effect::Recover { only } => Some(Event::Recovered(Ok(self.marked_objects(only)))),
            Effect::Publish { .. } => Some(Event::Published(Ok(()))),
            Effect::KeepLog { bundle, .. } => Some(Event::LogKept { bundle, log: None }),
            Effect::Watch(kinds) => {
                self.state.watch(0, kinds);
                None
            }
            Effect::Wake { at_mono_millis } => {
                self.requested_wake_at = at_mono_millis;
                let delay = ((self.now - self.disturbed_at) / 3).min(TIMER_DELAY_MILLIS_MAX);
                self.wake_at = at_mono_millis.map(|at| at.max(self.now + delay));
                None
            }
            Effect::RecordEvent(_) | Effect::SuspensionResponse { result: Ok(_), .. } => None,
            other => panic!("the spoke of {} has asked for {other:?}", self.name),
        }
    }

    fn receive(&mut self, message: ToHub) -> Option<Event> {
        match message {
            ToHub::Nack { message, .. } => panic!("{} has rejected a delta: {message}", self.name),
            ToHub::Ack { generation, .. } => self.acknowledged_generation = generation,
            ToHub::Report(report) if self.has_stream => {
                self.last_reports.insert(report.bundle.clone(), report.clone());
                self.unread_reports.push(report);
            }
            ToHub::Recount(recount) => self.recounts.push(recount),
            ToHub::Hello(_) => {
                self.recounts.clear();
                return Some(Event::Hub(ToSpoke::Welcome {
                    session_token: vec![1],
                    want_holding: false,
                    want_reports: true,
                    want_recount: true,
                    addresses: Vec::new(),
                }));
            }
            _ => {}
        }
        None
    }

    fn request(&mut self, op: &Op) -> Outcome {
        if let Op::As(_, op) = op {
            return self.request(op);
        }
        if let Some(outcome) = self.workloads.answer(&self.state, op, self.now) {
            return outcome;
        }
        let revision = self.state.revision();
        let outcome = self.state.execute(op, self.now);
        if self.state.revision() != revision {
            self.workloads.update(&mut self.state);
            self.record_tags();
        }
        outcome
    }

    fn record_tags(&mut self) {
        let tag_of = |id: &Identity| Some((id.name.clone(), workloads::tag(&self.state.object(id)?)?.to_owned()));
        let mut tags = BTreeMap::from_iter(self.tag_history.keys().map(|name| (name.clone(), "-".to_owned())));
        tags.extend(self.state.identities().filter(|id| !id.kind.group.is_empty()).filter_map(tag_of));
        for (name, tag) in tags {
            let history = self.tag_history.entry(name).or_default();
            if history.last() != Some(&tag) {
                history.push(tag);
            }
        }
    }

    fn marked_objects(&self, only: BTreeSet<Kind>) -> Marked {
        let kinds = if only.is_empty() { self.state.kinds() } else { only };
        let found = kinds.iter().flat_map(|kind| self.state.owned(kind).unwrap_or_default());
        Marked { found: found.collect(), ..Marked::default() }
    }
}

fn compress(bytes: &[u8]) -> Arc<[u8]> {
    zstd::bulk::compress(bytes, 1).unwrap().into()
}
