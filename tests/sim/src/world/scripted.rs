//! A world without random faults, commits or operators, which a [team](crate::team) drives step by step. It records
//! the events that the [checker](crate::guarantees) may see.

mod backfill;
mod commands;
mod metrics;
mod notifications;
mod prepulls;
mod publisher;
mod sites;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::prepull::PrepullScheduler;
use hub_core::state::command::Command;

use super::World;
use crate::guarantees::event::{Event, Record, Workload};
use crate::guarantees::git::{App, Cluster};
use crate::guarantees::setup::Setup;
use crate::invariants::Occurrence;

/// The interval at which the leader looks at its timers and connections.
pub(super) const TICK_MILLIS: u64 = 2_000;
const IDLE_TICK_MILLIS: u64 = 60_000;
/// Enough for an election, or for all spokes to connect.
const START_MILLIS: u64 = 4_000;
/// Clusters that keep changing for this long will never stop.
const BUSY_MILLIS_MAX: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Script {
    pub(super) is_active: bool,
    setup: Setup,
    records: Vec<Record>,
    pub(super) source: publisher::Source,
    pub(super) offline: BTreeSet<Cluster>,
    suspended_on_site: BTreeSet<Cluster>,
    pub(super) observing: BTreeSet<Cluster>,
    /// Whether a site was cut off by a change that it cannot undo: in a stage without `revertIfCutOff`, or by a bundle that
    /// adopted its workload.
    needs_visit: bool,
    /// Whether someone has opened a way to the hub at that site.
    is_visited: bool,
    metrics: metrics::Prometheus,
    prepulls: prepulls::Prepulls,
    workloads: BTreeMap<Cluster, BTreeMap<App, Workload>>,
    /// The hub's answer to the last operator request.
    pub(super) answer: Option<Result<String, String>>,
    /// The person who gives the commands.
    pub(super) operator: u64,
    /// The revision of the fleet at the last tick.
    ticked_revision: u64,
    /// When a workload last changed in any cluster.
    changed_at: u64,
}

impl Script {
    /// Whether a workload keeps the cluster from opening connections.
    pub(super) fn is_cut_off(&self, cluster: &str) -> bool {
        let workloads = self.workloads.get_key_value(cluster).filter(|_| !self.is_visited);
        workloads
            .is_some_and(|(cluster, workloads)| workloads.values().any(|workload| workload.revision.cuts_off(cluster)))
    }
}

impl World {
    /// A running hub without clusters.
    pub(crate) fn scripted(setup: Setup) -> Self {
        let mut world = Self::empty(0, None, std::env::var_os("DROVER_SIM_LINES").is_some());
        world.script = Script { is_active: true, setup, ..Script::default() };
        world.is_injecting_faults = false;
        world.start_hub();
        world.run_for(START_MILLIS);
        world
    }

    pub(crate) fn record(&mut self, event: Event) {
        if !matches!(event, Event::Viewed(_)) {
            self.log(|| format!("team: {event:?}"));
        }
        self.script.records.push(Record { at_millis: self.now, event });
    }

    pub(crate) fn take_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.script.records)
    }

    pub(crate) fn run_for(&mut self, millis: u64) {
        self.run_until(self.now + millis);
    }

    /// Runs until no object has been written for this long, and nothing is in flight.
    pub(crate) fn run_until_quiet(&mut self, millis: u64) {
        let start = self.now;
        while self.violation.is_none() {
            // Half a tick after the leader's last look, the updates that it started have arrived.
            let end = (self.script.changed_at.max(start) + millis).next_multiple_of(TICK_MILLIS) + TICK_MILLIS / 2;
            if self.now >= end {
                return;
            }
            if end > start + BUSY_MILLIS_MAX {
                self.record_violation("liveness", "the clusters never stop changing".into());
            }
            self.run_until(end.min(self.now + TICK_MILLIS));
            self.publish_if_due();
        }
    }

    /// Most of a history is idle, so the leader is woken only if time or a new state can make a difference.
    pub(super) fn tick(&mut self) {
        let fleet = &self.hub.committed;
        let is_changed = std::mem::replace(&mut self.script.ticked_revision, fleet.revision()) != fleet.revision();
        let has_timer = self.leader_state().is_some_and(|lead| lead.queue.is_timing());
        let is_due = has_timer
            || self.script.setup.has_windows && self.now % 60_000 == 40_000
            || !self.script.offline.is_empty()
            || fleet.freezes().values().any(|freeze| freeze.is_active());
        self.serve_backfills();
        self.measure_gates();
        self.poll_prepulls();
        let has_commands = self.leader_state().is_some_and(|lead| lead.has_commands());
        if is_changed || is_due || has_commands || self.now.is_multiple_of(IDLE_TICK_MILLIS) {
            self.wake_hub();
        }
    }

    /// Queues a command that the leader itself has made.
    fn push_command(&mut self, command: Command) {
        if let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) {
            lead.push(command);
        }
    }

    /// Proposes commands, and waits until they are applied or refused.
    fn commit_commands(&mut self, commands: impl IntoIterator<Item = Command>) {
        let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) else {
            return self.record_violation("liveness", "the hub has no leader".into());
        };
        commands.into_iter().for_each(|command| lead.push(command));
        self.await_commands();
    }

    fn await_commands(&mut self) {
        self.wake_hub();
        while self.violation.is_none() && self.leader_state().is_some_and(|lead| lead.has_commands()) {
            self.run_for(1);
        }
    }

    pub(crate) fn back_up(&mut self) -> Option<()> {
        self.hub.committed.recovery().is_none().then(|| {
            self.take_backup();
            self.record(Event::BackedUp);
        })
    }

    /// Restores the last backup, and enrolls the clusters that joined since.
    pub(crate) fn restore(&mut self) -> Option<()> {
        let backup = self.hub.backup.take()?;
        self.check_replay();
        self.record(Event::Restored);
        self.kill_hub();
        self.hub.restore(backup.recovered(self.unix_millis()));
        self.check_invariants(&Occurrence::Recovered);
        self.script.prepulls.scheduler = PrepullScheduler::default();
        self.repair_hub();
        self.run_for(START_MILLIS);
        self.publish_after_restore();
        for cluster in self.script.workloads.keys().copied().collect::<Vec<_>>() {
            if self.hub.committed.clusters().get(cluster).is_none_or(|known| known.key.is_none()) {
                self.enroll(cluster);
                self.kill_spoke(cluster);
            }
        }
        self.run_for(START_MILLIS);

        Some(())
    }
}
