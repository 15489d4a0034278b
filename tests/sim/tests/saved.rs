//! Replays the months and seeds that once failed, each as a test of its own. The sweeps print each failure in the format of
//! these files.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use tests_sim::team::{Month, Play, report, shrink};
use tests_sim::{SavedSeed, Settings};

/// With `DROVER_SIM_SHRINK`, it describes the shortest month that still breaks the same rule first.
fn play_month(line: &'static str) -> Result<(), Failed> {
    let mut month: Month = serde_json::from_str(line)?;
    let mut played = month.play();
    let Some(rule) = played.breaches.first().map(|breach| breach.rule) else { return Ok(()) };
    if std::env::var_os("DROVER_SIM_SHRINK").is_some() {
        month = shrink(month, |month| month.play().breaches.first().is_some_and(|breach| breach.rule == rule));
        played = month.play();
    }
    played
        .breaches
        .first()
        .map_or(Ok(()), |breach| Err(format!("{}{}", played.trace, report(&month, &played.records, breach)).into()))
}

fn run_seed(saved: &SavedSeed) -> Result<(), Failed> {
    let violation = saved.sweep.run(Settings { seed: saved.seed, bug: None, is_traced: false }).violation;
    violation.map_or(Ok(()), |violation| Err(violation.into()))
}

fn trials() -> Result<Vec<Trial>, Box<dyn std::error::Error>> {
    let months = match std::env::var("DROVER_SIM_MONTHS") {
        Ok(path) => &*std::fs::read_to_string(path)?.leak(),
        Err(_) => include_str!("saved-months.jsonl"),
    };
    let mut trials = Vec::new();
    for (index, line) in months.lines().enumerate() {
        trials.push(Trial::test(format!("saved_months::line_{:03}", index + 1), move || play_month(line)));
    }
    for line in include_str!("saved-seeds.jsonl").lines() {
        let saved: SavedSeed = serde_json::from_str(line)?;
        let name = format!("saved_seeds::{:?}_{}", saved.sweep, saved.seed).to_lowercase();
        trials.push(Trial::test(name, move || run_seed(&saved)));
    }
    Ok(trials)
}

fn main() -> Result<ExitCode, Box<dyn std::error::Error>> {
    Ok(libtest_mimic::run(&Arguments::from_args(), trials()?).exit_code())
}
