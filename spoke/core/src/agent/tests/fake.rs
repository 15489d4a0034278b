//! A fake cluster and a fake hub that drive one agent and log its effects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto_model::assign::{Assignment, Entry, RULES};
use proto_model::delta::{BodyPart, Delta, ToHub, ToSpoke, VariantPart};
use proto_model::variant::{Settings, Variant};
use proto_model::{Digest, Fence, Identity, Object, Permit, Report, Variables, object};
use serde_json::{Value as Json, json};

use super::cluster::live;
use super::log::describe;
use crate::agent::{Agent, Effect, Event, Now};
use crate::ledger;
use crate::port::{Depth, Failure, Kind, KubeEvent, Live, Observation, Reason, Reply};
use crate::session::unpack::tests::pack;

#[derive(Clone, Debug)]
pub(super) struct StoredObject {
    pub(super) uid: String,
    pub(super) resource_version: u64,
    pub(super) manifest: Json,
    pub(super) managed: BTreeMap<String, Digest>,
    pub(super) deleting: bool,
    pub(super) finalizers: Vec<String>,
}

/// One agent and its simulated environment.
pub(super) struct World {
    pub(super) agent: Agent,
    pub(super) now: u64,
    pub(super) objects: BTreeMap<Identity, StoredObject>,
    pub(super) records: BTreeMap<String, Vec<u8>>,
    pub(super) watched: BTreeMap<Kind, Depth>,
    pub(super) namespaces: BTreeSet<String>,
    /// Injected failures. A request fails if its log line contains the key.
    pub(super) failures: BTreeMap<String, Failure>,
    /// Kinds whose objects reject every update.
    pub(super) immutable: BTreeSet<String>,
    /// Changes each applied object before it is stored, as defaults and mutating webhooks do.
    pub(super) mutate: fn(&mut Json),
    /// How Pods reply to a connection to a port.
    pub(super) reply: fn(u16) -> Reply,
    /// The history of deleted Jobs.
    pub(super) deleted_jobs: Vec<Json>,
    pub(super) stores_fail: bool,
    /// Writes of records with this key prefix fail because the ledger is full.
    pub(super) full: Option<String>,
    /// The next ledger write succeeds but returns an error.
    pub(super) is_response_lost: bool,
    /// Kinds that cannot be listed.
    pub(super) unlisted: BTreeMap<Kind, Failure>,
    /// The recovery scan never completes.
    pub(super) is_recovery_held: bool,
    /// The next write finds that the ledger was deleted.
    pub(super) is_ledger_gone: bool,
    /// Ledger writes conflict with another writer.
    pub(super) has_other_writer: bool,
    /// Ledger loads complete only when the test delivers the result.
    pub(super) is_load_held: bool,
    /// Requests are queued in `held` instead of being executed.
    pub(super) is_held: bool,
    /// Consecutive responses and watch events are delivered as one batch.
    pub(super) is_batched: bool,
    pub(super) held: VecDeque<Effect>,
    pub(super) wake: Option<u64>,
    pub(super) log: Vec<String>,
    pub(super) sent: Vec<ToHub>,
    pub(super) events: Vec<KubeEvent>,
    pub(super) published: Vec<BTreeMap<String, String>>,
    /// Offset of the wall clock, in milliseconds.
    pub(super) wall: i64,
    pub(super) entries: BTreeMap<String, Entry>,
    pub(super) fence: Fence,
    pub(super) serial: u64,
}

pub(super) fn manifest(api_version: &str, kind: &str, name: &str) -> Json {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
}

pub(super) fn config(name: &str, value: &str) -> Json {
    let mut object = manifest("v1", "ConfigMap", name);
    object["metadata"]["namespace"] = "shop".into();
    object["data"] = json!({"value": value});
    object
}

pub(super) fn permit(deletions: u64) -> Permit {
    Permit { deletions, ..Permit::default() }
}

/// Limit on the events that follow from one event. Reaching it means that the agent is in a busy loop.
const EVENTS_MAX: u32 = 100_000;

pub(super) fn failure(reason: Reason, message: &str) -> Failure {
    Failure::new(reason, message)
}

/// A bundle's content as the hub stores it.
pub(super) struct Parts {
    pub(super) variant: Variant,
    pub(super) bodies: Vec<Object>,
}

pub(super) fn parts(settings: Settings, manifests: &[Json]) -> Parts {
    let bodies: Vec<Object> = manifests.iter().map(|one| Object::new(one).unwrap()).collect();
    let objects = bodies.iter().map(|body| body.digest).collect();
    Parts { variant: Variant { settings, objects }, bodies }
}

impl World {
    /// Creates a connected spoke with an empty ledger.
    pub(super) fn new() -> Self {
        let mut world = Self {
            agent: Agent::new("test"),
            now: 1_000,
            objects: BTreeMap::new(),
            records: BTreeMap::new(),
            watched: BTreeMap::new(),
            namespaces: ["default", "shop"].map(str::to_owned).into(),
            failures: BTreeMap::new(),
            immutable: BTreeSet::new(),
            mutate: |_| {},
            reply: |_| Reply::Missing,
            deleted_jobs: Vec::new(),
            stores_fail: false,
            full: None,
            is_response_lost: false,
            unlisted: BTreeMap::new(),
            is_recovery_held: false,
            is_ledger_gone: false,
            has_other_writer: false,
            is_load_held: false,
            is_held: false,
            is_batched: false,
            held: VecDeque::new(),
            wake: None,
            log: Vec::new(),
            sent: Vec::new(),
            events: Vec::new(),
            published: Vec::new(),
            wall: 0,
            entries: BTreeMap::new(),
            fence: Fence { hub_id: "hub".into(), epoch: 1, incarnation: 1, generation: 0 },
            serial: 0,
        };
        world.step(Event::Lease(true));
        world.connect();
        world.log.clear();
        world
    }

    pub(super) fn connect(&mut self) {
        self.step(Event::Connected);
        self.welcome(false);
    }

    pub(super) fn welcome(&mut self, want_reports: bool) {
        self.welcome_with(b"token", false, want_reports);
    }

    /// Sends a `Welcome` with the given session token.
    pub(super) fn welcome_with(&mut self, token: &[u8], want_holding: bool, want_reports: bool) {
        self.hub(ToSpoke::Welcome {
            session_token: token.to_vec(),
            want_holding,
            want_reports,
            want_recount: false,
            addresses: Vec::new(),
        });
    }

    pub(super) fn hub(&mut self, message: ToSpoke) {
        self.step(Event::Hub(message));
    }

    /// Starts a new agent on the same cluster and ledger.
    pub(super) fn restart(&mut self) {
        self.agent = Agent::new("test");
        self.watched.clear();
        self.held.clear();
        self.wake = None;
        self.sent.clear();
        self.log.clear();
        self.step(Event::Lease(true));
    }

    pub(super) fn step(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        let mut delivered = 0;
        while let Some(event) = events.pop_front() {
            delivered += 1;
            assert!(delivered < EVENTS_MAX, "busy loop: {:?}", &self.log[self.log.len().saturating_sub(5)..]);
            let is_batchable = |event: &Event| matches!(event, Event::Done { .. } | Event::Observed(_));
            let mut batch = vec![event];
            while self.is_batched && is_batchable(&batch[0]) && events.front().is_some_and(is_batchable) {
                batch.extend(events.pop_front());
            }
            let now = self.clock();
            for effect in self.agent.step_batch(batch, now) {
                print_request(&effect);
                self.log_effect(&effect);
                if self.is_held && matches!(effect, Effect::Execute { .. }) {
                    self.held.push_back(effect);
                } else {
                    events.extend(self.run_effect(effect));
                }
            }
        }
    }

    pub(super) fn clock(&self) -> Now {
        let unix_millis = (1_700_000_000_000 + self.now).saturating_add_signed(self.wall);
        Now { mono_millis: self.now, unix_millis }
    }

    /// Executes all held requests and stops holding new ones.
    pub(super) fn release(&mut self) {
        self.is_held = false;
        while let Some(effect) = self.held.pop_front() {
            for event in self.run_effect(effect) {
                self.step(event);
            }
        }
    }

    /// Executes held requests up to, but excluding, the first whose log line starts with `prefix`.
    pub(super) fn release_until(&mut self, prefix: &str) {
        loop {
            let Some(effect) = self.held.front() else {
                return;
            };
            if matches!(effect, Effect::Execute { op, .. } if describe(op).starts_with(prefix)) {
                return;
            }
            let effect = self.held.pop_front().expect("the front");
            for event in self.run_effect(effect) {
                self.step(event);
            }
        }
    }

    /// Executes a request and drops its response.
    pub(super) fn lose(&mut self, effect: Effect) {
        drop(self.run_effect(effect));
    }

    /// Advances the clock and delivers the ticks that the agent scheduled.
    pub(super) fn advance(&mut self, millis: u64) {
        let end = self.now + millis;
        while let Some(at) = self.wake.filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.wake = None;
            self.step(Event::Tick);
        }
        self.now = end;
    }

    /// Returns and clears the effect log.
    pub(super) fn log(&mut self) -> Vec<String> {
        std::mem::take(&mut self.log)
    }

    /// Clears the effect log and returns its deletions.
    pub(super) fn deletes(&mut self) -> Vec<String> {
        let mut log = self.log();
        log.retain(|line| line.starts_with("delete"));
        log
    }

    pub(super) fn report(&self, bundle: &str) -> Report {
        let reports = self.sent.iter().rev().filter_map(|message| match message {
            ToHub::Report(report) if report.bundle == bundle => Some(report.clone()),
            _ => None,
        });
        reports.into_iter().next().expect("a report")
    }

    pub(super) fn summary(&self, bundle: &str) -> String {
        let report = self.report(bundle);
        let drifted = if report.drifted { " drifted" } else { "" };
        let problem = report.problems.first().map_or(String::new(), |problem| {
            let is_final = if problem.is_final { "final: " } else { "" };
            let object = problem.object.as_ref().map_or(String::new(), |object| format!("{object} "));
            format!(" [{is_final}{object}{}]", problem.message)
        });
        format!("{} {}{drifted}{problem}", report.sync, report.health)
    }

    /// Assigns a bundle by sending a delta and all of its parts.
    pub(super) fn assign(&mut self, bundle: &str, settings: Settings, manifests: &[Json]) {
        self.assign_with(bundle, settings, manifests, permit(0));
    }

    pub(super) fn assign_with(&mut self, bundle: &str, settings: Settings, manifests: &[Json], permit: Permit) {
        let parts = parts(settings, manifests);
        let entry = run(&parts.variant, permit);
        let delta = self.delta(&[(bundle, entry)], &[]);
        self.send_parts(delta, &parts);
    }

    pub(super) fn send_parts(&mut self, delta: Delta, parts: &Parts) {
        self.hub(ToSpoke::Delta(delta));
        self.hub(variant_part(&parts.variant));
        for body in &parts.bodies {
            self.hub(body_part(body));
        }
    }

    /// Assigns several bundles in one delta based on the stored ledger, ignoring earlier deltas.
    pub(super) fn resend(&mut self, bundles: &[(&str, &[Json])], permit: Permit) {
        let held = match self.records.get(ledger::ROOT_KEY) {
            Some(bytes) => ledger::Ledger::decode(bytes).unwrap().entries,
            None => BTreeMap::new(),
        };
        self.entries = held;
        let contents: Vec<Parts> = bundles.iter().map(|(_, objects)| parts(Settings::default(), objects)).collect();
        let set: Vec<(&str, Entry)> = bundles
            .iter()
            .zip(&contents)
            .map(|((name, _), content)| (*name, run(&content.variant, permit.clone())))
            .collect();
        let delta = self.delta(&set, &[]);
        self.hub(ToSpoke::Delta(delta));
        for content in &contents {
            self.hub(variant_part(&content.variant));
            for body in &content.bodies {
                self.hub(body_part(body));
            }
        }
    }

    pub(super) fn remove(&mut self, bundle: &str, permit: Permit) {
        let delta = self.delta(&[(bundle, Entry::Remove(permit))], &[]);
        self.hub(ToSpoke::Delta(delta));
    }

    pub(super) fn forget(&mut self, bundle: &str) {
        let delta = self.delta(&[], &[bundle]);
        self.hub(ToSpoke::Delta(delta));
    }

    /// Builds the next delta, without its parts.
    pub(super) fn delta(&mut self, set: &[(&str, Entry)], forget: &[&str]) -> Delta {
        let base = ledger::root(&self.entries);
        self.fence.generation += 1;
        for (name, entry) in set {
            self.entries.insert((*name).to_owned(), entry.clone());
        }
        for name in forget {
            self.entries.remove(*name);
        }
        Delta {
            fence: self.fence.clone(),
            fence_mac: vec![7],
            base,
            root: ledger::root(&self.entries),
            set: set.iter().map(|(name, entry)| ((*name).to_owned(), entry.clone())).collect(),
            forget: forget.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    /// Simulates an edit that takes a field from Drover's field manager.
    pub(super) fn drift(&mut self, name: &str) {
        let stored = self.object_mut(name);
        for digest in stored.managed.values_mut() {
            *digest = Digest::of(b"less");
        }
        self.touch(name);
    }

    /// Simulates an edit that leaves Drover's fields unchanged.
    pub(super) fn touch(&mut self, name: &str) {
        self.serial += 1;
        let serial = self.serial;
        let stored = self.object_mut(name);
        stored.resource_version = serial;
        let mut seen = self.observe(name);
        let is_whole = |(kind, depth): (&Kind, &Depth)| kind.kind == seen.identity.kind && *depth == Depth::Whole;
        if !self.watched.iter().any(is_whole) {
            seen.object = None;
        }
        self.step(Event::Observed(Observation::Seen(seen)));
    }

    pub(super) fn set_status(&mut self, name: &str, status: Json) {
        self.object_mut(name).manifest["status"] = status;
        self.touch(name);
    }

    /// Simulates a manual deletion.
    pub(super) fn destroy(&mut self, name: &str) {
        let identity = self.find(name);
        let stored = self.objects.remove(&identity).expect("the object exists");
        self.step(Event::Observed(Observation::Gone { identity, uid: stored.uid }));
    }

    pub(super) fn find(&self, name: &str) -> Identity {
        let found = self.objects.keys().find(|identity| identity.name == name);
        found.cloned().unwrap_or_else(|| panic!("no {name}"))
    }

    pub(super) fn object_mut(&mut self, name: &str) -> &mut StoredObject {
        let identity = self.find(name);
        self.objects.get_mut(&identity).expect("the object exists")
    }

    /// Adds an object that Drover does not manage.
    pub(super) fn put(&mut self, manifest: Json) {
        let identity = object::identity(&manifest).unwrap();
        self.serial += 1;
        let stored = StoredObject {
            uid: format!("u{}", self.serial),
            resource_version: self.serial,
            manifest,
            managed: BTreeMap::new(),
            deleting: false,
            finalizers: Vec::new(),
        };
        self.objects.insert(identity, stored);
    }

    /// Returns the initial list events of a watch on each kind.
    pub(super) fn list(&mut self, kinds: Vec<Kind>) -> Vec<Event> {
        let mut events = Vec::new();
        for kind in kinds {
            events.push(Observation::Restarted(kind.clone()));
            let of_kind = self.objects.iter().filter(|(identity, _)| identity.kind == kind.kind);
            events.extend(of_kind.map(|(identity, one)| Observation::Seen(live(identity, one))));
            events.push(Observation::Listed(kind));
        }
        events.into_iter().map(Event::Observed).collect()
    }

    /// Returns the object as a watch would report it now.
    pub(super) fn observe(&self, name: &str) -> Live {
        let identity = self.find(name);
        live(&identity, &self.objects[&identity])
    }
}

pub(super) fn run(variant: &Variant, permit: Permit) -> Entry {
    Entry::Run(Assignment { variant: variant.digest(), variables: Variables::default(), permit, rules: RULES })
}

pub(super) fn variant_part(variant: &Variant) -> ToSpoke {
    ToSpoke::Variant(VariantPart { digest: variant.digest(), base: None, bytes: pack(&variant.encode(), b"").into() })
}

pub(super) fn body_part(body: &Object) -> ToSpoke {
    ToSpoke::Body(BodyPart { digest: body.digest, base: None, bytes: pack(&body.body, b"").into() })
}

/// For comparing two builds; see "Restructuring the spoke" in CONTRIBUTING.md.
fn print_request(effect: &Effect) {
    if std::env::var_os("DROVER_TEST_REQUESTS").is_some() {
        effect.request_line().inspect(|line| eprintln!("{line}"));
    }
}
