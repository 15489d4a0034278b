//! Runs one seed through its phases: fault injection, settling, a quiet period, and the loss of the hub.

use proto_model::limits;

use crate::bug::Bug;
use crate::counts::Counts;
use crate::invariants::{Violation, hub_loss, liveness};
use crate::world::World;

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub seed: u64,
    pub bug: Option<Bug>,
    /// Whether to record a trace.
    pub is_told: bool,
}

#[derive(Clone, Debug)]
pub struct Outcome {
    /// The first invariant violation.
    pub violation: Option<Violation>,
    pub counts: Counts,
    /// The last lines of the trace, if one was recorded.
    pub story: String,
}

/// How long faults are injected.
const ROUGH_MILLIS: u64 = 45_000;
/// The time allowed for settling: several maximum retry delays, plus the pause before a contested field is corrected
/// again.
const SETTLE_MILLIS: u64 = 1_200_000;
/// The length of the quiet period, in which nothing may be written.
const REST_MILLIS: u64 = 300_000;
/// How long clusters run without a hub. Longer than the pause in correcting a contested field.
const ALONE_MILLIS: u64 = 900_000;
/// The interval between checks of whether the fleet has settled.
const LOOK_MILLIS: u64 = 2_000;

/// Runs a seed to the end, or to the first invariant violation.
#[must_use]
pub fn run(settings: Settings) -> Outcome {
    let mut world = World::new(settings.seed, settings.bug, settings.is_told);
    drive(&mut world);
    Outcome { violation: world.violation().cloned(), counts: world.counts().clone(), story: world.story() }
}

/// Whether the fleet settles before the deadline without a violation.
fn settles(world: &mut World, deadline_millis: u64) -> bool {
    while world.violation().is_none() {
        let unsettled = liveness::unsettled(world);
        if unsettled.is_empty() {
            return true;
        }
        if world.now_millis() >= deadline_millis {
            world.report("liveness", unsettled.join("\n  "));
        }
        world.run_until(world.now_millis() + LOOK_MILLIS);
    }
    false
}

fn drive(world: &mut World) {
    world.run_until(ROUGH_MILLIS);
    world.calm_down();
    let deadline = world.now_millis() + SETTLE_MILLIS;
    // The fleet cannot settle before operators have acted and spokes have reconnected.
    world.run_until(ROUGH_MILLIS + 60_000);
    if !settles(world, deadline) {
        return;
    }
    if world.has_unmarked() {
        // Objects without owner labels are not watched, so wait for the next poll.
        world.run_until(world.now_millis() + limits::UNWATCHED_MILLIS);
        if !settles(world, deadline + limits::UNWATCHED_MILLIS) {
            return;
        }
    }
    // Wait for deferred writes, such as inventory updates.
    world.run_until(world.now_millis() + 30_000);
    world.rest(true);
    world.run_until(world.now_millis() + REST_MILLIS);
    world.rest(false);
    let unsettled = liveness::unsettled(world);
    if !unsettled.is_empty() {
        return world.report("liveness", format!("the fleet became unsettled again: {}", unsettled.join("; ")));
    }
    // Clusters that left the fleet need not have settled.
    let clusters = world.fleet().map(|fleet| fleet.clusters.keys().cloned().collect::<Vec<_>>());
    let ledgers = hub_loss::ledgers(world, &clusters.unwrap_or_default());
    world.lose_hub();
    world.meddle_everywhere();
    world.run_until(world.now_millis() + ALONE_MILLIS);
    if let Err(message) = hub_loss::check(world, &ledgers) {
        world.report("hub_loss", message);
    }
}

/// Runs a seed and shows every step to `observer`, in addition to the invariants.
pub fn observe(settings: Settings, observer: Box<dyn crate::invariants::Invariant>) {
    let mut world = World::new(settings.seed, settings.bug, settings.is_told);
    world.invariants.push(observer);
    drive(&mut world);
}
