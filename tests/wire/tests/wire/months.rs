//! Lets the guarantee checker judge three real replicas and their spokes, while one replica at a time has a fault.
//!
//! Two more rules hold here. `converges`: every connected cluster gets its assignments while a majority is healthy.
//! `hub-status`: that command exits 1 during a fault, and 0 after it.

mod faults;
mod generator;
mod player;
mod sites;
mod views;

use anyhow::{Context as _, Result};
use tests_tools::{fleet, quick_or_full};

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// `DROVER_SIM_FIRST` and `DROVER_SIM_SEEDS` choose the seeds. `DROVER_SIM_PROGRAMS` names a folder with another release.
#[test]
#[ignore = "slow end-to-end test"]
fn real_processes_keep_the_guarantees_under_faults() -> Result<()> {
    if let Some(dir) = std::env::var_os("DROVER_SIM_PROGRAMS") {
        fleet::set_programs_dir(dir.as_ref())?;
    }
    let first = env_number("DROVER_SIM_FIRST").unwrap_or(0);
    for seed in first..first + env_number("DROVER_SIM_SEEDS").unwrap_or(quick_or_full(1, 15)) {
        let (setup, steps) = generator::generate(seed);
        player::play(setup, &steps).with_context(|| format!("seed {seed}: {steps:?}"))?;
    }
    Ok(())
}
