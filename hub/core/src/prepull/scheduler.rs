//! Schedules the leader's pre-pull queries, and turns their answers into commands.
//!
//! A cluster is asked until it has the images, and is then told to delete its Pods. When it is due for its update it is
//! asked again, because the kubelet may have collected an image or a node may have joined. Only that answer makes it ready.

use std::collections::BTreeMap;

use hub_delivery::facts::{Pull, Status};
use hub_delivery::{Library, Prepull};
use hub_desired::goal::Pair;
use proto_model::ansible::Backend;
use proto_model::prepull::{APPLY_RULES, Cause, Problem, Progress};

use crate::inputs::PlannerInputs;
use crate::limits;
use crate::state::Fleet;
use crate::state::command::{Command, PrepullUpdate};

/// Consecutive failed queries after which the error is shown, and after which a cleanup is left to the spoke.
const ERRORS_TO_REPORT: u32 = 3;
const ERRORS_TO_GIVE_UP: u32 = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub bundle: String,
    pub cluster: String,
    pub task: Task,
    number: u32,
    round: Option<Prepull>,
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

/// Times are monotonic.
#[derive(Debug, Default)]
pub struct PrepullScheduler {
    /// By bundle and cluster.
    polls: BTreeMap<(String, u32), Poll>,
    /// By bundle.
    updates: BTreeMap<String, Vec<PrepullUpdate>>,
    in_flight: usize,
}

#[derive(Debug, Default)]
struct Poll {
    /// `None` while nothing is to be pulled.
    round: Option<Prepull>,
    started_millis: u64,
    next_millis: u64,
    errors: u32,
    is_in_flight: bool,
    may_have_pods: bool,
}

impl PrepullScheduler {
    /// The checks to start now. Each must be passed to [`Self::finish`]. Apply [`Self::take_commands`] before each call.
    pub fn due(&mut self, fleet: &Fleet, library: Library<'_>, inputs: &PlannerInputs, now_millis: u64) -> Vec<Check> {
        let now = inputs.circumstances(fleet);
        let mut rounds = BTreeMap::new();
        for prepull in fleet.delivery().prepulls(library, &now) {
            let (progress, _) = fleet.delivery().pull_of(&prepull.goal);
            let key = (prepull.bundle.clone(), prepull.cluster);
            // An earlier leader may have started them.
            let may_have_pods = progress.is_some_and(|progress| progress.total > 0 || progress.problem.is_some());
            self.polls.entry(key.clone()).or_insert_with(|| Poll { may_have_pods, ..Poll::default() });
            let is_asked = prepull.is_due || !progress.is_some_and(Progress::is_complete);
            rounds.insert(key, is_asked.then_some(prepull));
        }
        let mut due = Vec::new();
        self.polls.retain(|key @ (bundle, number), poll| {
            let listed = rounds.remove(key);
            let (is_listed, round) = (listed.is_some(), listed.flatten());
            if poll.round != round {
                *poll = Poll { round, started_millis: now_millis, next_millis: now_millis, errors: 0, ..*poll };
            }
            let is_needed = poll.round.is_some() || poll.may_have_pods;
            if is_needed && now.connected.contains(*number) && !poll.is_in_flight && poll.next_millis <= now_millis {
                due.extend(check(fleet, bundle, *number, poll.round.clone()).map(|check| (poll.next_millis, check)));
            }
            poll.is_in_flight || (is_needed || is_listed) && fleet.names().contains_key(number)
        });
        due.sort_by_key(|(at, _)| *at);
        due.truncate(limits::PREPULL_CHECKS_IN_FLIGHT_MAX - self.in_flight);
        self.in_flight += due.len();
        for (_, check) in &due {
            if let Some(poll) = self.polls.get_mut(&(check.bundle.clone(), check.number)) {
                poll.is_in_flight = true;
            }
        }
        due.into_iter().map(|(_, check)| check).collect()
    }

    pub fn finish(&mut self, fleet: &Fleet, check: &Check, result: Result<Progress, String>, now_millis: u64) {
        self.in_flight -= 1;
        let Some(poll) = self.polls.get_mut(&(check.bundle.clone(), check.number)) else { return };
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
        let Some(round) = &check.round else { return };
        let (known, known_pull) = fleet.delivery().pull_of(&round.goal);
        let mut progress = match result {
            Ok(progress) => progress,
            Err(_) if poll.errors < ERRORS_TO_REPORT => return,
            Err(error) => Progress { problem: Some(Problem::new(Cause::Other, "", &error)), ..Progress::default() },
        };
        // A repeated failure has new words each time, and older kubelets do not repeat its cause.
        if let Some((new, old)) = progress.problem.as_mut().zip(known.and_then(|known| known.problem.as_ref()))
            && new.image == old.image
            && (new.cause == Cause::BackOff || new.cause == old.cause && new.cause != Cause::Other)
        {
            new.clone_from(old);
        }
        let is_overdue = round.is_due && age >= round.deadline_secs * 1_000;
        let pull = match progress.is_complete() {
            true => round.is_due.then_some(Pull::Ready),
            false => (is_overdue || known_pull == Some(Pull::Late)).then_some(Pull::Late),
        };
        if (Some(&progress), pull) != (known, known_pull) {
            let update = PrepullUpdate { goal: round.goal, progress, pull };
            self.updates.entry(check.bundle.clone()).or_default().push(update);
        }
    }

    pub fn take_commands(&mut self) -> Vec<Command> {
        let mut commands = Vec::new();
        for (bundle, all) in std::mem::take(&mut self.updates) {
            for updates in all.chunks(limits::PREPULL_UPDATES_PER_COMMAND_MAX) {
                commands.push(Command::Prepull { bundle: bundle.clone(), updates: updates.to_vec() });
            }
        }
        commands
    }
}

fn check(fleet: &Fleet, name: &str, number: u32, round: Option<Prepull>) -> Option<Check> {
    let (cluster, known) = fleet.by_number(number)?;
    let task = match &round {
        None => Task::Clean,
        Some(_) if known.backend() != Backend::Kubernetes => Task::Skip(""),
        Some(_) if known.supported_rules() < APPLY_RULES => {
            Task::Skip("the spoke is too old to pull ahead; upgrade it")
        }
        Some(round) => {
            // A site that undid its assignment may never have had those images.
            let running = fleet.bundle(name).and_then(|bundle| bundle.running(number));
            let kept = running.filter(|(_, entries)| !entries.has(number, Status::CutOff));
            Task::Pull { goal: round.goal.to, assigned: kept.and_then(|(_, entries)| entries.pair(number)) }
        }
    };
    Some(Check { bundle: name.to_owned(), cluster: cluster.to_owned(), task, number, round })
}
