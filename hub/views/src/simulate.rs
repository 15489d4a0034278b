//! Dry-runs a rollout in virtual time, with the hub's own leader and release rules.
//!
//! Every cluster starts Applied and Healthy on placeholder content. An updated cluster reports Healthy after a short
//! delay, unless it is configured to fail or to be offline. Approvals are granted immediately, metric gates pass, and
//! pulls take no time.

mod events;
mod goals;
mod hub;
mod scenario;
mod status_source;
#[cfg(test)]
pub(crate) mod test_hub;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub::VirtualHub;
use hub_core::leader::freezes;
use hub_core::state::Refused;
use hub_core::state::command::RolloutAction;
use hub_delivery::Delivery;
use hub_delivery::facts::Status;
use hub_desired::source::catalog::spec::Window;
use hub_releases::facts::{Cluster, Clusters};
use proto_model::revert::settle_millis;
use proto_model::{Digest, Health, Sync};
pub use scenario::{Change, Event, Outcome, Scenario, SimulatedCluster};

use crate::status::context::Context;

/// The minimum and maximum time that a cluster takes to become healthy.
const HEALTHY_AFTER_SECS: (u64, u64) = (10, 90);
/// The time step while only maintenance windows are awaited.
const STEP_MILLIS: u64 = 600_000;
/// A rollout that takes longer is reported as stuck.
const LONGEST_MILLIS: u64 = 30 * 86_400_000;

/// Runs a scenario. Fails if the hub would refuse one of its commands.
pub fn simulate(scenario: Scenario) -> Result<Outcome, Refused> {
    let mut simulation = Simulation::new(scenario)?;
    loop {
        match simulation.review() {
            Next::Approved => {}
            Next::Finished => return Ok(simulation.end(None)),
            Next::Wait { for_calendar } if simulation.advance_time(for_calendar) => {}
            Next::Wait { .. } => {
                let context = Context::new(&simulation.hub.fleet, &simulation.hub.status);
                let reason = events::describe_stop(&context, &events::stages(&context));
                drop(context);
                return Ok(simulation.end(Some(reason)));
            }
        }
        simulation.hub.settle()?;
        simulation.schedule_reports();
    }
}

enum Next {
    Approved,
    Finished,
    Wait { for_calendar: bool },
}

struct Simulation {
    hub: VirtualHub,
    scenario: Scenario,
    /// The state up to which reports are scheduled.
    seen: Delivery,
    /// Pending reports, as (time, cluster, bundle).
    due: BTreeSet<(u64, Cluster, String)>,
    recorded: BTreeSet<(String, String)>,
    events: Vec<Event>,
}

impl Simulation {
    fn new(scenario: Scenario) -> Result<Self, Refused> {
        let source = scenario.bundles.keys().next().and_then(|name| name.split('/').next()).unwrap_or("main");
        let labels = scenario.clusters.iter().map(|(name, site)| (name.clone(), site.labels.clone())).collect();
        let mut hub = VirtualHub::new(source, &labels, scenario.start_unix_millis)?;
        install(&scenario, &mut hub)?;
        let mut windows = BTreeMap::<&[Window], Clusters>::new();
        for (name, site) in scenario.clusters.iter().filter(|(_, site)| !site.maintenance.is_empty()) {
            *windows.entry(&site.maintenance).or_default() |= hub.numbers([name]);
        }
        hub.maintenance = Arc::new(windows.into_iter().map(|(windows, all)| (windows.to_vec(), all)).collect());
        let offline = scenario.clusters.iter().filter(|(_, site)| site.is_offline);
        hub.status.offline = offline.map(|(name, _)| name.clone()).collect();
        freezes::additions(&hub.fleet, &scenario.freezes).into_iter().for_each(|command| hub.queue.push(command));
        hub.settle()?;
        let (seen, goals) = (hub.fleet.delivery().clone(), goals::at(goals::AFTER, &scenario, &mut hub));
        hub.publish(goals::AFTER, goals)?;
        let mut simulation =
            Self { hub, scenario, seen, due: BTreeSet::new(), recorded: BTreeSet::new(), events: Vec::new() };
        simulation.schedule_reports();
        Ok(simulation)
    }

    /// Schedules a report for each new entry.
    fn schedule_reports(&mut self) {
        let seen = std::mem::replace(&mut self.seen, self.hub.fleet.delivery().clone());
        let changed = self.seen.changed_clusters(&seen);
        for (name, entries) in self.seen.bundles.values().flat_map(|bundle| &bundle.entries) {
            let before = seen.named(name).and_then(|bundle| bundle.entries.get(name));
            for cluster in &changed {
                if entries.generations.get(&cluster) != before.and_then(|before| before.generations.get(&cluster)) {
                    let confirmation =
                        entries.permit(cluster).revert.map_or(0, |terms| settle_millis(terms.after_secs));
                    let after = self.healthy_after_secs(cluster, name) * 1_000 + confirmation;
                    self.due.insert((self.hub.now_millis + after, cluster, name.clone()));
                }
            }
        }
    }

    /// The delay in seconds, deterministic for a seed.
    fn healthy_after_secs(&self, cluster: Cluster, bundle: &str) -> u64 {
        let cluster = self.hub.fleet.names().get(&cluster).map_or("", String::as_str);
        let digest = Digest::of_parts([&self.scenario.seed.to_be_bytes()[..], cluster.as_bytes(), bundle.as_bytes()]);
        let [first, second, ..] = digest.0;
        let policy = self.scenario.bundles.get(bundle).map(|change| &change.policy);
        // A good release becomes healthy within the deadline.
        let most =
            policy.map_or(HEALTHY_AFTER_SECS.1, |policy| (policy.deadline.secs / 2).clamp(1, HEALTHY_AFTER_SECS.1));
        let least = HEALTHY_AFTER_SECS.0.min(most - 1);
        least + u64::from(u16::from_be_bytes([first, second])) % (most - least)
    }

    /// Records what has happened since the last call, and grants the pending approvals.
    fn review(&mut self) -> Next {
        let context = Context::new(&self.hub.fleet, &self.hub.status);
        let stages = events::stages(&context);
        let mut approvals = Vec::new();
        for stage in &stages {
            let (bundle, approval) = (stage.own.name, stage.approval(&context));
            let asked = approval.iter().flat_map(|approval| approval.events.clone());
            let mut is_new = false;
            for message in stage.events(&context).into_iter().chain(asked) {
                is_new = self.recorded.insert((bundle.to_owned(), message.clone()));
                self.events.extend(is_new.then(|| Event {
                    at_millis: self.hub.now_millis,
                    bundle: bundle.into(),
                    message,
                }));
            }
            // An approval that the hub has not accepted is not asked for again.
            approvals.extend(approval.filter(|_| is_new).map(|approval| (bundle.to_owned(), approval)));
        }
        let for_calendar = stages.iter().any(|stage| stage.waits_for_calendar(&context));
        let has_finished = self.due.is_empty() && !for_calendar && stages.iter().all(events::Stage::has_finished);
        drop(context);
        for (bundle, approval) in &approvals {
            for _ in 0..approval.people {
                let action = RolloutAction::Approve { commit: None, wave: Some(approval.wave) };
                self.hub.request(bundle, action, approval.groups.clone());
            }
        }
        match has_finished {
            _ if !approvals.is_empty() => Next::Approved,
            true => Next::Finished,
            false => Next::Wait { for_calendar },
        }
    }

    /// Advances time to the next event, and returns false if there is none.
    fn advance_time(&mut self, for_calendar: bool) -> bool {
        let now = self.hub.now_millis;
        let is_waiting = for_calendar || self.hub.queue.is_timing();
        let timer = self.hub.poll_timers().filter(|_| is_waiting).map(|left| now + left.max(1));
        let times = [self.due.first().map(|(at, ..)| *at), timer, for_calendar.then_some(now + STEP_MILLIS)];
        let Some(at) = times.into_iter().flatten().min().filter(|at| *at <= LONGEST_MILLIS) else { return false };
        self.hub.now_millis = at;
        let later = self.due.split_off(&(at + 1, 0, String::new()));
        for (_, cluster, bundle) in std::mem::replace(&mut self.due, later) {
            let site = self.hub.fleet.names().get(&cluster).and_then(|name| self.scenario.clusters.get(name));
            let has_new =
                self.hub.fleet.bundle(&bundle).is_some_and(|own| own.released(cluster) == own.wanted.get(cluster));
            let health =
                if has_new && site.is_some_and(|site| site.fails) { Health::Degraded } else { Health::Healthy };
            self.hub.report(cluster, &bundle, (Sync::Applied, health));
        }
        true
    }

    fn end(self, stopped: Option<String>) -> Outcome {
        let (mut wanted, mut reached) = (0, 0);
        for (_, bundle) in self.hub.fleet.bundles() {
            let all = bundle.wanted.clusters();
            wanted += all.len();
            reached +=
                all.iter().filter(|cluster| bundle.released(*cluster) == bundle.wanted.get(*cluster)).count() as u64;
        }
        // A stuck rollout ended at its last event.
        let last = self.events.last().map_or(self.hub.now_millis, |event| event.at_millis);
        let ended_millis = if stopped.is_some() { last } else { self.hub.now_millis };
        Outcome { events: self.events, ended_millis, stopped, wanted, reached }
    }
}

/// Gives all clusters the placeholder content. That takes no time.
fn install(scenario: &Scenario, hub: &mut VirtualHub) -> Result<(), Refused> {
    let goals = goals::at(goals::BEFORE, scenario, hub);
    hub.publish(goals::BEFORE, goals)?;
    // Each round lets at least one more stage or dependent start.
    for _ in 0..scenario.bundles.len() {
        let fresh =
            Vec::from_iter(hub.fleet.bundles().map(|(name, own)| (name.to_owned(), own.with_status(Status::Fresh))));
        if fresh.iter().all(|(_, clusters)| clusters.is_empty()) {
            break;
        }
        for (name, clusters) in fresh {
            clusters.iter().for_each(|cluster| hub.report(cluster, &name, (Sync::Applied, Health::Healthy)));
        }
        hub.settle()?;
    }
    Ok(())
}
