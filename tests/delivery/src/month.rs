//! Generates sequences of commits, commands and outages, plays them, and shortens those that fail.
//!
//! `checks` lists what must hold after each step and at the end.

mod checks;
mod player;
mod tree;

use std::panic::{AssertUnwindSafe, catch_unwind};

use player::{ACTIONS, Player};
use tests_months::Rng;

const STEPS: usize = 24;
const PAUSES_SECS: [u64; 5] = [10, 10, 60, 200, 600];

/// Its choices are taken modulo what exists, so it stays valid when earlier steps are left out.
#[derive(Clone, Copy, Debug)]
struct Step {
    action: player::Action,
    choices: [usize; 2],
    pause_secs: u64,
}

/// The settings of a month.
#[derive(Clone, Copy, Debug)]
struct Setup {
    has_stages: bool,
    has_dependency: bool,
    rolls_back: bool,
    reverts_if_cut_off: bool,
    /// Whether some commits have a file that cannot be parsed.
    has_typos: bool,
}

struct Failure {
    story: String,
    steps_played: usize,
}

/// The error tells the month's story. With `shortens`, that leaves out the steps without which it still fails.
pub fn play(seed: u64, shortens: bool) -> Result<(), String> {
    let mut rng = Rng::new(seed);
    let setup = Setup {
        has_stages: rng.chance(300),
        has_dependency: rng.chance(400),
        rolls_back: rng.chance(600),
        reverts_if_cut_off: rng.chance(150),
        has_typos: rng.chance(300),
    };
    // A month with fewer kinds of action combines those more often.
    let mut actions = Vec::from_iter(ACTIONS.iter().filter(|_| rng.chance(600)));
    actions.push(&ACTIONS[0]);
    let mut below = |end: usize| rng.below(end as u64) as usize;
    let mut steps = Vec::from_iter((0..STEPS).map(|_| Step {
        action: *actions[below(actions.len())],
        choices: [below(1_000), below(1_000)],
        pause_secs: PAUSES_SECS[below(PAUSES_SECS.len())],
    }));
    let Err(mut failure) = play_steps(setup, &steps) else { return Ok(()) };
    for size in [8, 3, 1].into_iter().filter(|_| shortens) {
        steps.truncate(failure.steps_played);
        for start in (0..steps.len()).step_by(size).rev() {
            let mut fewer = steps.clone();
            fewer.drain(start..steps.len().min(start + size));
            if let Err(shorter) = play_steps(setup, &fewer) {
                (steps, failure) = (fewer, shorter);
            }
        }
    }
    Err(format!("seed {seed}, {setup:?}\n{}", failure.story))
}

fn play_steps(setup: Setup, steps: &[Step]) -> Result<(), Failure> {
    let mut player = Player::default();
    let result = catch_unwind(AssertUnwindSafe(|| {
        player.start(setup);
        steps.iter().try_for_each(|step| player.step(*step))?;
        player.finish()
    }));
    let result = result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(format!("panic: {:.600}", text.unwrap_or_default()))
    });
    result.map_err(|error| Failure {
        story: format!("  {}\n  => {error}", player.story.join("\n  ")),
        steps_played: player.counter,
    })
}
