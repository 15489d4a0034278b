//! The simulated world and its event loop: one hub, a few clusters with their spokes, a network, a repository and
//! operators.

mod api;
mod api_faults;
mod backup;
mod bug_injection;
mod chaos;
mod external_edits;
mod hub;
mod leader;
mod lease_handover;
mod local_commands;
mod net;
mod operators;
mod phases;
mod request_counts;
mod rollout_actions;
pub(crate) mod rollout_monitor;
mod spoke_shell;
mod streams;
mod trace_format;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::Command;
use hub_core::state::{Fleet, SessionId};
use proto_model::delta::{ToHub, ToSpoke};
use proto_model::{Digest, Identity, Report, limits};
use spoke_core::port::{Kind, Op, Outcome, Write};
use spoke_memory::State;

use crate::bodies::Bodies;
use crate::bug::Bug;
use crate::counts::Counts;
use crate::history::History;
use crate::invariants::{self, Context, Invariant, Seen, Violation};
use crate::queue::Queue;
use crate::repo::Repo;
use crate::rng::Rng;
use crate::trace::Story;
pub(crate) use external_edits::BY_HAND;

/// The wall clock time at which every run starts.
pub(crate) const BEGINNING_UNIX_MILLIS: u64 = 1_700_000_000_000;

/// A report relayed to the leader, with its cluster and session.
type Relayed = (String, SessionId, Report);

/// An event in the simulation's queue.
#[derive(Debug)]
enum Happening {
    HubBegins {
        replica: usize,
    },
    Elects,
    /// A replica notices that it is no longer the leader.
    Deposed {
        replica: usize,
        term: u64,
    },
    /// A replica's partition ends.
    Heals {
        replica: usize,
    },
    /// A replica that is still partitioned redirects its spokes.
    Forsakes {
        replica: usize,
        boot: u64,
    },
    /// A follower receives committed entries.
    Follows {
        replica: usize,
        boot: u64,
    },
    /// A follower sends its spokes' reports to the leader.
    Relays {
        replica: usize,
        boot: u64,
    },
    /// Relayed reports reach the leader.
    Relayed {
        term: u64,
        reports: Vec<Relayed>,
    },
    /// A command forwarded by a follower reaches the leader.
    Asked {
        replica: usize,
        term: u64,
        command: Box<Command>,
        asker: Option<leader::Asker>,
    },
    /// A stream receives the index of the entry that committed its command, or `None` if the outcome is unknown.
    Told {
        asker: leader::Asker,
        done: Option<usize>,
    },
    /// The leader checks for something to propose.
    HubTurns {
        replica: usize,
        term: u64,
    },
    /// The in-flight entry becomes durable.
    Appended {
        replica: usize,
        term: u64,
    },
    /// A lost entry is committed late (planted bug only).
    AgreesLate {
        bytes: Vec<u8>,
    },
    HubPolls {
        replica: usize,
        term: u64,
    },
    /// The hub resends deltas that spokes rejected.
    TriesAgain,
    HubGets {
        stream: u64,
        message: Box<ToHub>,
    },
    /// The hub notices that a stream is gone.
    HubLoses {
        stream: u64,
    },
    SpokeGets {
        stream: u64,
        message: Box<ToSpoke>,
    },
    /// A spoke notices that its stream is gone.
    SpokeLoses {
        stream: u64,
    },
    SpokeBegins {
        cluster: String,
        boot: u64,
    },
    Dials {
        cluster: String,
        boot: u64,
    },
    /// A dialled stream is established.
    Stands {
        stream: u64,
    },
    /// The ledger records have been read.
    Loaded {
        cluster: String,
        boot: u64,
        id: u64,
    },
    Searched {
        cluster: String,
        boot: u64,
        only: BTreeSet<Kind>,
    },
    /// A ledger write completes.
    Stores {
        cluster: String,
        boot: u64,
        token: u64,
    },
    /// A write that was acknowledged early becomes durable (planted bug only).
    StoresLate {
        cluster: String,
        boot: u64,
        write: Box<Write>,
    },
    /// A request arrives at the API server.
    Arrives {
        cluster: String,
        boot: u64,
        id: u64,
        op: Box<Op>,
    },
    /// The response arrives at the spoke.
    Answers {
        cluster: String,
        boot: u64,
        id: u64,
        outcome: Box<Outcome>,
    },
    /// Watch events arrive at the spoke.
    Observes {
        cluster: String,
        boot: u64,
    },
    Ticks {
        cluster: String,
        boot: u64,
        number: u64,
    },
    /// The cluster's controllers run.
    Advances {
        cluster: String,
    },
    /// A spoke acquires or loses the Lease.
    Leases {
        cluster: String,
        boot: u64,
        is_held: bool,
    },
    Chaos,
    /// A cluster's API server is reachable again.
    ServerBack {
        cluster: String,
    },
    /// A failing workload recovers.
    Unscripts {
        cluster: String,
        identity: Identity,
    },
    /// A cluster's API server stops rejecting requests.
    Eases {
        cluster: String,
    },
    /// The annotation that disables reconciliation is removed from an object.
    Unannotates {
        cluster: String,
        identity: Identity,
    },
    Commits,
    /// An operator inspects the fleet and acts on it.
    Operates,
}

/// A cluster and its spoke.
#[derive(Debug)]
struct Site {
    state: State,
    /// How many times the cluster has been replaced under this name.
    life: u64,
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
    advances_at: Option<u64>,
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
    unmarked: BTreeSet<Identity>,
    /// The number of external edits of each object, which is limited so that the run can settle.
    edits: BTreeMap<Identity, u32>,
}

#[derive(Debug)]
pub struct World {
    now: u64,
    rng: Rng,
    queue: Queue<Happening>,
    bug: Option<Bug>,
    bodies: Bodies,
    repo: Repo,
    hub: hub::Hub,
    sites: BTreeMap<String, Site>,
    streams: BTreeMap<u64, net::Stream>,
    next_stream: u64,
    late: BTreeMap<String, net::Late>,
    people: operators::People,
    histories: BTreeMap<String, History>,
    pub(crate) invariants: Vec<Box<dyn Invariant>>,
    violation: Option<Violation>,
    /// Whether faults and random commits are being injected.
    is_rough: bool,
    counts: Counts,
    story: Story,
}

impl std::fmt::Debug for dyn Invariant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl World {
    /// Creates the world for a seed. With `is_traced`, it records a trace.
    #[must_use]
    pub fn new(seed: u64, bug: Option<Bug>, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let clusters = rng.between(2, 4);
        let repo = Repo::new(&mut rng, clusters);
        let mut world = Self {
            now: 0,
            queue: Queue::new(),
            bug,
            bodies: Bodies::default(),
            hub: hub::Hub::new(seed),
            sites: BTreeMap::new(),
            streams: BTreeMap::new(),
            next_stream: 0,
            late: BTreeMap::new(),
            people: operators::People::default(),
            histories: BTreeMap::new(),
            invariants: invariants::all(),
            violation: None,
            is_rough: true,
            counts: Counts::default(),
            story: Story::new(is_traced),
            repo,
            rng,
        };
        let names: Vec<String> = world.repo.content.clusters.keys().cloned().collect();
        for name in names {
            world.build_site(&name);
        }
        world.start_hub();
        world.queue.put(limits::NACK_RETRY_SECS * 1_000, Happening::TriesAgain);
        world.queue.put(1_000, Happening::Chaos);
        world.queue.put(3_000, Happening::Commits);
        world.queue.put(2_000, Happening::Operates);
        world
    }

    /// Processes events until `end_millis`, or until an invariant is violated.
    pub fn run_until(&mut self, end_millis: u64) {
        while self.violation.is_none()
            && let Some((at, event)) = self.queue.pop_before(end_millis)
        {
            self.now = self.now.max(at);
            self.happen(event);
        }
        if self.violation.is_none() {
            self.now = self.now.max(end_millis);
        }
    }

    fn happen(&mut self, event: Happening) {
        match event {
            Happening::HubBegins { replica } => self.hub_begins(replica),
            Happening::Elects => self.elects(),
            Happening::Deposed { replica, term } => self.deposed(replica, term),
            Happening::Heals { replica } => self.heals(replica),
            Happening::Forsakes { replica, boot } => self.forsakes(replica, boot),
            Happening::Follows { replica, boot } => self.follows(replica, boot),
            Happening::Relays { replica, boot } => self.relays(replica, boot),
            Happening::Relayed { term, reports } => self.relayed(term, reports),
            Happening::Asked { replica, term, command, asker } => self.asked(replica, term, *command, asker),
            Happening::Told { asker, done } => self.told(asker, done),
            Happening::HubTurns { replica, term } => self.hub_turns(replica, term),
            Happening::Appended { replica, term } => self.appended(replica, term),
            Happening::AgreesLate { bytes } => self.agrees_late(&bytes),
            Happening::HubPolls { replica, term } => self.hub_polls(replica, term),
            Happening::TriesAgain => self.tries_again(),
            Happening::HubGets { stream, message } => self.hub_gets(stream, *message),
            Happening::HubLoses { stream } => self.hub_loses(stream),
            Happening::SpokeGets { stream, message } => self.spoke_gets(stream, *message),
            Happening::SpokeLoses { stream } => self.spoke_loses(stream),
            Happening::SpokeBegins { cluster, boot } => self.spoke_begins(&cluster, boot),
            Happening::Dials { cluster, boot } => self.dials(&cluster, boot),
            Happening::Stands { stream } => self.stands(stream),
            Happening::Loaded { cluster, boot, id } => self.loaded(&cluster, boot, id),
            Happening::Searched { cluster, boot, only } => self.searched(&cluster, boot, only),
            Happening::Stores { cluster, boot, token } => self.stores(&cluster, boot, token),
            Happening::StoresLate { cluster, boot, write } => {
                self.stores_late(&cluster, boot, &write);
            }
            Happening::Arrives { cluster, boot, id, op } => self.arrives(&cluster, boot, id, *op),
            Happening::Answers { cluster, boot, id, outcome } => {
                self.answers(&cluster, boot, id, *outcome);
            }
            Happening::Observes { cluster, boot } => self.observes(&cluster, boot),
            Happening::Ticks { cluster, boot, number } => self.ticks(&cluster, boot, number),
            Happening::Advances { cluster } => self.advances(&cluster),
            Happening::Leases { cluster, boot, is_held } => self.leases(&cluster, boot, is_held),
            Happening::Chaos => self.chaos(),
            Happening::ServerBack { cluster } => self.server_back(&cluster),
            Happening::Unscripts { cluster, identity } => self.unscripts(&cluster, &identity),
            Happening::Eases { cluster } => self.eases(&cluster),
            Happening::Unannotates { cluster, identity } => self.annotate(&cluster, &identity, None),
            Happening::Commits => self.commits(),
            Happening::Operates => self.operates(),
        }
    }

    /// Passes an occurrence to the invariants. The first violation ends the run.
    fn see(&mut self, occurrence: &Seen<'_>) {
        if self.violation.is_some() {
            return;
        }
        let context = Context { now_millis: self.now, bodies: &self.bodies, ledgers: &self.histories };
        for invariant in &mut self.invariants {
            if let Err(message) = invariant.see(occurrence, &context) {
                self.violation = Some(Violation { invariant: invariant.name(), what: message, at_millis: self.now });
                return;
            }
        }
    }

    fn broken(&mut self, invariant: &'static str, message: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { invariant, what: message, at_millis: self.now });
        }
    }

    fn tell(&mut self, line: impl FnOnce() -> String) {
        self.story.tell(self.now, line);
    }

    fn soon(&mut self, first_millis: u64, last_millis: u64, event: Happening) {
        let wait = self.rng.between(first_millis, last_millis);
        self.queue.put(self.now + wait, event);
    }

    /// The wall clock of clusters and spokes.
    fn unix_millis(&self) -> u64 {
        BEGINNING_UNIX_MILLIS + self.now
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
    pub fn story(&self) -> String {
        self.story.text()
    }

    #[must_use]
    pub fn now_millis(&self) -> u64 {
        self.now
    }

    /// The committed Fleet, while there is a leader.
    #[must_use]
    pub fn fleet(&self) -> Option<&Fleet> {
        self.hub.leader().map(|_| &self.hub.agreed)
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
    pub fn is_unmarked(&self, cluster: &str, identity: &Identity) -> bool {
        let is_unlabelled = |site: &Site| site.unmarked.contains(identity) || site.foreign.contains_key(identity);
        self.sites.get(cluster).is_some_and(is_unlabelled)
    }

    /// Whether an object is an external copy, with owner labels but no owner.
    #[must_use]
    pub fn is_copy(&self, cluster: &str, identity: &Identity) -> bool {
        self.sites.get(cluster).is_some_and(|site| site.copies.contains(identity))
    }
}
