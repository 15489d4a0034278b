//! Runs the simulation for a range of seeds, or replays one seed with a trace.
#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "a test fails by panicking and says why")]

use std::sync::atomic::{AtomicU64, Ordering};

use tests_sim::{Bug, Counts, Settings, Sweep, run};
use tests_sweep::{quick_or_full, sample_or_whole};

const SEEDS: u64 = 200;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs a seed again with tracing, and panics with the trace.
fn fail(sweep: Sweep, seed: u64, bug: Option<Bug>) -> ! {
    let outcome = sweep.run(Settings { seed, bug, is_traced: true });
    let violation = outcome.violation.map_or_else(|| "no violation".to_owned(), |violation| violation.to_string());
    panic!(
        "{}\nseed {seed}: {violation}\nreplay it with\n  \
         DROVER_SIM_SEED={seed} cargo test --test sim replay -- --nocapture\n",
        outcome.trace
    );
}

/// No seed violates an invariant, and every kind of fault and event occurs. `DROVER_SIM_SEEDS` sets the number of seeds
/// and `DROVER_SIM_FIRST` the first seed.
#[test]
fn many_seeds() {
    let first = env_number("DROVER_SIM_FIRST").unwrap_or(0);
    let count = env_number("DROVER_SIM_SEEDS").unwrap_or(sample_or_whole(3, quick_or_full(40, SEEDS)));
    let next = AtomicU64::new(first);
    // Each thread runs its own worlds; only the seed counter is shared.
    let work = || {
        let (mut counts, mut failed) = (Counts::default(), Vec::new());
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + count {
                return (counts, failed);
            }
            let outcome = run(Settings { seed, bug: None, is_traced: false });
            match outcome.violation {
                Some(violation) => failed.push((seed, Sweep::Faults.report(seed, &violation))),
                None => counts.add(&outcome.counts),
            }
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let results: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().filter_map(|worker| worker.join().ok()).collect()
    });
    assert_eq!(results.len(), threads, "a simulation thread panicked");
    let (mut counts, mut failed) = (Counts::default(), Vec::new());
    for (thread_counts, thread_failures) in results {
        counts.add(&thread_counts);
        failed.extend(thread_failures);
    }
    for (_, report) in &failed {
        println!("{report}");
    }
    if let Some((seed, _)) = failed.iter().min() {
        fail(Sweep::Faults, *seed, None);
    }
    println!("{counts}");
    // A small number of seeds does not cover every kind.
    if count >= SEEDS {
        assert_eq!(counts.missing(), Vec::<String>::new());
    }
}

#[test]
fn seeds_with_freezes() {
    let count = env_number("DROVER_SIM_SEEDS").unwrap_or(sample_or_whole(2, quick_or_full(20, SEEDS)));
    let first = tests_sim::FIRST_FREEZE_SEED + env_number("DROVER_SIM_FIRST").unwrap_or(0);
    let seeds = first..first + count;
    let check = |seed| {
        let violation = run(Settings { seed, bug: None, is_traced: false }).violation?;
        Some(Sweep::Faults.report(seed, &violation))
    };
    let reports: Vec<String> = seeds.filter_map(check).collect();
    assert!(reports.is_empty(), "{}", reports.join("\n"));
}

/// Replays one seed with a trace: `DROVER_SIM_SEED=7 cargo test --test sim replay`.
/// `DROVER_SIM_SWEEP` can be `stages` or `cutOffs`. `DROVER_SIM_BUG` plants a bug by name, and `DROVER_SIM_LINES` sets the number of trace lines kept.
#[test]
fn replay() {
    let seed = env_number("DROVER_SIM_SEED").unwrap_or(1);
    let planted = std::env::var("DROVER_SIM_BUG").ok();
    let bug = planted.and_then(|name| Bug::ALL.iter().copied().find(|bug| format!("{bug:?}") == name));
    let sweep = std::env::var("DROVER_SIM_SWEEP")
        .map_or(Ok(Sweep::Faults), |name| serde_json::from_value(name.into()))
        .unwrap();
    let first = sweep.run(Settings { seed, bug, is_traced: true });
    if first.violation.is_some() {
        fail(sweep, seed, bug);
    }
    let again = sweep.run(Settings { seed, bug, is_traced: true });
    assert_eq!(first.trace, again.trace, "the same seed must produce the same trace");
}
