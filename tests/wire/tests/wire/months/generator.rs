//! Generates a history from a seed: episodes of a team's work, each with a fault of the hub in its middle.

use tests_sim::Rng;
use tests_sim::guarantees::command::Verb;
use tests_sim::guarantees::git::{App, Env, Labels, Quality, Scope};
use tests_sim::guarantees::setup::{Layout, Setup};
use tests_sim::team::{Action, Edit, Place};

use super::faults::Fault;

const EPISODES: usize = 3;
const FAULTS: [Fault; 11] = [
    Fault::Kill,
    Fault::Freeze,
    Fault::HungDisk,
    Fault::HungDisk,
    Fault::FailingDisk,
    Fault::FullDisk,
    Fault::Partition,
    Fault::OneWayPartition,
    Fault::ClockHours(5),
    Fault::ClockHours(5),
    Fault::ClockHours(-5),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Act(Action),
    Break { fault: Fault, hits_leader: bool },
    Repair,
}

fn choose<T: Copy>(rng: &mut Rng, options: &[T]) -> T {
    options[rng.index(options.len())]
}

pub(super) fn generate(seed: u64) -> (Setup, Vec<Step>) {
    let rng = &mut Rng::new(seed);
    let setup = Setup {
        web: choose(rng, &[Layout::Plain, Layout::Stages]),
        takes_canary: rng.chance(500),
        approves_canary: rng.chance(500),
        rolls_back: rng.chance(500),
        has_store_ids: rng.chance(500),
        runs_in_real_time: true,
        ..Setup::default()
    };
    let mut steps = Vec::new();
    for _ in 0..EPISODES {
        let (before, after) = episode(rng);
        steps.extend(before.into_iter().map(Step::Act));
        steps.push(Step::Break { fault: choose(rng, &FAULTS), hits_leader: rng.chance(650) });
        steps.extend([Step::Act(release(rng, Quality::Good)), Step::Act(Action::Ship), Step::Repair]);
        steps.extend(after.into_iter().map(Step::Act));
    }
    (setup, steps)
}

fn release(rng: &mut Rng, quality: Quality) -> Action {
    let place = choose(rng, &[Place::Manifest, Place::Manifest, Place::Default, Place::Value(Scope::Region("eu"))]);
    Action::Commit(Edit::Release(App::Web, place, quality))
}

/// The actions before and after a fault.
fn episode(rng: &mut Rng) -> (Vec<Action>, Vec<Action>) {
    use Action::{BackUp, Commit, Disconnect, Freeze, Reconnect, Restore, Resume, ResumeHub, Ship, Suspend, Unfreeze};

    let steer = |verb| Action::Steer(App::Web, Env::Prod, verb);
    let store = choose(rng, &["store2", "store3"]);
    let good = release(rng, Quality::Good);
    match rng.below(11) {
        0 | 1 => (vec![Freeze(Scope::Env(Env::Prod))], vec![Unfreeze]),
        2 => (vec![Commit(Edit::FreezeForSecs(Scope::Fleet, 3 * 3_600))], vec![good, Commit(Edit::RemoveFreeze)]),
        3 => (vec![Suspend(store)], vec![Resume(store)]),
        4 => (vec![Disconnect(store)], vec![Reconnect(store)]),
        5 => (vec![good, Ship, steer(Verb::RollBack(None))], vec![steer(Verb::Unpin)]),
        6 => (vec![good, steer(choose(rng, &[Verb::Pause, Verb::Abort]))], vec![steer(Verb::Resume)]),
        7 => (vec![release(rng, Quality::Bad)], vec![Commit(Edit::ReleaseAll)]),
        8 => (vec![good], vec![Commit(Edit::AddCluster("store4", Labels::STORE))]),
        _ => (vec![BackUp], vec![Restore, ResumeHub]),
    }
}
