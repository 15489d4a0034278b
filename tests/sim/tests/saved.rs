//! Replays the months and seeds that once failed, each as a test of its own.
//!
//! An entry with `fails` is an expected failure. Its test passes while the entry breaks exactly that rule, so a fix
//! cannot go unnoticed. The sweeps print each failure in the format of these files.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use serde::Deserialize;
use tests_sim::guarantees::setup::Setup;
use tests_sim::team::{Action, Month, report};
use tests_sim::{SavedSeed, Settings};

/// A line of `saved-months.jsonl`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "'de: 'static"))]
struct SavedMonth {
    setup: Setup,
    actions: Vec<Action>,
    /// The rule that it still breaks first.
    fails: Option<String>,
}

/// The first rule that a run broke.
struct Failure {
    rule: &'static str,
    details: String,
}

fn judge(expected: Option<&str>, failure: Option<Failure>) -> Result<(), Failed> {
    match (expected, failure) {
        (None, None) => Ok(()),
        (Some(rule), Some(failure)) if rule == failure.rule => Ok(()),
        (_, Some(failure)) => Err(failure.details.into()),
        (Some(rule), None) => {
            Err(format!("it no longer breaks {rule}; remove its `fails`, and its row in docs/known-faults.md").into())
        }
    }
}

fn play_month(line: &'static str) -> Result<(), Failed> {
    let SavedMonth { setup, actions, fails } = serde_json::from_str(line)?;
    let month = Month { setup, actions };
    let played = month.play();
    let breach = played.breaches.first();
    let failure = breach.map(|breach| Failure { rule: breach.rule, details: report(&month, &played.records, breach) });
    judge(fails.as_deref(), failure)
}

fn run_seed(saved: &SavedSeed) -> Result<(), Failed> {
    let violation = saved.sweep.run(Settings { seed: saved.seed, bug: None, is_traced: false });
    let failure = violation.map(|violation| Failure { rule: violation.invariant, details: violation.to_string() });
    judge(saved.fails.as_deref(), failure)
}

fn trials() -> Result<Vec<Trial>, Box<dyn std::error::Error>> {
    let months = match std::env::var("DROVER_SIM_MONTHS") {
        Ok(path) => std::fs::read_to_string(path)?.leak(),
        Err(_) => include_str!("saved-months.jsonl"),
    };
    let mut trials = Vec::new();
    for (line, number) in months.lines().zip(1..) {
        trials.push(Trial::test(format!("saved_months::line_{number:03}"), move || play_month(line)));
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
