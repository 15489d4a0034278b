//! Simulates the hub's replicas and their shared log. Any replica may die, lag or be partitioned at any time.
//!
//! Consensus itself is openraft's job and is tested with real processes. Here, an entry is committed once the leader
//! has proposed it without being partitioned first. An entry that was in flight when its leader was lost may or may not
//! be committed.

use std::collections::BTreeMap;

use hub_core::leader::wall_clock::Trust;
use hub_core::state::command::Entry;
use hub_core::state::{CommandOutput, Fleet, Refused, SessionId};
use proto_model::Report;

use super::leader::LeaderState;
use super::streams::HubStream;
use super::{START_UNIX_MILLIS, SimEvent, World};
use crate::bug::Bug;
use crate::counts::Fault;
use crate::invariants::Occurrence;

pub(super) const REPLICAS: usize = 3;

/// The hub's durable state and its replicas.
#[derive(Debug)]
pub(super) struct Hub {
    log: Vec<Vec<u8>>,
    /// The state after all committed entries.
    pub(super) committed: Fleet,
    /// The number of entries in the snapshot, and its bytes.
    snapshot: Option<(usize, Vec<u8>)>,
    /// The encoded initial state, if the hub was restored from a backup.
    restored_state: Option<Vec<u8>>,
    pub(super) backup: Option<Fleet>,
    replicas: BTreeMap<usize, Replica>,
    leader: Option<usize>,
    /// Increases with each new leader.
    pub(super) term: u64,
    is_election_scheduled: bool,
    /// Whether the hub is stopped permanently.
    pub(super) is_gone: bool,
}

/// The machine of a replica, which outlives its processes.
#[derive(Debug, Default)]
struct Replica {
    boot: u64,
    node: Option<Node>,
    /// Whether it is partitioned from the other replicas.
    is_partitioned: bool,
    /// The offset of its wall clock, in milliseconds.
    clock_offset_millis: i64,
}

/// A running replica process.
#[derive(Debug)]
pub(super) struct Node {
    /// The state after the entries that this replica has applied.
    pub(super) fleet: Fleet,
    /// The number of applied entries.
    pub(super) applied: usize,
    /// Whether delivery of more entries is scheduled.
    is_catch_up_scheduled: bool,
    /// Present on the leader, and on a deposed leader that has not noticed yet.
    pub(super) leader_state: Option<LeaderState>,
    pub(super) streams: BTreeMap<u64, HubStream>,
    /// The latest reports received by this replica, by cluster and bundle.
    pub(super) reports: BTreeMap<String, BTreeMap<String, Report>>,
    /// The last session of each cluster that this replica opened.
    pub(super) sessions: BTreeMap<String, SessionId>,
    /// The last session in which each cluster's spoke sent a message to this replica.
    pub(super) confirmed: BTreeMap<String, SessionId>,
    /// Reports that this replica's Fleet does not reflect yet, by cluster and bundle.
    pub(super) uncommitted_reports: BTreeMap<(String, String), Report>,
    /// Whether relaying them to the leader is scheduled.
    pub(super) is_relay_scheduled: bool,
}

impl Node {
    fn new(fleet: Fleet, applied: usize) -> Self {
        Self {
            fleet,
            applied,
            is_catch_up_scheduled: false,
            leader_state: None,
            streams: BTreeMap::new(),
            reports: BTreeMap::new(),
            sessions: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            uncommitted_reports: BTreeMap::new(),
            is_relay_scheduled: false,
        }
    }
}

impl Hub {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            log: Vec::new(),
            committed: Fleet::new(format!("{seed:032x}")),
            snapshot: None,
            restored_state: None,
            backup: None,
            replicas: (0..REPLICAS).map(|replica| (replica, Replica::default())).collect(),
            leader: None,
            term: 0,
            is_election_scheduled: false,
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
    pub(super) fn leader_node(&mut self) -> Option<(&mut Node, usize)> {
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
        self.running().into_iter().filter(|replica| !self.is_partitioned(*replica)).collect()
    }

    pub(super) fn is_partitioned(&self, replica: usize) -> bool {
        self.replicas.get(&replica).is_some_and(|machine| machine.is_partitioned)
    }

    /// How many times a replica's process has been started.
    pub(super) fn boot(&self, replica: usize) -> u64 {
        self.replicas.get(&replica).map_or(0, |machine| machine.boot)
    }

    /// The leader, if `replica` can reach it.
    pub(super) fn leader_of(&self, replica: usize) -> Option<usize> {
        self.leader
            .filter(|leader| *leader == replica || !self.is_partitioned(replica) && !self.is_partitioned(*leader))
    }

    /// Rebuilds Fleet from the log.
    fn replay(&self, from_snapshot: bool, entries: usize) -> Result<Fleet, String> {
        let decode = |bytes: &[u8]| Fleet::decode(bytes).map_err(|error| error.to_string());
        let (held, mut fleet) = match (self.snapshot.as_ref().filter(|_| from_snapshot), &self.restored_state) {
            (Some((held, bytes)), _) => (*held, decode(bytes)?),
            (None, Some(bytes)) => (0, decode(bytes)?),
            (None, None) => (0, Fleet::new(self.committed.hub_id())),
        };
        for bytes in self.log.iter().take(entries).skip(held) {
            let entry = Entry::decode(bytes).map_err(|error| error.to_string())?;
            // A rejected entry changes nothing, as when it was first applied.
            let _ = fleet.apply(&entry);
        }
        Ok(fleet)
    }

    /// Replaces all state with a restored Fleet.
    pub(super) fn restore(&mut self, fleet: Fleet) {
        self.restored_state = Some(fleet.encode());
        self.log.clear();
        self.snapshot = None;
        self.committed = fleet;
    }
}

impl World {
    /// The wall clock of a replica.
    pub(super) fn hub_unix_millis(&self, replica: usize) -> u64 {
        let offset = self.hub.replicas.get(&replica).map_or(0, |machine| machine.clock_offset_millis);
        (START_UNIX_MILLIS + self.now).saturating_add_signed(offset)
    }

    /// Whether a majority of the replicas has this replica's time. If not, it still goes by its own clock, as a real replica
    /// does that cannot reach two others that agree.
    pub(super) fn clock_trust(&self, replica: usize) -> Trust {
        let agreeing = (0..REPLICAS).filter(|other| self.hub_unix_millis(*other) == self.hub_unix_millis(replica));
        if agreeing.count() * 2 > REPLICAS { Trust::Confirmed } else { Trust::Skewed }
    }

    pub(super) fn start_hub(&mut self) {
        for replica in 0..REPLICAS {
            self.schedule(0, 50, SimEvent::StartReplica { replica });
        }
    }

    pub(super) fn start_replica(&mut self, replica: usize) {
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
            Err(error) => return self.record_violation("replay", error),
        };
        let agreed = self.hub.committed.clone();
        self.check_invariants(&Occurrence::Replayed { before: &agreed, after: &fleet });
        self.log(|| format!("hub {replica}: starts at revision {} after {entries} entries", fleet.revision()));
        if let Some(machine) = self.hub.replicas.get_mut(&replica) {
            machine.boot += 1;
            machine.node = Some(Node::new(fleet, entries));
        }
        self.schedule_election();
    }

    /// Replays the whole log, as a replica does when it starts.
    pub(crate) fn check_replay(&mut self) {
        match self.hub.replay(false, self.hub.log.len()) {
            Ok(fleet) => {
                self.check_invariants(&Occurrence::Replayed { before: &self.hub.committed.clone(), after: &fleet })
            }
            Err(error) => self.record_violation("replay", error),
        }
    }

    /// Kills a replica's process. If it was the leader, its in-flight entry may or may not be committed.
    pub(super) fn kill_replica(&mut self, replica: usize) {
        if self.hub.node(replica).is_none() {
            return;
        }
        self.counts.fault(Fault::HubKilled);
        self.log(|| format!("hub {replica}: killed"));
        self.depose(replica);
        // Fail the commands that other replicas forwarded to it.
        self.step_down(replica);
        if let Some(machine) = self.hub.replicas.get_mut(&replica) {
            machine.node = None;
        }
        self.cut_streams_of(replica);
        // The remaining replicas may no longer form a quorum.
        self.resign_without_quorum();
        if !self.hub.is_gone {
            self.schedule(200, 5_000, SimEvent::StartReplica { replica });
        }
    }

    pub(super) fn kill_hub(&mut self) {
        (0..REPLICAS).for_each(|replica| self.kill_replica(replica));
    }

    /// Temporarily partitions a replica from the others.
    pub(super) fn partition(&mut self, replica: usize) {
        let Some(machine) =
            self.hub.replicas.get_mut(&replica).filter(|machine| machine.node.is_some() && !machine.is_partitioned)
        else {
            return;
        };
        machine.is_partitioned = true;
        let boot = machine.boot;
        self.counts.fault(Fault::ReplicaPartitioned);
        self.log(|| format!("hub {replica}: partitioned from the other replicas"));
        self.depose(replica);
        self.resign_without_quorum();
        self.schedule(500, 15_000, SimEvent::HealPartition { replica });
        self.queue.put(self.now + 5_000, SimEvent::RedirectSpokes { replica, boot });
    }

    pub(super) fn heal_partition(&mut self, replica: usize) {
        let Some(machine) = self.hub.replicas.get_mut(&replica) else { return };
        if !std::mem::take(&mut machine.is_partitioned) {
            return;
        }
        self.log(|| format!("hub {replica}: partition healed"));
        // It stood for election while partitioned and returns with a higher term, because there is no pre-vote.
        if let Some(leader) = self.hub.leader.filter(|_| self.rng.chance(500)) {
            self.depose(leader);
        }
        self.schedule_election();
        self.schedule_catch_up(replica);
    }

    /// Redirects the spokes of a replica that has been without a leader for a while.
    pub(super) fn redirect_if_partitioned(&mut self, replica: usize, boot: u64) {
        if self.hub.is_partitioned(replica) && self.hub.boot(replica) == boot {
            self.redirect_all(replica);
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
        let lead = self.hub.node(replica).and_then(|node| node.leader_state.as_ref());
        let in_flight = lead.and_then(|lead| lead.in_flight.clone());
        match in_flight {
            Some(bytes) if self.rng.chance(500) => {
                self.counts.fault(Fault::EntryKept);
                self.commit_entry(bytes);
            }
            Some(_) => self.counts.fault(Fault::EntryLost),
            None => {}
        }
        let term = self.hub.term;
        self.schedule(50, 1_500, SimEvent::Deposed { replica, term });
        self.schedule_election();
    }

    /// Schedules an election if there is a quorum but no leader.
    fn schedule_election(&mut self) {
        let is_possible = self.hub.leader.is_none() && self.hub.connected().len() * 2 > REPLICAS;
        if is_possible && !self.hub.is_gone && !std::mem::replace(&mut self.hub.is_election_scheduled, true) {
            self.schedule(100, 1_500, SimEvent::Election);
        }
    }

    pub(super) fn hold_election(&mut self) {
        self.hub.is_election_scheduled = false;
        let candidates = self.hub.connected();
        if self.hub.leader.is_some() || candidates.len() * 2 <= REPLICAS {
            return;
        }
        let Some(leader) = self.rng.pick(&candidates).copied() else { return };
        self.hub.leader = Some(leader);
        self.hub.term += 1;
        self.log(|| format!("hub {leader}: elected leader"));
        self.catch_up(leader);
        self.become_leader(leader);
        candidates.into_iter().filter(|other| *other != leader).for_each(|other| self.schedule_relay(other));
    }

    /// Commits an entry, as if a majority of replicas had stored it.
    pub(super) fn commit_entry(&mut self, bytes: Vec<u8>) -> Option<(Entry, Result<Vec<CommandOutput>, Refused>)> {
        let entry = match Entry::decode(&bytes) {
            Ok(entry) => entry,
            Err(error) => {
                self.record_violation("replay", error.to_string());
                return None;
            }
        };
        self.hub.log.push(bytes);
        let before = self.hub.committed.clone();
        let applied = self.hub.committed.apply(&entry);
        if applied.is_ok() {
            let after = self.hub.committed.clone();
            self.log(|| format!("hub: revision {}: {}", after.revision(), super::leader::describe_entry(&entry)));
            if self.is_traced() {
                for row in after.delivery().rows_since(before.delivery()) {
                    self.log(|| format!("hub:   {row:?}"));
                }
            }
            self.check_invariants(&Occurrence::Applied { entry: &entry, before: &before, after: &after });
            self.count_rollout_steps(&before, &after);
            for command in &entry.commands {
                self.check_departed_cluster(command);
                self.check_quarantine(command);
            }
        }
        (0..REPLICAS).for_each(|replica| self.schedule_catch_up(replica));
        Some((entry, applied))
    }

    /// Schedules the delivery of committed entries to a follower.
    fn schedule_catch_up(&mut self, replica: usize) {
        let (entries, boot) = (self.hub.log.len(), self.hub.boot(replica));
        if self.hub.is_partitioned(replica) || self.hub.leader == Some(replica) {
            return;
        }
        let Some(node) =
            self.hub.node_mut(replica).filter(|node| node.applied < entries && !node.is_catch_up_scheduled)
        else {
            return;
        };
        node.is_catch_up_scheduled = true;
        let mut last = 25;
        if self.is_injecting_faults && self.rng.chance(20) {
            self.counts.fault(Fault::ReplicaBehind);
            last = 6_000;
        }
        self.schedule(1, last, SimEvent::DeliverEntries { replica, boot });
    }

    pub(super) fn deliver_entries(&mut self, replica: usize, boot: u64) {
        if self.hub.boot(replica) != boot {
            return;
        }
        if let Some(node) = self.hub.node_mut(replica) {
            node.is_catch_up_scheduled = false;
        }
        if !self.hub.is_partitioned(replica) {
            self.catch_up(replica);
            self.serve_all(replica);
            self.find_uncommitted_reports(replica);
            self.schedule_relay(replica);
        }
    }

    /// Copies the committed state instead of applying entries. The `replay` invariant checks at each restart that both
    /// give the same result.
    pub(super) fn catch_up(&mut self, replica: usize) {
        let (fleet, entries) = (self.hub.committed.clone(), self.hub.log.len());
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

    /// Moves the wall clock of a random replica, or of all.
    pub(super) fn jump_clock(&mut self) {
        self.counts.fault(Fault::ClockJump);
        let hours = i64::try_from(self.rng.below(30)).unwrap_or_default() - 4;
        let replica = self.rng.index(REPLICAS);
        let jumping = if hours % 4 == 0 { 0..REPLICAS } else { replica..replica + 1 };
        for (_, machine) in self.hub.replicas.range_mut(jumping.clone()) {
            machine.clock_offset_millis += hours * 3_600_000;
        }
        self.log(|| format!("hub {jumping:?}: the clock jumps by {hours} h"));
    }

    /// Heals all partitions, corrects all clocks and restarts all dead replicas.
    pub(super) fn repair_hub(&mut self) {
        self.hub.replicas.values_mut().for_each(|machine| machine.clock_offset_millis = 0);
        for replica in 0..REPLICAS {
            self.heal_partition(replica);
            if self.hub.node(replica).is_none() {
                self.schedule(1, 100, SimEvent::StartReplica { replica });
            }
        }
    }

    /// Replicas that have not applied all committed entries.
    #[must_use]
    pub fn lagging_replicas(&self) -> Vec<usize> {
        let is_behind = |replica: &usize| self.hub.node(*replica).is_none_or(|node| node.applied < self.hub.log.len());
        (0..REPLICAS).filter(is_behind).collect()
    }
}
