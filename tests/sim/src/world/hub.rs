//! Simulates the hub's replicas and their shared log. Any replica may die, lag or be partitioned at any time.
//!
//! Consensus itself is openraft's job and is tested with real processes. Here, an entry is committed once the leader
//! has proposed it without being partitioned first. An entry that was in flight when its leader was lost may or may not
//! be committed.

use std::collections::BTreeMap;

use hub_core::state::command::Entry;
use hub_core::state::{Answer, Fleet, Refused, SessionId};
use proto_model::Report;

use super::leader::Lead;
use super::streams::Served;
use super::{BEGINNING_UNIX_MILLIS, Happening, World};
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Seen;

pub(super) const REPLICAS: usize = 3;

/// The hub's durable state and its replicas.
#[derive(Debug)]
pub(super) struct Hub {
    log: Vec<Vec<u8>>,
    /// The state after all committed entries.
    pub(super) agreed: Fleet,
    /// The number of entries in the snapshot, and its bytes.
    snapshot: Option<(usize, Vec<u8>)>,
    /// The encoded initial state, if the hub was restored from a backup.
    beginning: Option<Vec<u8>>,
    pub(super) backup: Option<Fleet>,
    replicas: BTreeMap<usize, Replica>,
    leader: Option<usize>,
    /// Increases with each new leader.
    pub(super) term: u64,
    elects: bool,
    /// Whether the hub is stopped permanently.
    pub(super) is_gone: bool,
}

/// The machine of a replica, which outlives its processes.
#[derive(Debug, Default)]
struct Replica {
    boot: u64,
    node: Option<Node>,
    /// Whether it is partitioned from the other replicas.
    is_cut: bool,
    /// The offset of its wall clock, in milliseconds.
    clock_off: i64,
}

/// A running replica process.
#[derive(Debug)]
pub(super) struct Node {
    /// The state after the entries that this replica has applied.
    pub(super) fleet: Fleet,
    /// The number of applied entries.
    pub(super) applied: usize,
    /// Whether delivery of more entries is scheduled.
    follows: bool,
    /// Present on the leader, and on a deposed leader that has not noticed yet.
    pub(super) lead: Option<Lead>,
    pub(super) streams: BTreeMap<u64, Served>,
    /// The latest reports received by this replica, by cluster and bundle.
    pub(super) reports: BTreeMap<String, BTreeMap<String, Report>>,
    /// The last session of each cluster that this replica opened.
    pub(super) sessions: BTreeMap<String, SessionId>,
    /// The last session in which each cluster's spoke sent a message to this replica.
    pub(super) confirmed: BTreeMap<String, SessionId>,
    /// Reports that this replica's Fleet does not reflect yet, by cluster and bundle.
    pub(super) unseen: BTreeMap<(String, String), Report>,
    /// Whether relaying them to the leader is scheduled.
    pub(super) relays: bool,
}

impl Node {
    fn new(fleet: Fleet, applied: usize) -> Self {
        Self {
            fleet,
            applied,
            follows: false,
            lead: None,
            streams: BTreeMap::new(),
            reports: BTreeMap::new(),
            sessions: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            unseen: BTreeMap::new(),
            relays: false,
        }
    }
}

impl Hub {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            log: Vec::new(),
            agreed: Fleet::new(format!("{seed:032x}")),
            snapshot: None,
            beginning: None,
            backup: None,
            replicas: (0..REPLICAS).map(|replica| (replica, Replica::default())).collect(),
            leader: None,
            term: 0,
            elects: false,
            is_gone: false,
        }
    }

    pub(super) fn node(&self, replica: usize) -> Option<&Node> {
        self.replicas.get(&replica)?.node.as_ref()
    }

    pub(super) fn node_mut(&mut self, replica: usize) -> Option<&mut Node> {
        self.replicas.get_mut(&replica)?.node.as_mut()
    }

    /// The leader's process and replica number.
    pub(super) fn leading(&mut self) -> Option<(&mut Node, usize)> {
        let leader = self.leader?;
        Some((self.node_mut(leader)?, leader))
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.leader
    }

    /// Replicas whose process is running.
    pub(super) fn running(&self) -> Vec<usize> {
        self.replicas.iter().filter(|(_, machine)| machine.node.is_some()).map(|(replica, _)| *replica).collect()
    }

    /// Running replicas that are not partitioned.
    fn connected(&self) -> Vec<usize> {
        self.running().into_iter().filter(|replica| !self.is_cut(*replica)).collect()
    }

    pub(super) fn is_cut(&self, replica: usize) -> bool {
        self.replicas.get(&replica).is_some_and(|machine| machine.is_cut)
    }

    /// How many times a replica's process has been started.
    pub(super) fn boot(&self, replica: usize) -> u64 {
        self.replicas.get(&replica).map_or(0, |machine| machine.boot)
    }

    /// The leader, if `replica` can reach it.
    pub(super) fn leader_of(&self, replica: usize) -> Option<usize> {
        self.leader.filter(|leader| *leader == replica || !self.is_cut(replica) && !self.is_cut(*leader))
    }

    /// Rebuilds Fleet from the log.
    fn replay(&self, from_snapshot: bool, entries: usize) -> Result<Fleet, String> {
        let decode = |bytes: &[u8]| Fleet::decode(bytes).map_err(|error| error.to_string());
        let (held, mut fleet) = match (self.snapshot.as_ref().filter(|_| from_snapshot), &self.beginning) {
            (Some((held, bytes)), _) => (*held, decode(bytes)?),
            (None, Some(bytes)) => (0, decode(bytes)?),
            (None, None) => (0, Fleet::new(&self.agreed.hub_id)),
        };
        for bytes in self.log.iter().take(entries).skip(held) {
            let entry = Entry::decode(bytes).map_err(|error| error.to_string())?;
            // A rejected entry changes nothing, as when it was first applied.
            let _ = fleet.apply(&entry);
        }
        Ok(fleet)
    }

    /// Replaces all state with a restored Fleet.
    pub(super) fn come_back(&mut self, fleet: Fleet) {
        self.beginning = Some(fleet.encode());
        self.log.clear();
        self.snapshot = None;
        self.agreed = fleet;
    }
}

impl World {
    /// The wall clock of a replica.
    pub(super) fn hub_unix_millis(&self, replica: usize) -> u64 {
        let offset = self.hub.replicas.get(&replica).map_or(0, |machine| machine.clock_off);
        (BEGINNING_UNIX_MILLIS + self.now).saturating_add_signed(offset)
    }

    pub(super) fn start_hub(&mut self) {
        for replica in 0..REPLICAS {
            self.soon(0, 50, Happening::HubBegins { replica });
        }
    }

    pub(super) fn hub_begins(&mut self, replica: usize) {
        if self.hub.node(replica).is_some() || self.hub.is_gone {
            return;
        }
        let from_snapshot = self.hub.snapshot.is_some() && self.rng.chance(500);
        if from_snapshot {
            self.counts.fault(Fault::HubFromSnapshot);
        }
        let entries = self.hub.log.len();
        let read = if self.bug == Some(Bug::LogTailLost) { entries.saturating_sub(1) } else { entries };
        let fleet = match self.hub.replay(from_snapshot, read) {
            Ok(fleet) => fleet,
            Err(error) => return self.broken("replay", error),
        };
        let agreed = self.hub.agreed.clone();
        self.see(&Seen::Replayed { before: &agreed, after: &fleet });
        self.tell(|| format!("hub {replica}: starts at revision {} after {entries} entries", fleet.revision));
        if let Some(machine) = self.hub.replicas.get_mut(&replica) {
            machine.boot += 1;
            machine.node = Some(Node::new(fleet, entries));
        }
        self.elect();
    }

    /// Kills a replica's process. If it was the leader, its in-flight entry may or may not be committed.
    pub(super) fn kill_replica(&mut self, replica: usize) {
        if self.hub.node(replica).is_none() {
            return;
        }
        self.counts.fault(Fault::HubKilled);
        self.tell(|| format!("hub {replica}: killed"));
        self.depose(replica);
        // Fail the commands that other replicas forwarded to it.
        self.leads_no_more(replica);
        if let Some(machine) = self.hub.replicas.get_mut(&replica) {
            machine.node = None;
        }
        self.cut_streams_of(replica);
        // The remaining replicas may no longer form a quorum.
        self.resign_without_quorum();
        if !self.hub.is_gone {
            self.soon(200, 5_000, Happening::HubBegins { replica });
        }
    }

    pub(super) fn kill_hub(&mut self) {
        (0..REPLICAS).for_each(|replica| self.kill_replica(replica));
    }

    /// Temporarily partitions a replica from the others.
    pub(super) fn cut_off(&mut self, replica: usize) {
        let Some(machine) =
            self.hub.replicas.get_mut(&replica).filter(|machine| machine.node.is_some() && !machine.is_cut)
        else {
            return;
        };
        machine.is_cut = true;
        let boot = machine.boot;
        self.counts.fault(Fault::ReplicaPartitioned);
        self.tell(|| format!("hub {replica}: partitioned from the other replicas"));
        self.depose(replica);
        self.resign_without_quorum();
        self.soon(500, 15_000, Happening::Heals { replica });
        self.queue.put(self.now + 5_000, Happening::Forsakes { replica, boot });
    }

    pub(super) fn heals(&mut self, replica: usize) {
        let Some(machine) = self.hub.replicas.get_mut(&replica) else { return };
        if !std::mem::take(&mut machine.is_cut) {
            return;
        }
        self.tell(|| format!("hub {replica}: partition healed"));
        // It stood for election while partitioned and returns with a higher term, because there is no pre-vote.
        if let Some(leader) = self.hub.leader.filter(|_| self.rng.chance(500)) {
            self.depose(leader);
        }
        self.elect();
        self.follow_soon(replica);
    }

    /// Redirects the spokes of a replica that has been without a leader for a while.
    pub(super) fn forsakes(&mut self, replica: usize, boot: u64) {
        if self.hub.is_cut(replica) && self.hub.boot(replica) == boot {
            self.send_elsewhere(replica);
        }
    }

    /// Deposes a leader that cannot reach a majority.
    fn resign_without_quorum(&mut self) {
        if let Some(leader) = self.hub.leader.filter(|_| self.hub.connected().len() * 2 <= REPLICAS) {
            self.depose(leader);
        }
    }

    /// Ends a replica's leadership, if it is the leader. The replica notices later.
    pub(super) fn depose(&mut self, replica: usize) {
        if self.hub.leader != Some(replica) {
            return;
        }
        self.hub.leader = None;
        self.counts.fault(Fault::LeaderLost);
        let lead = self.hub.node(replica).and_then(|node| node.lead.as_ref());
        let in_flight = lead.and_then(|lead| lead.under_way.clone());
        match in_flight {
            Some(bytes) if self.rng.chance(500) => {
                self.counts.fault(Fault::EntryKept);
                self.agree(bytes);
            }
            Some(bytes) => {
                self.counts.fault(Fault::EntryLost);
                if self.bug == Some(Bug::LateEntry) {
                    self.soon(500, 4_000, Happening::AgreesLate { bytes });
                }
            }
            None => {}
        }
        let term = self.hub.term;
        self.soon(50, 1_500, Happening::Deposed { replica, term });
        self.elect();
    }

    /// Schedules an election if there is a quorum but no leader.
    fn elect(&mut self) {
        let is_possible = self.hub.leader.is_none() && self.hub.connected().len() * 2 > REPLICAS;
        if is_possible && !self.hub.is_gone && !std::mem::replace(&mut self.hub.elects, true) {
            self.soon(100, 1_500, Happening::Elects);
        }
    }

    pub(super) fn elects(&mut self) {
        self.hub.elects = false;
        let candidates = self.hub.connected();
        if self.hub.leader.is_some() || candidates.len() * 2 <= REPLICAS {
            return;
        }
        let Some(leader) = self.rng.pick(&candidates).copied() else { return };
        self.hub.leader = Some(leader);
        self.hub.term += 1;
        self.tell(|| format!("hub {leader}: elected leader"));
        self.catch_up(leader);
        self.begin_to_lead(leader);
        candidates.into_iter().filter(|other| *other != leader).for_each(|other| self.relay_soon(other));
    }

    /// Commits an entry, as if a majority of replicas had stored it.
    pub(super) fn agree(&mut self, bytes: Vec<u8>) -> Option<(Entry, Result<Vec<Answer>, Refused>)> {
        let entry = match Entry::decode(&bytes) {
            Ok(entry) => entry,
            Err(error) => {
                self.broken("replay", error.to_string());
                return None;
            }
        };
        self.hub.log.push(bytes);
        let before = self.hub.agreed.clone();
        let applied = self.hub.agreed.apply(&entry);
        if applied.is_ok() {
            let after = self.hub.agreed.clone();
            self.tell(|| format!("hub: revision {}: {}", after.revision, super::leader::words(&entry)));
            self.see(&Seen::Applied { entry: &entry, before: &before, after: &after });
            if after.bundles.values().any(|bundle| !bundle.held.is_empty()) {
                self.counts.event(Event::Held);
            }
            for command in &entry.commands {
                self.parted(command);
                self.quarantined(command);
                self.rolled(command);
            }
        }
        (0..REPLICAS).for_each(|replica| self.follow_soon(replica));
        Some((entry, applied))
    }

    /// Schedules the delivery of committed entries to a follower.
    fn follow_soon(&mut self, replica: usize) {
        let (entries, boot) = (self.hub.log.len(), self.hub.boot(replica));
        if self.hub.is_cut(replica) || self.hub.leader == Some(replica) {
            return;
        }
        let Some(node) = self.hub.node_mut(replica).filter(|node| node.applied < entries && !node.follows) else {
            return;
        };
        node.follows = true;
        let mut last = 25;
        if self.is_rough && self.rng.chance(20) {
            self.counts.fault(Fault::ReplicaBehind);
            last = 6_000;
        }
        self.soon(1, last, Happening::Follows { replica, boot });
    }

    pub(super) fn follows(&mut self, replica: usize, boot: u64) {
        if self.hub.boot(replica) != boot {
            return;
        }
        if let Some(node) = self.hub.node_mut(replica) {
            node.follows = false;
        }
        if !self.hub.is_cut(replica) {
            self.catch_up(replica);
            self.serve_all(replica);
            self.look_again(replica);
            self.relay_soon(replica);
        }
    }

    /// Copies the committed state instead of applying entries. The `replay` invariant checks at each restart that both
    /// give the same result.
    pub(super) fn catch_up(&mut self, replica: usize) {
        let (fleet, entries) = (self.hub.agreed.clone(), self.hub.log.len());
        if let Some(node) = self.hub.node_mut(replica) {
            (node.fleet, node.applied) = (fleet, entries);
        }
    }

    /// Takes a snapshot on a random replica.
    pub(super) fn take_snapshot(&mut self) {
        if let Some(node) = self.rng.pick(&self.hub.running()).and_then(|replica| self.hub.node(*replica)) {
            self.hub.snapshot = Some((node.applied, node.fleet.encode()));
        }
    }

    /// Moves the wall clock of a random replica.
    pub(super) fn jump_clock(&mut self) {
        self.counts.fault(Fault::ClockJump);
        let hours = i64::try_from(self.rng.below(30)).unwrap_or_default() - 4;
        let replica = self.rng.place(REPLICAS);
        if let Some(machine) = self.hub.replicas.get_mut(&replica) {
            machine.clock_off += hours * 3_600_000;
        }
        self.tell(|| format!("hub {replica}: its clock jumps by {hours} h"));
    }

    /// Heals all partitions and restarts all dead replicas.
    pub(super) fn calm_hub(&mut self) {
        for replica in 0..REPLICAS {
            self.heals(replica);
            if self.hub.node(replica).is_none() {
                self.soon(1, 100, Happening::HubBegins { replica });
            }
        }
    }

    /// Replicas that have not applied all committed entries.
    #[must_use]
    pub fn behind(&self) -> Vec<usize> {
        let is_behind = |replica: &usize| self.hub.node(*replica).is_none_or(|node| node.applied < self.hub.log.len());
        (0..REPLICAS).filter(is_behind).collect()
    }
}
