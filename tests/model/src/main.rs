//! `release-model`: plays months, searches small fleets and plays written cases. `README.md` has the commands.
#![allow(clippy::print_stdout, reason = "its output is a report")]

use std::collections::BTreeMap;
use std::error::Error;
use std::process::ExitCode;
use std::{env, fs};

use hub_releases::rules::memory::REMEMBERED;
use tests_model::engine::scale::Fleet;
use tests_model::month::{self, Options};
use tests_model::switches::Rule;
use tests_model::world::Answer;
use tests_model::{script, search};
use tests_months::{Month, shrink};

const NO_ENGINE: &str = "--no-engine";
const USAGE: &str = "usage: release-model [--no-engine] months FIRST COUNT | saved FILE | search FLEET DEPTH | without | play FILE | scale CLUSTERS APPLICATIONS";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let checks_engine = !arguments.iter().any(|argument| argument == NO_ENGINE);
    let words: Vec<&str> = arguments.iter().map(String::as_str).filter(|word| *word != NO_ENGINE).collect();
    let has_passed = match words[..] {
        ["months", first, count] => {
            let first: u64 = first.parse()?;
            sweep((first..first + count.parse::<u64>()?).map(|seed| (seed, Month::generate(seed))), checks_engine)
        }
        ["saved", path] => sweep((1..).zip(month::read_saved(fs::read_to_string(path)?.leak())?), checks_engine),
        ["search", fleet, depth] => search_fleet(fleet.parse()?, depth.parse()?, checks_engine)?,
        ["scale", clusters, applications] => scale(clusters.parse()?, applications.parse()?)?,
        ["without"] => without(),
        ["play", path] => play(&fs::read_to_string(path)?),
        _ => return Err(USAGE.into()),
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Counts the answers, and shrinks and prints the first month that breaks each check.
fn sweep(months: impl Iterator<Item = (u64, Month)>, checks_engine: bool) -> bool {
    let mut breaches: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let mut answers: BTreeMap<Answer, (usize, usize)> = BTreeMap::new();
    let mut count = 0;
    let mut with_failure = 0;
    let mut fixed_by_git = 0;
    for (seed, month) in months {
        let options = Options { checks_engine, ..Options::for_seed(seed) };
        let played = month::play(&month, options);
        count += 1;
        with_failure += usize::from(played.has_failure);
        let has_asked =
            [Answer::Failure, Answer::Doubt, Answer::Broken].iter().any(|answer| played.answers.contains_key(answer));
        fixed_by_git += usize::from(played.has_failure && !has_asked);
        for (answer, times) in played.answers {
            let (months, total) = answers.entry(answer).or_default();
            *months += 1;
            *total += times;
        }
        let Some(breach) = played.breach else { continue };
        if !breaches.contains_key(breach.what) {
            print_shrunk(seed, month, options, breach.what);
        }
        breaches.entry(breach.what).or_default().push(seed);
    }
    println!("{count} months; a release failed in {with_failure}, of which {fixed_by_git} needed no answer for that");
    answers.iter().for_each(|(answer, (months, total))| println!("{answer:?}: {total} answers in {months} months"));
    breaches
        .iter()
        .for_each(|(what, seeds)| println!("{} months: {what}: {:?}", seeds.len(), &seeds[..seeds.len().min(8)]));
    breaches.is_empty()
}

fn print_shrunk(seed: u64, month: Month, options: Options, what: &str) {
    let month = shrink(month, |month| month::play(month, options).breach.is_some_and(|breach| breach.what == what));
    let played = month::play(&month, Options { is_traced: true, ..options });
    println!("month {seed}: {:?}\n{}", played.breach, serde_json::to_string(&month).unwrap_or_default());

    println!("{}\n", played.trace.join("\n"));
}

fn search_fleet(fleet: usize, depth: u8, checks_engine: bool) -> Result<bool, Box<dyn Error>> {
    let shape = *search::fleets().get(fleet).ok_or("the fleets are 0 to 3")?;
    let outcome = search::search(shape, depth, Options { checks_engine, ..Options::default() });
    println!("fleet {fleet}, depth {depth}: {} states", outcome.states);
    if let Some((breach, path)) = &outcome.failure {
        println!("{breach:?}\n{}", search::replay(shape, path).join("\n"));
    }
    Ok(outcome.failure.is_none())
}

fn scale(clusters: u32, applications: u64) -> Result<bool, Box<dyn Error>> {
    let mut fleet = Fleet::new(clusters, applications);
    println!("installation: {:?}", fleet.release()?);
    println!("first update: {:?}", fleet.release()?);
    // These fill the memory.
    (0..REMEMBERED).try_for_each(|_| fleet.release().map(drop))?;
    println!("later update: {:?}", fleet.release()?);
    println!("new cluster: {:?}", fleet.join()?);
    println!("snapshot: {} bytes", fleet.snapshot_bytes()?);
    Ok(fleet.is_current())
}

fn without() -> bool {
    let mut is_each_needed = true;
    for rule in Rule::ALL {
        let found = month::first_breach_without(*rule, 0..5_000);
        is_each_needed &= found.is_some();
        match found {
            Some((seed, breach)) => println!("{rule:?} {seed} {:?}: {}", breach.guarantee, breach.what),
            None => println!("{rule:?} is not needed in these months"),
        }
    }
    is_each_needed
}

fn play(text: &str) -> bool {
    let mut has_passed = true;
    for case in script::cases(text) {
        let played = script::play(&case, None);
        println!("case {}\n{}", case.name, played.trace.join("\n"));
        played.errors.iter().for_each(|error| println!("WRONG: {}: {error}", case.name));
        has_passed &= played.errors.is_empty();
    }
    has_passed
}
