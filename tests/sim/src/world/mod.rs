//! The simulated world and its event loop: one hub, a few clusters with their spokes, a network, a repository and
//! operators.

mod api;
mod api_faults;
mod backup;
mod bug_injection;
mod chaos;
mod cut_offs;
mod external_edits;
pub(crate) mod freezes;
mod hub;
pub(crate) mod inputs;
mod leader;
mod lease_handover;
mod local_commands;
mod net;
mod operators;
mod phases;
mod polling;
mod replica;
mod request_counts;
mod rollout_actions;
mod scripted;
mod spoke_shell;
mod stages;
mod streams;
mod trace_format;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::Command;
use hub_core::state::{Fleet, SessionId};
use proto_model::delta::{ToHub, ToSpoke};
use proto_model::{Digest, Identity, Report, limits};
use spoke_core::port::{Kind, Op, Outcome, Write};
use spoke_memory::State;

use crate::Rng;
use crate::bodies::Bodies;
use crate::bug::Bug;
use crate::counts::Counts;
use crate::history::History;
use crate::invariants::{self, Context, Invariant, Occurrence, Violation};
use crate::queue::Queue;
use crate::repo::Repo;
use crate::trace::Trace;
pub(crate) use external_edits::MANUAL_VALUE;

/// The wall clock time at which every run starts.
pub(crate) use crate::guarantees::setup::START_UNIX_MILLIS;

/// A report relayed to the leader, with its cluster and session.
type RelayedReport = (String, SessionId, Report);

/// An event in the simulation's queue.
#[derive(Debug)]
enum SimEvent {
    StartReplica {
        replica: usize,
    },
    Election,
    /// A replica notices that it is no longer the leader.
    Deposed {
        replica: usize,
        term: u64,
    },
    /// A replica's partition ends.
    HealPartition {
        replica: usize,
    },
    /// A replica that is still partitioned redirects its spokes.
    RedirectSpokes {
        replica: usize,
        boot: u64,
    },
    /// A follower receives committed entries.
    DeliverEntries {
        replica: usize,
        boot: u64,
    },
    /// A follower sends its spokes' reports to the leader.
    RelayReports {
        replica: usize,
        boot: u64,
    },
    /// Relayed reports reach the leader.
    ReportsRelayed {
        term: u64,
        reports: Vec<RelayedReport>,
    },
    /// A command forwarded by a follower reaches the leader.
    CommandForwarded {
        replica: usize,
        term: u64,
        command: Box<Command>,
        requester: Option<leader::Requester>,
    },
    /// A stream receives the index of the entry that committed its command, or `None` if the outcome is unknown.
    CommandResult {
        requester: leader::Requester,
        entry_index: Option<usize>,
    },
    /// The leader checks for something to propose.
    Propose {
        replica: usize,
        term: u64,
    },
    /// The in-flight entry becomes durable.
    Appended {
        replica: usize,
        term: u64,
    },
    PollRepository {
        replica: usize,
        term: u64,
    },
    /// The hub resends deltas that spokes rejected.
    RetryNacked,
    DeliverToHub {
        stream: u64,
        message: Box<ToHub>,
    },
    /// The hub notices that a stream is gone.
    StreamClosedAtHub {
        stream: u64,
    },
    DeliverToSpoke {
        stream: u64,
        message: Box<ToSpoke>,
    },
    /// A spoke notices that its stream is gone.
    StreamClosedAtSpoke {
        stream: u64,
    },
    StartSpoke {
        cluster: String,
        boot: u64,
    },
    Dial {
        cluster: String,
        boot: u64,
    },
    Probe {
        cluster: String,
        boot: u64,
        id: u64,
    },
    /// A dialled stream is established.
    StreamEstablished {
        stream: u64,
    },
    /// The ledger records have been read.
    LedgerLoaded {
        cluster: String,
        boot: u64,
        id: u64,
    },
    OwnedObjectsListed {
        cluster: String,
        boot: u64,
        only: BTreeSet<Kind>,
    },
    /// A ledger write completes.
    FinishStore {
        cluster: String,
        boot: u64,
        token: u64,
    },
    /// A write that was acknowledged early becomes durable (planted bug only).
    FinishLateStore {
        cluster: String,
        boot: u64,
        write: Box<Write>,
    },
    /// A request arrives at the API server.
    ApiRequest {
        cluster: String,
        boot: u64,
        id: u64,
        op: Box<Op>,
    },
    /// The response arrives at the spoke.
    ApiResponse {
        cluster: String,
        boot: u64,
        id: u64,
        outcome: Box<Outcome>,
    },
    /// Watch events arrive at the spoke.
    DeliverWatchEvents {
        cluster: String,
        boot: u64,
    },
    SpokeTimer {
        cluster: String,
        boot: u64,
        number: u64,
    },
    /// The cluster's controllers run.
    RunControllers {
        cluster: String,
    },
    /// A spoke acquires or loses the Lease.
    SetLease {
        cluster: String,
        boot: u64,
        is_held: bool,
    },
    InjectFault,
    /// A cluster's API server is reachable again.
    StartApiServer {
        cluster: String,
    },
    /// A failing workload recovers.
    RepairWorkload {
        cluster: String,
        identity: Identity,
    },
    /// A cluster's API server stops rejecting requests.
    EndApiFault {
        cluster: String,
    },
    /// The annotation that disables reconciliation is removed from an object.
    EnableReconcile {
        cluster: String,
        identity: Identity,
    },
    GitCommit,
    /// An operator inspects the fleet and acts on it.
    OperatorTurn,
}

/// A cluster and its spoke.
#[derive(Debug)]
struct Site {
    state: State,
    /// How many times the cluster has been replaced under this name.
    replacements: u64,
    ledger: BTreeMap<String, Vec<u8>>,
    /// Whether the ledger rejects new content.
    is_full: bool,
    spoke: Option<spoke_shell::Spoke>,
    /// A second spoke that runs without the Lease.
    standby: Option<spoke_shell::Spoke>,
    boot: u64,
    /// The first boot whose ledger records still exist. Requests from earlier boots cannot be checked.
    wiped_at: u64,
    /// The key that the spoke enrolled with, or will enroll with.
    key: Digest,
    controllers_due_at: Option<u64>,
    /// External copies of Drover's objects. They have owner labels but no owner.
    copies: BTreeSet<Identity>,
    /// Whether it may contain Drover objects that no assignment will ever prune.
    has_leftovers: bool,
    /// The cluster revision and number of ledger roots at the last cleanup that found nothing.
    clear_at: Option<(u64, usize)>,
    /// When another client created or replaced each object.
    foreign: BTreeMap<Identity, u64>,
    /// When another client last annotated each object, or edited a field that its bundle may ignore.
    annotated: BTreeMap<Identity, u64>,
    /// Objects whose owner labels were removed.
    unlabelled: BTreeSet<Identity>,
    /// The number of external edits of each object, which is limited so that the run can settle.
    edits: BTreeMap<Identity, u32>,
}

#[derive(Debug)]
pub struct World {
    now: u64,
    rng: Rng,
    queue: Queue<SimEvent>,
    bug: Option<Bug>,
    bodies: Bodies,
    repo: Repo,
    findings: polling::SharedFindings,
    hub: hub::Hub,
    sites: BTreeMap<String, Site>,
    streams: BTreeMap<u64, net::Stream>,
    next_stream: u64,
    stale_messages: BTreeMap<String, net::StaleMessages>,
    operators: operators::Operators,
    histories: BTreeMap<String, History>,
    pub(crate) invariants: Vec<Box<dyn Invariant>>,
    violation: Option<Violation>,
    /// Whether faults and random commits are being injected.
    is_injecting_faults: bool,
    has_freezes: bool,
    cut_offs: cut_offs::CutOffs,
    script: scripted::Script,
    counts: Counts,
    trace: Trace,
}

impl std::fmt::Debug for dyn Invariant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl World {
    /// A world in which nothing runs yet.
    fn empty(seed: u64, bug: Option<Bug>, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let clusters = rng.between(2, 4);
        let repo = Repo::new(&mut rng, clusters);
        Self {
            now: 0,
            queue: Queue::new(),
            bug,
            bodies: Bodies::default(),
            findings: polling::SharedFindings::default(),
            hub: hub::Hub::new(seed),
            sites: BTreeMap::new(),
            streams: BTreeMap::new(),
            next_stream: 0,
            stale_messages: BTreeMap::new(),
            operators: operators::Operators::default(),
            histories: BTreeMap::new(),
            invariants: invariants::all(),
            violation: None,
            is_injecting_faults: true,
            has_freezes: seed >= freezes::FIRST_FREEZE_SEED,
            cut_offs: cut_offs::CutOffs::default(),
            counts: Counts::default(),
            trace: Trace::new(is_traced),
            script: scripted::Script::default(),
            repo,
            rng,
        }
    }

    /// Creates the world for a seed. With `is_traced`, it records a trace.
    #[must_use]
    pub fn new(seed: u64, bug: Option<Bug>, is_traced: bool) -> Self {
        let mut world = Self::empty(seed, bug, is_traced);
        let names: Vec<String> = world.repo.content.clusters.keys().cloned().collect();
        for name in names {
            world.build_site(&name);
        }
        world.start_hub();
        world.queue.put(limits::NACK_RETRY_SECS * 1_000, SimEvent::RetryNacked);
        world.queue.put(1_000, SimEvent::InjectFault);
        world.queue.put(3_000, SimEvent::GitCommit);
        world.queue.put(2_000, SimEvent::OperatorTurn);
        world
    }

    /// Processes events until `end_millis`, or until an invariant is violated.
    pub fn run_until(&mut self, end_millis: u64) {
        while self.violation.is_none()
            && let Some((at, event)) = self.queue.pop_before(end_millis)
        {
            self.now = self.now.max(at);
            self.dispatch(event);
        }
        if self.violation.is_none() {
            self.now = self.now.max(end_millis);
        }
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::StartReplica { replica } => self.start_replica(replica),
            SimEvent::Election => self.hold_election(),
            SimEvent::Deposed { replica, term } => self.notice_deposed(replica, term),
            SimEvent::HealPartition { replica } => self.heal_partition(replica),
            SimEvent::RedirectSpokes { replica, boot } => self.redirect_if_partitioned(replica, boot),
            SimEvent::DeliverEntries { replica, boot } => self.deliver_entries(replica, boot),
            SimEvent::RelayReports { replica, boot } => self.relay_reports(replica, boot),
            SimEvent::ReportsRelayed { term, reports } => self.receive_relayed_reports(term, reports),
            SimEvent::CommandForwarded { replica, term, command, requester: asker } => {
                self.receive_forwarded_command(replica, term, *command, asker)
            }
            SimEvent::CommandResult { requester: asker, entry_index: done } => self.deliver_command_result(asker, done),
            SimEvent::Propose { replica, term } => self.propose_next_entry(replica, term),
            SimEvent::Appended { replica, term } => self.commit_in_flight(replica, term),
            SimEvent::PollRepository { replica, term } => self.poll_repository(replica, term),
            SimEvent::RetryNacked => self.retry_nacked(),
            SimEvent::DeliverToHub { stream, message } => self.deliver_to_hub(stream, *message),
            SimEvent::StreamClosedAtHub { stream } => self.hub_notices_close(stream),
            SimEvent::DeliverToSpoke { stream, message } => self.deliver_to_spoke(stream, *message),
            SimEvent::StreamClosedAtSpoke { stream } => self.spoke_notices_close(stream),
            SimEvent::StartSpoke { cluster, boot } => self.start_spoke(&cluster, boot),
            SimEvent::Dial { cluster, boot } => self.dial(&cluster, boot),
            SimEvent::Probe { cluster, boot, id } => self.finish_probe(&cluster, boot, id),
            SimEvent::StreamEstablished { stream } => self.establish_stream(stream),
            SimEvent::LedgerLoaded { cluster, boot, id } => self.finish_ledger_load(&cluster, boot, id),
            SimEvent::OwnedObjectsListed { cluster, boot, only } => self.finish_owned_listing(&cluster, boot, only),
            SimEvent::FinishStore { cluster, boot, token } => self.finish_store(&cluster, boot, token),
            SimEvent::FinishLateStore { cluster, boot, write } => {
                self.finish_late_store(&cluster, boot, &write);
            }
            SimEvent::ApiRequest { cluster, boot, id, op } => self.receive_request(&cluster, boot, id, *op),
            SimEvent::ApiResponse { cluster, boot, id, outcome } => {
                self.deliver_response(&cluster, boot, id, *outcome);
            }
            SimEvent::DeliverWatchEvents { cluster, boot } => self.deliver_watch_events(&cluster, boot),
            SimEvent::SpokeTimer { cluster, boot, number } => self.fire_timer(&cluster, boot, number),
            SimEvent::RunControllers { cluster } => self.run_controllers(&cluster),
            SimEvent::SetLease { cluster, boot, is_held } => self.set_lease(&cluster, boot, is_held),
            SimEvent::InjectFault => self.inject_fault(),
            SimEvent::StartApiServer { cluster } => self.start_api_server(&cluster),
            SimEvent::RepairWorkload { cluster, identity } => self.repair_workload(&cluster, &identity),
            SimEvent::EndApiFault { cluster } => self.end_api_fault(&cluster),
            SimEvent::EnableReconcile { cluster, identity } => self.annotate(&cluster, &identity, None),
            SimEvent::GitCommit => self.make_commit(),
            SimEvent::OperatorTurn => self.run_operator(),
        }
    }

    /// Passes an occurrence to the invariants. The first violation ends the run.
    fn check_invariants(&mut self, occurrence: &Occurrence<'_>) {
        if self.violation.is_some() {
            return;
        }
        let context = Context {
            now_millis: self.now,
            bodies: &self.bodies,
            ledgers: &self.histories,
            catalog: self.script.source.catalog(),
        };
        for invariant in &mut self.invariants {
            if let Err(message) = invariant.see(occurrence, &context) {
                self.violation = Some(Violation { invariant: invariant.name(), message, at_millis: self.now });
                return;
            }
        }
    }

    fn record_violation(&mut self, invariant: &'static str, message: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { invariant, message, at_millis: self.now });
        }
    }

    fn log(&mut self, line: impl FnOnce() -> String) {
        self.trace.record(self.now, line);
    }

    fn schedule(&mut self, first_millis: u64, last_millis: u64, event: SimEvent) {
        let wait = self.rng.between(first_millis, last_millis);
        self.queue.put(self.now + wait, event);
    }

    /// The wall clock of clusters and spokes.
    fn unix_millis(&self) -> u64 {
        START_UNIX_MILLIS + self.now
    }

    /// The first invariant violation, if any.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    #[must_use]
    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// The last lines of the trace.
    #[must_use]
    pub fn trace(&self) -> String {
        self.trace.text()
    }

    #[must_use]
    pub fn now_millis(&self) -> u64 {
        self.now
    }

    /// The committed Fleet, while there is a leader.
    #[must_use]
    pub fn fleet(&self) -> Option<&Fleet> {
        self.hub.leader().map(|_| &self.hub.committed)
    }

    #[must_use]
    pub fn bodies(&self) -> &Bodies {
        &self.bodies
    }

    /// The names of all clusters, including those that left.
    #[must_use]
    pub fn clusters(&self) -> Vec<String> {
        self.sites.keys().cloned().collect()
    }

    #[must_use]
    pub fn state(&self, cluster: &str) -> Option<&State> {
        self.sites.get(cluster).map(|site| &site.state)
    }

    #[must_use]
    pub fn ledger(&self, cluster: &str) -> Option<&History> {
        self.histories.get(cluster)
    }

    /// Whether another client created an object or removed its owner labels.
    #[must_use]
    pub fn is_unlabelled(&self, cluster: &str, identity: &Identity) -> bool {
        let is_unlabelled = |site: &Site| site.unlabelled.contains(identity) || site.foreign.contains_key(identity);
        self.sites.get(cluster).is_some_and(is_unlabelled)
    }

    /// Whether an object is an external copy, with owner labels but no owner.
    #[must_use]
    pub fn is_copy(&self, cluster: &str, identity: &Identity) -> bool {
        self.sites.get(cluster).is_some_and(|site| site.copies.contains(identity))
    }
}
