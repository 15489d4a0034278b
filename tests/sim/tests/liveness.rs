//! Tests that a fleet without faults settles and then stops writing, with or without its hub.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests_sim::World;
use tests_sim::invariants::liveness;

/// Enough time for operators to enroll the clusters, for a rollout window to open (every second minute), and for all
/// applies.
const SETTLED_MILLIS: u64 = 150_000;

#[test]
fn settles_and_stops_writing_without_faults() {
    for seed in 0..tests_sweep::sample_or_whole(3, 20) {
        let mut world = World::new(seed, None, false);
        world.stop_faults();
        world.run_until(SETTLED_MILLIS);
        assert_eq!(liveness::unsettled(&world), Vec::<String>::new(), "seed {seed}");
        world.set_quiet(true);
        world.run_until(3_600_000);
        assert_eq!(world.violation(), None, "seed {seed}");
    }
}

#[test]
fn corrects_drift_for_days_without_hub() {
    let mut world = World::new(3, None, false);
    world.stop_faults();
    world.run_until(SETTLED_MILLIS);
    world.lose_hub();
    for day in 1..=3 {
        world.cause_drift_everywhere();
        world.run_until(day * 86_400_000);
        let different: Vec<String> =
            world.clusters().iter().flat_map(|name| liveness::differences(&world, name)).collect();
        assert_eq!(different, Vec::<String>::new());
        assert_eq!(world.violation(), None);
    }
}
