//! Dry-runs a rollout in virtual time, with the hub's own planner.
//!
//! Every cluster starts Applied and Healthy on placeholder content. An updated cluster reports Healthy after a short
//! delay, unless it is configured to fail or to be offline. Approvals are granted immediately, metric gates pass, and
//! pulls take no time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::leader::freezes;
use hub_core::leader::proposals::ProposalQueue;
use hub_core::planner::facts::InMemoryFacts;
use hub_core::planner::rollout::WaveState;
use hub_core::planner::{Connectivity, Maintenance, PlannerInputs};
use hub_core::publish::{self, DesiredBundle, Head};
use hub_core::state::command::{Command, OperatorAction, OperatorRequest, RolloutAction, Token};
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, Refused};
use hub_core::sync::admission;
use hub_desired::desired::VariantMeta;
use hub_desired::goal::{Pair, SiteDependency, StageRole};
use hub_desired::source::catalog::spec::{FreezeSpec, RolloutPolicySpec, Window};
use hub_desired::source::catalog::{Allowance, Declared, Guard};
use hub_desired::waves::title;
use proto_model::revert::settle_millis;
use proto_model::variant::APPLY_RULES;
use proto_model::{Digest, Health, Report, Settings, Sync, Variables};
use roaring::RoaringBitmap;

use crate::status;
use crate::status::coverage::Review;

mod status_source;

use status_source::SimulatedStatus;

const SOURCE: &str = "main";
/// The minimum and maximum time that a cluster takes to become healthy.
const HEALTHY_AFTER_SECS: (u64, u64) = (10, 90);
/// The time step while only maintenance windows are awaited.
const STEP_MILLIS: u64 = 600_000;
/// A rollout that takes longer is reported as stuck.
const LONGEST_MILLIS: u64 = 30 * 86_400_000;

#[derive(Clone, Debug, Default)]
pub struct SimulatedCluster {
    pub labels: BTreeMap<String, String>,
    /// Empty: the cluster may be updated at any time.
    pub maintenance: Vec<Window>,
    pub is_offline: bool,
    /// Whether the cluster becomes Degraded on any new content.
    pub fails: bool,
}

#[derive(Clone, Debug)]
pub struct Change {
    pub policy: Arc<RolloutPolicySpec>,
    /// Each pair with the names of its clusters.
    pub goal: Vec<(Pair, Vec<String>)>,
    pub site_dependencies: Vec<SiteDependency>,
    pub depends_on: Vec<String>,
    /// An upstream that is not in the scenario counts as proven.
    pub stage: Option<StageRole>,
}

#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub clusters: BTreeMap<String, SimulatedCluster>,
    /// By full bundle name.
    pub bundles: BTreeMap<String, Change>,
    /// Metadata of the variants and variables that the goals refer to.
    pub facts: InMemoryFacts,
    pub freezes: Vec<Declared<FreezeSpec>>,
    /// Varies the order in which clusters become healthy.
    pub seed: u64,
    /// Determines when maintenance windows open.
    pub start_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time since the start.
    pub at_millis: u64,
    pub bundle: String,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub events: Vec<Event>,
    /// Time since the start.
    pub ended_millis: u64,
    /// The reason why the rollout did not complete, if it did not.
    pub stopped: Option<String>,
    /// The number of clusters to update, summed over all bundles.
    pub wanted: u64,
    /// The number of those that were updated.
    pub reached: u64,
}

/// Runs a scenario. Fails if the hub would refuse one of its commands.
pub fn simulate(scenario: Scenario) -> Result<Outcome, Refused> {
    let mut simulation = Simulation::new(scenario)?;
    let stopped = loop {
        simulation.settle()?;
        simulation.record_progress();
        for (bundle, message) in simulation.freeze_waits() {
            simulation.record_event(&bundle, message);
        }
        if simulation.grant_approvals() {
            continue;
        }
        if !simulation.is_in_progress() && simulation.freeze_waits().is_empty() {
            break simulation.rollback_reason().or_else(|| simulation.unpromoted_reason());
        }
        if !simulation.advance_time() {
            break Some(simulation.stuck_reason());
        }
    };
    Ok(simulation.end(stopped))
}

/// A guard without limits. The placeholder content has no objects, so a rollback to it would look like deleting
/// everything.
fn unlimited_guard() -> Guard {
    let all = Allowance { percent: Some(100), count: None };
    Guard { max_deleted_objects: all, max_emptied_clusters: all, protected_kinds: BTreeSet::new() }
}

/// The placeholder variant that clusters start with.
fn placeholder_variant() -> Digest {
    Digest::of(b"before")
}

struct Simulation {
    fleet: Fleet,
    queue: ProposalQueue,
    status_source: SimulatedStatus,
    scenario: Scenario,
    maintenance: Arc<Maintenance>,
    connectivity: Connectivity,
    now: u64,
    /// Pending reports, as (time, cluster, bundle).
    due: BTreeSet<(u64, String, String)>,
    recorded: BTreeSet<(String, String)>,
    events: Vec<Event>,
    request_count: u64,
}

impl Simulation {
    fn new(mut scenario: Scenario) -> Result<Self, Refused> {
        let before = Pair { variant: placeholder_variant(), variables: Variables::default().digest() };
        scenario.facts.add_variant(before.variant, VariantMeta::new(&Settings::default(), Vec::new()));
        scenario.facts.add_variables(before.variables, Arc::new(Variables::default()));
        for change in scenario.bundles.values_mut() {
            for wave in &mut Arc::make_mut(&mut change.policy).waves {
                (wave.metrics, wave.prepull) = (Vec::new(), false);
            }
        }
        let offline =
            scenario.clusters.iter().filter(|(_, site)| site.is_offline).map(|(name, _)| name.clone()).collect();
        let mut simulation = Self {
            fleet: Fleet::new("simulation"),
            queue: ProposalQueue::new(),
            status_source: SimulatedStatus { facts: scenario.facts.clone(), offline, inputs: PlannerInputs::default() },
            scenario,
            maintenance: Arc::default(),
            connectivity: Connectivity::default(),
            now: 0,
            due: BTreeSet::new(),
            recorded: BTreeSet::new(),
            events: Vec::new(),
            request_count: 0,
        };
        simulation.create_fleet()?;
        let wanted: BTreeMap<String, Change> = simulation.scenario.bundles.clone();
        let first = |change: &Change| {
            let targets = change.goal.iter().flat_map(|(_, clusters)| clusters).cloned().collect();
            Change {
                goal: vec![(before, targets)],
                policy: Arc::clone(&change.policy),
                site_dependencies: Vec::new(),
                depends_on: Vec::new(),
                stage: None,
            }
        };
        simulation.publish("before", wanted.iter().map(|(name, one)| (name.clone(), first(one))), false)?;
        simulation.due.clear();
        simulation.report_all_healthy()?;
        for command in freezes::additions(&simulation.fleet, &simulation.scenario.freezes) {
            simulation.queue.push(command);
        }
        simulation.publish("after", wanted.into_iter(), true)?;
        Ok(simulation)
    }

    fn create_fleet(&mut self) -> Result<(), Refused> {
        self.queue.push(Command::Source {
            source: SOURCE.into(),
            url: String::new(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        self.queue.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: u32::MAX,
            expires_unix_millis: u64::MAX,
        }));
        let labels = self.scenario.clusters.iter().map(|(name, site)| (name.clone(), site.labels.clone())).collect();
        self.settle()?;
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &labels) {
            self.queue.push(declare);
            self.settle()?;
        }
        for cluster in self.scenario.clusters.keys() {
            let key = Digest::of(cluster.as_bytes());
            self.queue.push(Command::Enrol { cluster: cluster.clone(), token: "token".into(), key });
        }
        self.settle()?;
        for (name, known) in self.fleet.clusters() {
            let command = admission::spoke_rules(&self.fleet, name, known.session_id(), APPLY_RULES);
            command.into_iter().for_each(|command| self.queue.push(command));
        }
        self.settle()?;
        let number = |name: &String| self.fleet.clusters().get(name).map(|known| known.number);
        let mut windows: BTreeMap<&[Window], RoaringBitmap> = BTreeMap::new();
        for (name, site) in self.scenario.clusters.iter().filter(|(_, site)| !site.maintenance.is_empty()) {
            windows.entry(&site.maintenance).or_default().extend(number(name));
        }
        self.maintenance = Arc::new(windows.into_iter().map(|(windows, all)| (windows.to_vec(), all)).collect());
        let offline: RoaringBitmap = self.status_source.offline.iter().filter_map(number).collect();
        self.connectivity = Connectivity { disconnected: offline.clone(), offline, ..Connectivity::default() };
        Ok(())
    }

    fn publish(
        &mut self,
        commit: &str,
        bundles: impl Iterator<Item = (String, Change)>,
        with_policy: bool,
    ) -> Result<(), Refused> {
        let number = |name: &String| self.fleet.clusters().get(name).map(|known| known.number);
        let wanted = bundles.map(|(name, change)| {
            let goal = change.goal.iter().map(|(pair, all)| (*pair, all.iter().filter_map(number).collect()));
            let policy = with_policy.then_some(change.policy);
            let (guard, site_dependencies) = (unlimited_guard(), change.site_dependencies);
            let is_absent =
                |role: &StageRole| role.upstream().is_some_and(|from| !self.scenario.bundles.contains_key(from));
            let stage = change.stage.map(|role| if is_absent(&role) { StageRole::First } else { role });
            (
                name,
                DesiredBundle {
                    policy,
                    stage,
                    goal: goal.collect(),
                    guard,
                    site_dependencies,
                    depends_on: change.depends_on,
                    ..Default::default()
                },
            )
        });
        let commit = commit.to_owned();
        let head = Head { source: SOURCE.into(), commit, bundles: wanted.collect(), ..Head::default() };
        publish::publish(&self.fleet, &head).into_iter().for_each(|command| self.queue.push(command));
        self.settle()
    }

    fn unix_millis(&self) -> u64 {
        self.scenario.start_unix_millis + self.now
    }

    /// Applies all queued entries, and schedules a report for each updated cluster.
    fn settle(&mut self) -> Result<(), Refused> {
        let (minute, now) = (Some(self.unix_millis() / 60_000), self.unix_millis());
        self.queue.update_inputs(&self.fleet, self.connectivity.clone(), Arc::clone(&self.maintenance), minute);
        let _ = self.queue.poll_timers(&self.fleet, now, self.now + 1);
        self.status_source.inputs = self.queue.inputs().clone();
        while let Some(next) = self.queue.next(&self.fleet, &self.status_source, &unlimited_guard(), now) {
            self.fleet.apply(&next.entry)?;
            for command in &next.entry.commands {
                let Command::Move(moves) = command else { continue };
                for number in &moves.clusters.0 {
                    if let Some((name, _)) = self.fleet.by_number(number) {
                        let key = (name.to_owned(), moves.bundle.clone());
                        let revert = self
                            .fleet
                            .bundles()
                            .get(&moves.bundle)
                            .and_then(|one| one.assignments.permit(number).revert);
                        let confirmation = revert.map_or(0, |terms| settle_millis(terms.after_secs));
                        let after = self.healthy_after_secs(&key) * 1_000 + confirmation;
                        self.due.insert((self.now + after, key.0, key.1));
                    }
                }
            }
        }
        Ok(())
    }

    /// The delay in seconds, deterministic for a seed.
    fn healthy_after_secs(&self, (cluster, bundle): &(String, String)) -> u64 {
        let digest = Digest::of_parts([&self.scenario.seed.to_be_bytes()[..], cluster.as_bytes(), bundle.as_bytes()]);
        let [first, second, ..] = digest.0;
        let policy = self.scenario.bundles.get(bundle).map(|change| &change.policy);
        // A good release becomes healthy within the deadline.
        let most =
            policy.map_or(HEALTHY_AFTER_SECS.1, |policy| (policy.deadline.secs / 2).clamp(1, HEALTHY_AFTER_SECS.1));
        let least = HEALTHY_AFTER_SECS.0.min(most - 1);
        least + u64::from(u16::from_be_bytes([first, second])) % (most - least)
    }

    fn report_all_healthy(&mut self) -> Result<(), Refused> {
        let bundles: Vec<String> = self.scenario.bundles.keys().cloned().collect();
        let clusters: Vec<String> = self.scenario.clusters.keys().cloned().collect();
        for bundle in &bundles {
            clusters.iter().for_each(|cluster| self.report(cluster, bundle, Health::Healthy));
        }
        self.settle()
    }

    fn report(&mut self, cluster: &str, bundle: &str, health: Health) {
        let (Some(known), Some(one)) = (self.fleet.clusters().get(cluster), self.fleet.bundles().get(bundle)) else {
            return;
        };
        let Some(pair) = self.fleet.assigned(one, known.number) else { return };
        let report = Report {
            bundle: bundle.to_owned(),
            generation: known.generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync: Sync::Applied,
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: self.unix_millis(),
        };
        self.queue.report(cluster.to_owned(), known.session_id(), report);
    }

    fn record_event(&mut self, bundle: &str, message: String) {
        if self.recorded.insert((bundle.to_owned(), message.clone())) {
            self.events.push(Event { at_millis: self.now, bundle: bundle.to_owned(), message });
        }
    }

    /// Records events for the changes since the last call.
    fn record_progress(&mut self) {
        for stage in status::stages(&self.fleet) {
            match (stage.promoted_from, stage.candidates.is_empty()) {
                (Some(from), true) => self.record_event(&stage.bundle, format!("promoted from {from}")),
                (Some(from), false) => self.record_event(&stage.bundle, format!("waits for promotion from {from}")),
                (None, _) => {}
            }
        }
        for view in status::rollouts(&self.fleet, &self.status_source, &[]) {
            if let Some(last) = view.history.last().filter(|_| view.rollout.is_rollback) {
                last.failed.iter().for_each(|one| self.record_event(&view.bundle, format!("{} failed", one.0)));
                self.record_event(&view.bundle, "too many clusters failed; rolling the updated clusters back".into());
                continue;
            }
            if matches!(view.rollout.state, State::Aborted(_)) {
                continue;
            }
            let bundle = self.fleet.bundles().get(&view.bundle).filter(|_| view.rollout.passed.is_empty());
            let review = bundle.map(|bundle| Review { fleet: &self.fleet, name: &view.bundle, bundle, scope: None });
            for choice in review.map(Review::canaries).unwrap_or_default() {
                self.record_event(&view.bundle, choice);
            }
            for wave in &view.waves {
                let (name, size) = (&wave.title, wave.clusters);
                match wave.state {
                    WaveState::InProgress => {
                        self.record_event(
                            &view.bundle,
                            format!("{name} starts: {}", describe_concurrency(size, wave.slots)),
                        );
                    }
                    WaveState::Soaking(_) => self.record_event(&view.bundle, format!("{name} is healthy and soaking")),
                    WaveState::Done if wave.began_unix_millis > 0 => {
                        self.record_event(&view.bundle, format!("{name} is done"))
                    }
                    WaveState::Later | WaveState::Approval | WaveState::Stopped | WaveState::Done => {}
                }
                let failed = wave.problems.iter().filter(|problem| problem.has_failed);
                failed.for_each(|one| self.record_event(&view.bundle, format!("{} failed", one.cluster)));
            }
            if let State::Failed(group) = &view.rollout.state {
                let wave = title(&view.rollout.policy, group);
                self.record_event(&view.bundle, format!("the rollout stops: too many clusters failed in {wave}"));
            }
        }
    }

    /// Grants all pending approvals, and returns whether there were any.
    fn grant_approvals(&mut self) -> bool {
        let views = status::rollouts(&self.fleet, &self.status_source, &[]);
        let pending = views
            .iter()
            .filter_map(|view| Some((view, view.waves.iter().find(|one| one.state == WaveState::Approval)?)));
        let pending: Vec<_> = pending
            .map(|(view, wave)| (view.bundle.clone(), view.rollout.goal, wave.wave, wave.title.clone()))
            .collect();
        for (bundle, goal, wave, title) in &pending {
            let review = self.fleet.bundles().get(bundle).map(|known| Review {
                fleet: &self.fleet,
                name: bundle,
                bundle: known,
                scope: None,
            });
            if let Some(note) = review.and_then(|review| review.untested(&self.connectivity.offline)) {
                self.record_event(bundle, note);
            }
            self.record_event(bundle, format!("{title} needs approval (granted in this simulation)"));
            let rollout = self.fleet.bundles().get(bundle).and_then(|known| known.rollout.as_ref());
            let people = rollout.and_then(|rollout| Some(rollout.approvers_of(*wave)?.0.clone()));
            for _ in 0..people.as_ref().map_or(1, |people| people.count) {
                self.request_count += 1;
                let (request, action) = (self.request_count.to_string(), RolloutAction::Approve { wave: *wave });
                // Each simulated person approves once, and the queue has room for all of them.
                let _ = self.queue.push_request(OperatorRequest {
                    actor: if people.is_some() { format!("user:simulation-{request}") } else { "simulation".into() },
                    groups: people.as_ref().and_then(|people| people.groups.clone()).unwrap_or_default(),
                    request,
                    reason: String::new(),
                    action: OperatorAction::Rollout { bundle: bundle.clone(), goal: *goal, action },
                });
            }
        }
        !pending.is_empty()
    }

    /// Each bundle that waits for a freeze, with the explanation.
    fn freeze_waits(&self) -> Vec<(String, String)> {
        let all = self.fleet.bundles().iter();
        all.filter_map(|(name, bundle)| Some((name.clone(), status::freeze_wait(&self.fleet, name, bundle)?))).collect()
    }

    fn is_in_progress(&self) -> bool {
        self.fleet.bundles().values().any(|one| one.rollout.as_ref().is_some_and(|rollout| rollout.is_in_progress()))
    }

    /// Advances time to the next event, and returns false if there is none.
    fn advance_time(&mut self) -> bool {
        let next_report = self.due.first().map(|(at, ..)| *at);
        let mut rollouts = self.fleet.bundles().values().filter_map(|one| one.rollout.as_ref());
        // No simulated cluster comes back online.
        let is_running = rollouts.any(|rollout| {
            rollout.state == State::Running && rollout.turns.awaited.0.is_disjoint(&self.connectivity.offline)
        }) || !self.freeze_waits().is_empty();
        // Timers have no effect unless a rollout is running.
        let again =
            self.queue.poll_timers(&self.fleet, self.unix_millis(), self.now + 1).map(|left| self.now + left.max(1));
        let step = is_running.then_some(self.now + STEP_MILLIS);
        let Some(at) = next_report
            .into_iter()
            .chain(again.filter(|_| is_running))
            .chain(step)
            .min()
            .filter(|at| *at <= LONGEST_MILLIS)
        else {
            return false;
        };
        self.now = at;
        let later = self.due.split_off(&(at + 1, String::new(), String::new()));
        for (_, cluster, bundle) in std::mem::replace(&mut self.due, later) {
            let Some(site) = self.scenario.clusters.get(&cluster).filter(|site| !site.is_offline) else { continue };
            let health = if site.fails && self.has_new(&cluster, &bundle) { Health::Degraded } else { Health::Healthy };
            self.report(&cluster, &bundle, health);
        }
        true
    }

    fn has_new(&self, cluster: &str, bundle: &str) -> bool {
        let (known, one) = (self.fleet.clusters().get(cluster), self.fleet.bundles().get(bundle));
        let pair = known.zip(one).and_then(|(known, one)| self.fleet.assigned(one, known.number));
        pair.is_some_and(|pair| pair.variant != placeholder_variant())
    }

    /// The reason why a finished simulation did not reach the goal from Git, if it did not.
    fn rollback_reason(&self) -> Option<String> {
        let is_rolled_back = |one: &Bundle| {
            one.rollout.as_ref().is_some_and(|one| one.is_rollback || matches!(one.state, State::Aborted(_)))
        };
        let (name, _) = self.fleet.bundles().iter().find(|(_, one)| is_rolled_back(one))?;
        Some(format!("the failed release of {name} was rolled back and is not retried without `drover rollout retry`"))
    }

    fn unpromoted_reason(&self) -> Option<String> {
        let mut stages = status::stages(&self.fleet).into_iter();
        stages
            .find_map(|stage| Some(format!("not promoted to {}: {}", stage.bundle, stage.candidates.first()?.message)))
    }

    /// The reason why the rollout cannot progress.
    fn stuck_reason(&self) -> String {
        if let Some((_, message)) = self.freeze_waits().pop() {
            return message;
        }
        for wave in status::rollouts(&self.fleet, &self.status_source, &[]).iter().flat_map(|view| &view.waves) {
            let awaited: Vec<&str> =
                wave.problems.iter().filter(|one| one.is_awaited).map(|one| one.cluster.as_str()).collect();
            if !awaited.is_empty() {
                return format!("{} is waiting for offline clusters: {}", wave.title, awaited.join(", "));
            }
        }
        let clusters = status::clusters(&self.fleet, &self.status_source, &[], &[]);
        let bundles = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |bundle| (cluster, bundle)));
        let holds = bundles.filter_map(|(cluster, bundle)| Some((&cluster.cluster, bundle.hold.as_ref()?)));
        let holds = holds.filter(|(_, hold)| hold.kind != status::HoldKind::Promotion);
        let mut message = holds.map(|(cluster, hold)| format!("{cluster}: {}", hold.message));
        message.next().or_else(|| self.unpromoted_reason()).unwrap_or_else(|| "the rollout makes no progress".into())
    }

    fn end(self, stopped: Option<String>) -> Outcome {
        let (mut wanted, mut reached) = (0, 0);
        for bundle in self.fleet.bundles().values() {
            let goal = bundle.goals.latest_goal();
            wanted += goal.len() as u64;
            reached +=
                goal.iter().filter(|(cluster, pair)| bundle.assigned().get(cluster) == Some(*pair)).count() as u64;
        }
        // A stuck rollout ended at its last event.
        let last = self.events.last().map_or(self.now, |event| event.at_millis);
        let ended_millis = if stopped.is_some() { last } else { self.now };
        Outcome { events: self.events, ended_millis, stopped, wanted, reached }
    }
}

fn describe_concurrency(clusters: u64, slots: u64) -> String {
    match clusters {
        1 => "1 cluster".into(),
        _ if slots >= clusters => format!("{clusters} clusters at once"),
        _ => format!("{clusters} clusters, {slots} at a time"),
    }
}

#[cfg(test)]
mod tests;
