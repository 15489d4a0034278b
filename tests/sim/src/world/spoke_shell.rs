//! The simulated I/O shell of a spoke. It steps the agent, executes its effects, and may die between any two effects.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Digest;
use spoke_core::port::{Failure, Kind, Marked, Reason, Write};
use spoke_core::{Agent, Effect, Event, Now};
use spoke_memory::{Settings, State};

use super::api::failure;
use super::bug_injection::InjectionState;
use super::{SimEvent, Site, World, trace_format};
use crate::counts::{Event as Counted, Fault};
use crate::history::History;
use crate::invariants::Occurrence;

/// A running spoke process.
#[derive(Debug)]
pub(super) struct Spoke {
    pub(super) agent: Agent,
    pub(super) stream: Option<u64>,
    pub(super) timer: u64,
    /// The id of the latest ledger load. Earlier loads are cancelled and get no response.
    loading: u64,
    pub(super) wake_at: Option<u64>,
    /// The in-flight ledger write and its token.
    pub(super) store: Option<(u64, Write)>,
    /// Whether delivery of watch events is scheduled.
    pub(super) is_watch_delivery_scheduled: bool,
    pub(super) has_lease: bool,
    pub(super) injection: InjectionState,
}

impl World {
    /// Creates a cluster and schedules the start of its spoke.
    pub(super) fn build_site(&mut self, cluster: &str) {
        let site = Site {
            state: fresh_state(cluster, 0),
            replacements: 0,
            ledger: BTreeMap::new(),
            is_full: false,
            spoke: None,
            standby: None,
            boot: 0,
            wiped_at: 0,
            key: Digest::of(cluster.as_bytes()),
            controllers_due_at: None,
            copies: BTreeSet::new(),
            has_leftovers: false,
            clear_at: None,
            foreign: BTreeMap::new(),
            annotated: BTreeMap::new(),
            unlabelled: BTreeSet::new(),
            edits: BTreeMap::new(),
        };
        self.sites.insert(cluster.to_owned(), site);
        self.histories.insert(cluster.to_owned(), History::default());
        self.schedule(1, 2_000, SimEvent::StartSpoke { cluster: cluster.to_owned(), boot: 0 });
    }

    pub(super) fn start_spoke(&mut self, cluster: &str, boot: u64) {
        let Some(site) = self.sites.get_mut(cluster) else { return };
        if site.boot != boot {
            return;
        }
        if site.spoke.is_some() {
            return self.activate_standby(cluster, boot);
        }
        site.spoke = Some(Spoke {
            agent: if self.script.observing.contains(cluster) {
                Agent::for_observing("sim")
            } else {
                Agent::new("sim")
            },
            stream: None,
            timer: 0,
            loading: 0,
            wake_at: None,
            store: None,
            is_watch_delivery_scheduled: false,
            has_lease: false,
            injection: InjectionState::default(),
        });
        self.log(|| format!("{cluster}: its spoke starts"));
        let cluster = cluster.to_owned();
        self.schedule(1, 300, SimEvent::SetLease { cluster: cluster.clone(), boot, is_held: true });
        self.schedule(1, 300, SimEvent::Dial { cluster, boot });
    }

    /// Kills a spoke. Its in-flight requests may still execute, and its ledger write may be partial.
    pub(super) fn kill_spoke(&mut self, cluster: &str) {
        let Some(site) = self.sites.get_mut(cluster) else { return };
        let Some(spoke) = site.spoke.take() else { return };
        site.boot += 1;
        let boot = site.boot;
        site.state.watch(0, BTreeMap::new());
        self.log(|| format!("{cluster}: its spoke is killed"));
        if let Some((_, write)) = spoke.store {
            let all = write.puts.len() + write.deletes.len();
            let done = self.rng.index(all + 1);
            if done < all {
                self.counts.fault(Fault::StoreTorn);
            }
            self.write_ledger(cluster, &write, done);
        }
        self.check_invariants(&Occurrence::Lease { cluster, is_held: false });
        if let Some(stream) = spoke.stream {
            self.spoke_closes(stream);
        }
        self.schedule(50, 3_000, SimEvent::StartSpoke { cluster: cluster.to_owned(), boot });
    }

    /// Steps a spoke's agent, unless the spoke has restarted since `boot`.
    pub(super) fn step(&mut self, cluster: &str, boot: u64, event: Event) {
        if self.violation.is_some() {
            return;
        }
        let now = Now { mono_millis: self.now, unix_millis: self.unix_millis() };
        let Some(event) = self.inject_into_event(cluster, event) else { return };
        if self.is_traced() && !matches!(event, Event::Tick) {
            let text = trace_format::event(&event);
            self.log(|| format!("{cluster}: <- {text}"));
        }
        let site = self.sites.get_mut(cluster).filter(|site| site.boot == boot);
        let Some(spoke) = site.and_then(|site| site.spoke.as_mut()) else { return };
        let effects = spoke.agent.step(event, now);
        for effect in effects {
            if self.is_injecting_faults && self.rng.chance(self.odds().killed_at_effect) {
                self.counts.fault(Fault::SpokeKilledAtEffect);
                return self.kill_spoke(cluster);
            }
            if let Some(effect) = self.inject_into_effect(cluster, effect) {
                self.execute_effect(cluster, boot, effect);
            }
        }
    }

    pub(super) fn execute_effect(&mut self, cluster: &str, boot: u64, effect: Effect) {
        trace_format::print_request(&effect);
        if self.is_traced() && !matches!(effect, Effect::Wake { .. }) {
            let text = trace_format::effect(&effect);
            self.log(|| format!("{cluster}: -> {text}"));
        }
        let name = cluster.to_owned();
        match effect {
            Effect::Load { id } => {
                if let Some(spoke) = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut()) {
                    spoke.loading = id;
                }
                self.schedule(1, 30, SimEvent::LedgerLoaded { cluster: name, boot, id });
            }
            Effect::Send(message) => {
                self.check_invariants(&Occurrence::SpokeSent { cluster, message: &message });
                let spoke = self.sites.get(cluster).and_then(|site| site.spoke.as_ref());
                if let Some(stream) = spoke.and_then(|spoke| spoke.stream) {
                    self.send_to_hub(stream, message);
                }
            }
            Effect::Store { token, write } => self.begin_store(cluster, boot, token, write),
            Effect::Execute { id, op } => {
                self.check_invariants(&Occurrence::RequestSent { cluster, op: &op });
                self.schedule(1, 15, SimEvent::ApiRequest { cluster: name, boot, id, op: Box::new(op) });
            }
            Effect::Watch(kinds) => {
                if let Some(site) = self.sites.get_mut(cluster) {
                    site.state.watch(0, kinds);
                }
                self.after_change(cluster);
            }
            Effect::Probe { id } => self.schedule(2, 200, SimEvent::Probe { cluster: name, boot, id }),
            Effect::SendLog { .. } | Effect::KeepLog { .. } => {
                self.record_violation("backend", format!("{cluster} sent a log unasked"))
            }
            Effect::RunPlaybook(_) | Effect::CancelPlaybook => {
                self.record_violation("backend", format!("{cluster} is a Kubernetes cluster, but ran a playbook"));
            }
            Effect::ReadTree { .. } | Effect::Compare { .. } | Effect::DryRun { .. } | Effect::Prepull { .. } => {
                unreachable!("this hub asks for none of these")
            }
            Effect::Recover { only } => {
                self.schedule(1, 60, SimEvent::OwnedObjectsListed { cluster: name, boot, only });
            }
            // Kubernetes Events are informational and are not simulated.
            Effect::RecordEvent(_) => {}
            Effect::SuspensionResponse { result, .. } => self.finish_local_command(cluster, &result),
            Effect::Publish { .. } => self.step(cluster, boot, Event::Published(Ok(()))),
            Effect::Halt { reason: why } => {
                self.record_violation("liveness", format!("{cluster} halted permanently: {why}"));
            }
            Effect::EndSession { reason: why } => {
                self.check_invariants(&Occurrence::Logged { cluster, message: &why });
                let spoke = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut());
                if let Some(stream) = spoke.and_then(|spoke| spoke.stream.take()) {
                    self.spoke_closes(stream);
                }
                self.step(cluster, boot, Event::Disconnected);
                self.schedule(500, 3_000, SimEvent::Dial { cluster: name, boot });
            }
            Effect::Wake { at_mono_millis } => self.set_timer(cluster, boot, at_mono_millis),
        }
    }

    fn set_timer(&mut self, cluster: &str, boot: u64, at_mono_millis: Option<u64>) {
        let spoke = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut());
        let Some(spoke) = spoke else { return };
        spoke.timer += 1;
        spoke.wake_at = at_mono_millis;
        let number = spoke.timer;
        if let Some(at) = at_mono_millis {
            let at = at.max(self.now);
            self.queue.put(at, SimEvent::SpokeTimer { cluster: cluster.to_owned(), boot, number });
        }
    }

    pub(super) fn fire_timer(&mut self, cluster: &str, boot: u64, number: u64) {
        let spoke = self.sites.get(cluster).and_then(|site| site.spoke.as_ref());
        if spoke.is_some_and(|spoke| spoke.timer == number) {
            self.step(cluster, boot, Event::Tick);
        }
    }

    pub(super) fn set_lease(&mut self, cluster: &str, boot: u64, is_held: bool) {
        let Some(site) = self.sites.get_mut(cluster).filter(|site| site.boot == boot) else { return };
        let Some(spoke) = &mut site.spoke else { return };
        spoke.has_lease = is_held;
        self.check_invariants(&Occurrence::Lease { cluster, is_held });
        self.step(cluster, boot, Event::Lease(is_held));
    }

    pub(super) fn finish_ledger_load(&mut self, cluster: &str, boot: u64, id: u64) {
        let Some(site) = self.sites.get(cluster).filter(|site| site.boot == boot) else { return };
        if site.spoke.as_ref().is_none_or(|spoke| spoke.loading != id) {
            return;
        }
        let (records, cluster_uid) = (site.ledger.clone(), site.state.uid());
        self.acknowledge_writes(cluster);
        self.step(cluster, boot, Event::LedgerLoaded { id, records, cluster_uid });
    }

    pub(super) fn finish_owned_listing(&mut self, cluster: &str, boot: u64, only: BTreeSet<Kind>) {
        let Some(site) = self.sites.get(cluster).filter(|site| site.boot == boot) else { return };
        let mut found = list_labelled(&site.state, only);
        if self.is_injecting_faults && self.rng.chance(300) {
            self.fail_one_listing(&mut found);
        }
        if !found.found.is_empty() {
            self.counts.event(Counted::Rebuilt);
        }
        self.step(cluster, boot, Event::Recovered(Ok(found)));
    }

    /// Makes the listing of one of the found kinds fail.
    fn fail_one_listing(&mut self, marked: &mut Marked) {
        let Some(hidden) = self.rng.pick(&marked.found).cloned() else { return };
        self.counts.fault(Fault::KindUnlisted);
        marked.found.retain(|live| live.identity.kind != hidden.identity.kind);
        let kind = Kind { kind: hidden.identity.kind, version: hidden.version };
        marked.unlisted.insert(kind, failure(Reason::Unreachable));
    }

    fn begin_store(&mut self, cluster: &str, boot: u64, token: u64, write: Write) {
        if self.acknowledge_store_early(cluster, boot, token, &write) {
            return;
        }
        if let Some(spoke) = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut()) {
            spoke.store = Some((token, write));
        }
        self.schedule(1, 40, SimEvent::FinishStore { cluster: cluster.to_owned(), boot, token });
    }

    pub(super) fn finish_store(&mut self, cluster: &str, boot: u64, token: u64) {
        let Some(site) = self.sites.get_mut(cluster).filter(|site| site.boot == boot) else { return };
        let store = site.spoke.as_mut().and_then(|spoke| spoke.store.take());
        let Some((in_flight, write)) = store else { return };
        debug_assert_eq!(in_flight, token);
        let all = write.puts.len() + write.deletes.len();
        if self.is_injecting_faults && self.rng.chance(40) {
            self.counts.fault(Fault::StoreFailed);
            // The whole write may be durable even though it is reported as failed.
            let done = self.rng.index(all + 1);
            self.write_ledger(cluster, &write, done);
            let failure = Failure::new(Reason::Server, "ledger write failure injected by the simulation");
            return self.step(cluster, boot, Event::Stored { token, result: Err(failure) });
        }
        if let Some((done, failure)) = self.fail_if_ledger_full(cluster, &write) {
            self.write_ledger(cluster, &write, done);
            return self.step(cluster, boot, Event::Stored { token, result: Err(failure) });
        }
        self.write_ledger(cluster, &write, all);
        self.acknowledge_writes(cluster);
        self.step(cluster, boot, Event::Stored { token, result: Ok(()) });
    }

    /// Makes the first `parts` puts and deletes of a write durable.
    pub(super) fn write_ledger(&mut self, cluster: &str, write: &Write, parts: usize) {
        let puts = write.puts.iter().map(|(key, bytes)| (key, Some(bytes)));
        let deletes = write.deletes.iter().map(|key| (key, None));
        let all: Vec<_> = puts.chain(deletes).take(parts).collect();
        for (key, bytes) in all {
            let Some(site) = self.sites.get_mut(cluster) else { return };
            match bytes {
                Some(bytes) => site.ledger.insert(key.clone(), bytes.clone()),
                None => site.ledger.remove(key),
            };
            let bytes = bytes.map(Vec::as_slice);
            let history = self.histories.entry(cluster.to_owned()).or_default();
            if let Err(error) = history.record(key, bytes) {
                return self.record_violation("hello", format!("{cluster} wrote {key}: {error}"));
            }
            self.check_invariants(&Occurrence::Durable { cluster, key, bytes });
        }
    }

    /// Records that the spoke knows about all durable writes.
    pub(super) fn acknowledge_writes(&mut self, cluster: &str) {
        self.histories.entry(cluster.to_owned()).or_default().acknowledge();
        self.check_invariants(&Occurrence::WritesAcknowledged { cluster });
    }

    /// Schedules watch events and controller work after a change in the cluster.
    pub(super) fn after_change(&mut self, cluster: &str) {
        let now = self.now;
        let Some(site) = self.sites.get_mut(cluster) else { return };
        let due = site.state.next_due().map(|at| at.saturating_sub(super::START_UNIX_MILLIS));
        let due = due.map(|at| at.max(now));
        if let Some(at) = due
            && site.controllers_due_at.is_none_or(|known| at < known)
        {
            site.controllers_due_at = Some(at);
            self.queue.put(at, SimEvent::RunControllers { cluster: cluster.to_owned() });
        }
        let boot = site.boot;
        let Some(spoke) = &mut site.spoke else { return };
        if site.state.has_observations(0) && !std::mem::replace(&mut spoke.is_watch_delivery_scheduled, true) {
            self.schedule(1, 40, SimEvent::DeliverWatchEvents { cluster: cluster.to_owned(), boot });
        }
    }

    pub(super) fn deliver_watch_events(&mut self, cluster: &str, boot: u64) {
        let Some(site) = self.sites.get_mut(cluster).filter(|site| site.boot == boot) else { return };
        let Some(spoke) = &mut site.spoke else { return };
        spoke.is_watch_delivery_scheduled = false;
        for observation in site.state.drain_observations(0) {
            self.step(cluster, boot, Event::Observed(observation));
        }
        self.after_change(cluster);
    }

    pub(super) fn run_controllers(&mut self, cluster: &str) {
        let now = self.unix_millis();
        let Some(site) = self.sites.get_mut(cluster) else { return };
        site.controllers_due_at = None;
        site.state.advance(now);
        self.after_change(cluster);
    }

    pub(super) fn is_traced(&self) -> bool {
        self.trace.is_enabled()
    }
}

/// An empty cluster. Each replacement has a different uid.
pub(super) fn fresh_state(cluster: &str, replacements: u64) -> State {
    let mut state = State::new(&format!("{cluster}-{replacements}"));
    state.settings = Settings { progress_millis: 300, establish_millis: 50, terminate_millis: 100 };
    state
}

/// Lists the objects that have owner labels, of the kinds in `only` or of all kinds if it is empty.
fn list_labelled(state: &State, only: BTreeSet<Kind>) -> Marked {
    let kinds = if only.is_empty() { state.kinds() } else { only };
    let mut marked = Marked::default();
    for kind in kinds {
        match state.owned(&kind) {
            Ok(some) => marked.found.extend(some),
            Err(failure) => drop(marked.unlisted.insert(kind, failure)),
        }
    }
    marked
}
