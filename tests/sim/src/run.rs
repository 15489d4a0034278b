//! Runs one seed through its phases: fault injection, settling, a quiet period, and the loss of the hub.

use spoke_core::limits;

use crate::bug::Bug;
use crate::counts::Counts;
use crate::invariants::{Violation, hub_loss, liveness};
use crate::world::World;

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub seed: u64,
    pub bug: Option<Bug>,
    /// Whether to record a trace.
    pub is_traced: bool,
}

#[derive(Clone, Debug)]
pub struct Outcome {
    /// The first invariant violation.
    pub violation: Option<Violation>,
    pub counts: Counts,
    /// The last lines of the trace, if one was recorded.
    pub trace: String,
}

impl Outcome {
    pub(crate) fn of(world: &World) -> Self {
        Self { violation: world.violation().cloned(), counts: world.counts().clone(), trace: world.trace() }
    }
}

/// How long faults are injected.
const FAULT_MILLIS: u64 = 45_000;
/// The time allowed for settling: several maximum retry delays, plus the pause before a contested field is corrected
/// again.
const SETTLE_MILLIS: u64 = 1_200_000;
/// The length of the quiet period, in which nothing may be written.
const QUIET_MILLIS: u64 = 300_000;
/// How long clusters run without a hub. Longer than the pause in correcting a contested field.
const NO_HUB_MILLIS: u64 = 900_000;
/// The interval between checks of whether the fleet has settled.
const POLL_MILLIS: u64 = 2_000;

/// Runs a seed to the end, or to the first invariant violation.
#[must_use]
pub fn run(settings: Settings) -> Outcome {
    let mut world = World::new(settings.seed, settings.bug, settings.is_traced);
    drive(&mut world);
    Outcome::of(&world)
}

/// Like [`run`], with all bundles in one pipeline. `observer` sees every step, in addition to the invariants.
pub fn run_with_stages(settings: Settings, observer: Option<Box<dyn crate::invariants::Invariant>>) -> Outcome {
    let mut world = World::new(settings.seed, settings.bug, settings.is_traced);
    world.add_stages();
    world.invariants.extend(observer);
    drive(&mut world);
    Outcome::of(&world)
}

/// Like [`run`], with `revertIfCutOff` in every policy, commits that cut sites off, and long hub outages.
pub fn run_with_cut_offs(settings: Settings, observer: Option<Box<dyn crate::invariants::Invariant>>) -> World {
    let mut world = World::new(settings.seed, settings.bug, settings.is_traced);
    world.add_cut_offs();
    world.invariants.extend(observer);
    drive(&mut world);
    world
}

/// Whether the fleet settles before the deadline without a violation.
fn settles(world: &mut World, deadline_millis: u64) -> bool {
    while world.violation().is_none() {
        let unsettled = liveness::unsettled(world);
        if unsettled.is_empty() {
            return true;
        }
        if world.now_millis() >= deadline_millis {
            world.report_violation("liveness", unsettled.join("\n  "));
        }
        world.run_until(world.now_millis() + POLL_MILLIS);
    }
    false
}

fn drive(world: &mut World) {
    world.run_until(FAULT_MILLIS);
    world.stop_faults();
    let deadline = world.now_millis() + SETTLE_MILLIS;
    // The fleet cannot settle before operators have acted and spokes have reconnected.
    world.run_until(FAULT_MILLIS + 60_000);
    if !settles(world, deadline) {
        return;
    }
    if world.has_unlabelled() {
        // Objects without owner labels are not watched, so wait for the next poll.
        world.run_until(world.now_millis() + limits::UNWATCHED_MILLIS);
        if !settles(world, deadline + limits::UNWATCHED_MILLIS) {
            return;
        }
    }
    // Wait for deferred writes, such as inventory updates, and for the last soaks.
    world.run_until(world.now_millis() + 70_000);
    world.set_quiet(true);
    world.run_until(world.now_millis() + QUIET_MILLIS);
    world.set_quiet(false);
    let unsettled = liveness::unsettled(world);
    if !unsettled.is_empty() {
        return world
            .report_violation("liveness", format!("the fleet became unsettled again: {}", unsettled.join("; ")));
    }
    // Clusters that left the fleet need not have settled.
    let clusters = world.fleet().map(|fleet| fleet.clusters().keys().cloned().collect::<Vec<_>>());
    let ledgers = hub_loss::ledgers(world, &clusters.unwrap_or_default());
    world.lose_hub();
    world.cause_drift_everywhere();
    world.run_until(world.now_millis() + NO_HUB_MILLIS);
    if let Err(message) = hub_loss::check(world, &ledgers) {
        world.report_violation("hub_loss", message);
    }
}

/// Runs a seed and shows every step to `observer`, in addition to the invariants.
pub fn observe(settings: Settings, observer: Box<dyn crate::invariants::Invariant>) {
    let mut world = World::new(settings.seed, settings.bug, settings.is_traced);
    world.invariants.push(observer);
    drive(&mut world);
}
