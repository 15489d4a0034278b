//! Runs pipelines under faults, and under a steady flow of commits.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests_sim::{Settings, Sweep, World, run_with_stages};

/// `DROVER_SIM_SEEDS` sets the number of seeds and `DROVER_SIM_FIRST` the first seed.
#[test]
fn pipelines_keep_all_invariants_under_faults() {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let first = number("DROVER_SIM_FIRST").unwrap_or(0);
    let seeds = first..first + number("DROVER_SIM_SEEDS").unwrap_or(tests_sweep::quick_or_full(20, 100));
    let run = |seed, is_traced| run_with_stages(Settings { seed, bug: None, is_traced }, None);
    let failed: Vec<(u64, String)> =
        seeds.filter_map(|seed| Some((seed, Sweep::Stages.report(seed, &run(seed, false).violation?)))).collect();
    let reports: Vec<&str> = failed.iter().map(|(_, report)| report.as_str()).collect();
    assert!(failed.is_empty(), "{}\n{}", run(failed[0].0, true).trace, reports.join("\n"));
}

/// Commits every ten minutes for six hours, which have room for five soaks of an hour in a row. `soaks` has the minutes
/// of each stage.
fn assert_production_advances(soaks: [u64; 3], releases_min: usize) {
    let mut world = World::with_pipeline(1, &soaks);
    let mut releases: Vec<String> = Vec::new();
    for step in 1..=36 {
        let head = world.release();
        world.run_until(step * 600_000);
        assert_eq!(world.violation(), None);
        let fleet = world.fleet().unwrap();
        let commit = |name: &str| fleet.delivery().assigned_commit(fleet.bundle(name).unwrap(), 0).map(str::to_owned);
        assert!(soaks[0] > 0 || commit("main/b0") == Some(head), "dev missed commit {step}");
        releases.extend(commit("main/b2"));
        assert!(step > 6 || soaks[..2] == [0, 0] || releases.is_empty(), "promoted during the soak");
    }
    releases.dedup();
    assert!(releases.len() >= releases_min && releases.is_sorted(), "{releases:?}");
}

#[test]
fn production_advances_with_frequent_commits_and_a_soak_in_the_first_stage() {
    assert_production_advances([60, 0, 0], 5);
}

#[test]
fn production_advances_with_frequent_commits_and_a_soak_in_the_second_stage() {
    assert_production_advances([0, 60, 0], 5);
}

#[test]
fn production_advances_with_frequent_commits_and_a_soak_in_the_last_stage() {
    assert_production_advances([0, 0, 60], 5);
}

#[test]
fn production_advances_with_frequent_commits_and_a_soak_in_every_stage() {
    assert_production_advances([60, 60, 60], 4);
}
