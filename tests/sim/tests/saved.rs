//! Replays the months and seeds that once failed, each as a test of its own.
//!
//! An entry with `fails` is an expected failure. Its test passes while the entry breaks exactly that rule, so a fix
//! cannot go unnoticed. The sweeps print each failure in the format of these files.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use tests_sim::recording::{self, RECORD_COMMAND};
use tests_sim::team::{Month, Play, report, shrink};
use tests_sim::{SavedMonth, SavedSeed, Settings, saved_month_name};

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

/// Describes the shortest month that still breaks `rule` first.
fn shrunk_report(month: Month, rule: &str) -> String {
    let month = shrink(month, |month| month.play().breaches.first().is_some_and(|breach| breach.rule == rule));
    let played = month.play();
    played.breaches.first().map(|breach| report(&month, &played.records, breach)).unwrap_or_default()
}

/// `recorded` is `None` for the months of another file.
fn play_month(name: &str, line: &'static str, recorded: Option<&str>) -> Result<(), Failed> {
    let saved: SavedMonth = serde_json::from_str(line)?;
    let month = saved.month();
    let played = month.play();
    let breach = played.breaches.first();
    if let Some(breach) = breach
        && std::env::var_os("DROVER_SIM_SHRINK").is_some()
    {
        return Err(shrunk_report(month, breach.rule).into());
    }
    let failure = breach.map(|breach| Failure { rule: breach.rule, details: report(&month, &played.records, breach) });
    judge(saved.fails.as_deref(), failure)?;
    let found = recording::line(name, &played);
    if recorded.is_some_and(|recorded| recording::find_line(recorded, name) != Some(&found)) {
        let advice = format!("if that is intended, run `{RECORD_COMMAND} -- --saved`");
        return Err(format!(
            "its assignments or exemptions have changed to `{found}`; {advice}\n{}",
            played.assignments
        )
        .into());
    }
    Ok(())
}

fn run_seed(saved: &SavedSeed) -> Result<(), Failed> {
    let violation = saved.sweep.run(Settings { seed: saved.seed, bug: None, is_traced: false });
    let failure = violation.map(|violation| Failure { rule: violation.invariant, details: violation.to_string() });
    judge(saved.fails.as_deref(), failure)
}

fn trials() -> Result<Vec<Trial>, Box<dyn std::error::Error>> {
    let (months, recorded) = match std::env::var("DROVER_SIM_MONTHS") {
        Ok(path) => (&*std::fs::read_to_string(path)?.leak(), None),
        Err(_) => (include_str!("saved-months.jsonl"), Some(include_str!("recorded-months.txt"))),
    };
    let mut trials = Vec::new();
    for (index, line) in months.lines().enumerate() {
        let name = saved_month_name(index);
        trials.push(Trial::test(format!("saved_months::{name}"), move || play_month(&name, line, recorded)));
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
