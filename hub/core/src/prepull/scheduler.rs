//! Schedules the leader's pre-pull queries, and turns their answers into commands.
//!
//! A cluster is asked until it has the images, and is then told to delete its Pods. When it is due for its update it is
//! asked again, because the kubelet may have collected an image or a node may have joined. Only that answer makes it ready.

use std::collections::BTreeMap;

use hub_desired::goal::Pair;
use hub_desired::waves::GroupMembers;
use proto_model::ansible::Backend;
use proto_model::prepull::{APPLY_RULES, Cause, Problem, Progress};
use roaring::RoaringBitmap;

use crate::limits;
use crate::planner::decision::Route;
use crate::planner::holds::stored_holds;
use crate::planner::{self, PlannerInputs};
use crate::state::command::Command;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Fleet, PrepullRecord, PrepullUpdate};

/// Consecutive failed queries after which the error is shown, and after which a cleanup is left to the spoke.
const ERRORS_TO_REPORT: u32 = 3;
const ERRORS_TO_GIVE_UP: u32 = 20;
/// Grouping reads the labels of every cluster.
const REGROUP_MILLIS: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub bundle: String,
    pub cluster: String,
    pub task: Task,
    number: u32,
    round: Option<Round>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Pull {
        goal: Pair,
        assigned: Option<Pair>,
    },
    /// Nothing is pulled, for the reason in this note.
    Skip(&'static str),
    Clean,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Round {
    rollout: u64,
    goal: Option<Pair>,
    /// Whether only the images and a free slot are missing for the update.
    is_due: bool,
}

/// Times are monotonic.
#[derive(Debug, Default)]
pub struct PrepullScheduler {
    bundles: BTreeMap<String, BundlePolls>,
    in_flight: usize,
}

#[derive(Debug, Default)]
struct BundlePolls {
    polls: BTreeMap<u32, Poll>,
    groups: GroupMembers,
    /// The rollout and the period for which `groups` holds.
    grouped_for: (u64, u64),
    updates: Vec<PrepullUpdate>,
}

#[derive(Debug, Default)]
struct Poll {
    /// `None` while nothing is to be pulled.
    round: Option<Round>,
    started_millis: u64,
    next_millis: u64,
    errors: u32,
    is_in_flight: bool,
    may_have_pods: bool,
}

impl PrepullScheduler {
    /// The checks to start now. Each must be passed to [`Self::finish`]. Apply [`Self::take_commands`] before each call.
    pub fn due(&mut self, fleet: &Fleet, inputs: &PlannerInputs, now_millis: u64) -> Vec<Check> {
        for (name, bundle) in fleet.bundles() {
            if is_active(bundle) && !self.bundles.contains_key(name) {
                self.bundles.insert(name.clone(), BundlePolls::default());
            }
        }
        let mut due = Vec::new();
        self.bundles.retain(|name, own| {
            let bundle = fleet.bundles().get(name).map(|bundle| &**bundle).filter(|bundle| is_active(bundle));
            let rounds = bundle.map(|bundle| own.rounds(fleet, inputs, (name, bundle), now_millis)).unwrap_or_default();
            own.polls.retain(|number, poll| {
                let round = rounds.get(number).copied();
                if poll.round != round {
                    (poll.round, poll.started_millis, poll.next_millis, poll.errors) =
                        (round, now_millis, now_millis, 0);
                }
                let is_needed = round.is_some() || poll.may_have_pods;
                let is_reachable = !inputs.connectivity.disconnected.contains(*number);
                if is_needed && is_reachable && !poll.is_in_flight && poll.next_millis <= now_millis {
                    due.extend(check(fleet, name, *number, round).map(|check| (poll.next_millis, check)));
                }
                poll.is_in_flight || fleet.names().contains_key(number) && (is_needed || bundle.is_some())
            });
            bundle.is_some() || !own.polls.is_empty()
        });
        due.sort_by_key(|(at, _)| *at);
        due.truncate(limits::PREPULL_CHECKS_IN_FLIGHT_MAX - self.in_flight);
        self.in_flight += due.len();
        for (_, check) in &due {
            if let Some(poll) = self.bundles.get_mut(&check.bundle).and_then(|own| own.polls.get_mut(&check.number)) {
                poll.is_in_flight = true;
            }
        }
        due.into_iter().map(|(_, check)| check).collect()
    }

    pub fn finish(&mut self, fleet: &Fleet, check: &Check, result: Result<Progress, String>, now_millis: u64) {
        self.in_flight -= 1;
        let Some(own) = self.bundles.get_mut(&check.bundle) else { return };
        let Some(poll) = own.polls.get_mut(&check.number) else { return };
        poll.is_in_flight = false;
        poll.errors = if result.is_ok() { 0 } else { poll.errors.saturating_add(1) };
        poll.may_have_pods = match check.task {
            Task::Pull { .. } => poll.may_have_pods || result != Ok(Progress::default()),
            Task::Skip(_) => poll.may_have_pods,
            Task::Clean => (1..ERRORS_TO_GIVE_UP).contains(&poll.errors),
        };
        if poll.round != check.round {
            return;
        }
        let age = now_millis.saturating_sub(poll.started_millis);
        poll.next_millis = now_millis + (age / 8).clamp(500, limits::PREPULL_POLL_MILLIS_MAX);
        let rollout = fleet.bundles().get(&check.bundle).and_then(|bundle| bundle.rollout.as_deref());
        let Some((round, rollout)) = check.round.zip(rollout) else { return };
        let known = rollout.prepulls.get(check.number);
        let mut progress = match result {
            Ok(progress) => progress,
            Err(_) if poll.errors < ERRORS_TO_REPORT => return,
            Err(error) => Progress { problem: Some(Problem::new(Cause::Other, "", &error)), ..Progress::default() },
        };
        // A repeated failure has new words each time, and older kubelets do not repeat its cause.
        if let Some((new, old)) = progress.problem.as_mut().zip(rollout.prepulls.problem(check.number))
            && new.image == old.image
            && (new.cause == Cause::BackOff || new.cause == old.cause && new.cause != Cause::Other)
        {
            new.clone_from(old);
        }
        let is_ready = round.is_due && progress.is_complete();
        let is_overdue = round.is_due && age >= rollout.policy.deadline.secs * 1_000;
        let is_late = !progress.is_complete() && (is_overdue || rollout.prepulls.late.contains(check.number));
        let record = Some(PrepullRecord { progress, is_ready, is_late });
        if record != known {
            own.updates.push(PrepullUpdate { cluster: check.number, rollout: round.rollout, goal: round.goal, record });
        }
    }

    pub fn take_commands(&mut self) -> Vec<Command> {
        let mut commands = Vec::new();
        for (name, own) in &mut self.bundles {
            for updates in std::mem::take(&mut own.updates).chunks(limits::PREPULL_UPDATES_PER_COMMAND_MAX) {
                commands.push(Command::Prepull { bundle: name.clone(), updates: updates.to_vec() });
            }
        }
        commands
    }
}

impl BundlePolls {
    /// The clusters to ask about the goal's images. Also corrects the records that no longer hold.
    fn rounds(
        &mut self,
        fleet: &Fleet,
        inputs: &PlannerInputs,
        (name, bundle): (&str, &Bundle),
        now_millis: u64,
    ) -> BTreeMap<u32, Round> {
        let mut rounds = BTreeMap::new();
        let Some(rollout) = bundle.rollout.as_deref() else { return rounds };
        let period = (rollout.number, now_millis / REGROUP_MILLIS);
        if std::mem::replace(&mut self.grouped_for, period) != period {
            self.groups = planner::wave_groups(fleet, bundle, &rollout.policy);
        }
        let (wanted, due) = pulling_clusters(rollout, &self.groups, inputs);
        let wanted = may_pull(fleet, name, bundle, &wanted);
        let prepulls = &rollout.prepulls;
        for cluster in &wanted | prepulls.progress.keys().copied().collect::<RoaringBitmap>() {
            let (goal, is_due, progress) =
                (fleet.goal(bundle, cluster), due.contains(cluster), prepulls.progress.get(&cluster));
            // An earlier leader may have started them.
            let may_have_pods = progress.is_some_and(|progress| progress.total > 0 || progress.problem.is_some());
            self.polls.entry(cluster).or_insert_with(|| Poll { may_have_pods, ..Poll::default() });
            let is_ready = prepulls.ready.contains(cluster);
            if !wanted.contains(cluster) || is_ready && !is_due {
                let kept = prepulls.get(cluster).filter(|_| wanted.contains(cluster));
                let record = kept.map(|record| PrepullRecord { is_ready: false, ..record });
                self.updates.push(PrepullUpdate { cluster, rollout: rollout.number, goal, record });
            } else if !is_ready && (is_due || !progress.is_some_and(Progress::is_complete)) {
                rounds.insert(cluster, Round { rollout: rollout.number, goal, is_due });
            }
        }
        rounds
    }
}

fn is_active(bundle: &Bundle) -> bool {
    bundle.rollout.as_ref().is_some_and(|rollout| {
        !rollout.prepulls.is_empty() || rollout.policy.waves.iter().any(|wave| wave.prepull) && !bundle.is_at_goal()
    })
}

/// The clusters whose wave lets them pull, and those of them that it would update now.
fn pulling_clusters(
    rollout: &Rollout,
    groups: &GroupMembers,
    inputs: &PlannerInputs,
) -> (RoaringBitmap, RoaringBitmap) {
    let (mut wanted, mut due) = (RoaringBitmap::new(), RoaringBitmap::new());
    if matches!(rollout.state, State::Failed(_) | State::Aborted(_)) {
        return (wanted, due);
    }
    let is_behind = |wave: u32| rollout.current.as_ref().is_some_and(|current| wave < current.wave);
    let is_tested =
        groups.iter().any(|(group, members)| is_behind(group.wave) && !members.is_disjoint(&rollout.moved.0));
    for (group, members) in groups {
        let members = &rollout.prepulling(group, members);
        let has_begun =
            rollout.has_passed(group) || rollout.current.as_ref() == Some(group) && !rollout.needs_approval(group);
        let awaits_approval = rollout.missing_approval(group).is_some()
            && rollout.policy.waves.get(group.wave as usize).is_some_and(|wave| wave.prepull_after_approval);
        if has_begun || is_tested && !awaits_approval {
            wanted |= members;
        }
        if has_begun && !matches!(rollout.state, State::Paused(_)) {
            due |= members;
        }
    }
    // A late canary may have made way for a stand-in. Without its record, it would be chosen again.
    if rollout.state != State::Done && !rollout.skips_gates() {
        wanted |= &rollout.prepulls.late.0;
    }
    (wanted, due - inputs.window_closed(&rollout.policy, groups) - &inputs.connectivity.offline)
}

/// Those of `clusters` that lack the goal and may pull its images.
fn may_pull(fleet: &Fleet, name: &str, bundle: &Bundle, clusters: &RoaringBitmap) -> RoaringBitmap {
    let is_staying = |number: u32| fleet.by_number(number).is_some_and(|(_, known)| known.leaving.is_none());
    let off_goal = clusters.iter().filter(|number| !bundle.has_goal(*number) && is_staying(*number)).collect();
    stored_holds(fleet, name, bundle, &off_goal).admit(Route::Prepull, &off_goal).clusters().clone()
}

fn check(fleet: &Fleet, name: &str, number: u32, round: Option<Round>) -> Option<Check> {
    let (cluster, known) = fleet.by_number(number)?;
    let task = match round.map(|round| round.goal.filter(|_| known.backend() == Backend::Kubernetes)) {
        None => Task::Clean,
        Some(None) => Task::Skip(""),
        Some(_) if known.supported_rules() < APPLY_RULES => {
            Task::Skip("the spoke is too old to pull ahead; upgrade it")
        }
        Some(Some(goal)) => {
            // A site that undid its assignment may never have had those images.
            let bundle = fleet.bundles().get(name).filter(|bundle| !bundle.reports.reverted().contains(number));
            Task::Pull { goal, assigned: bundle.and_then(|bundle| fleet.assigned(bundle, number)) }
        }
    };
    Some(Check { bundle: name.to_owned(), cluster: cluster.to_owned(), task, number, round })
}
