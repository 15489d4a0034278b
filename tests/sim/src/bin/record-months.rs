//! `record-months [--saved] [FOLDER]`: plays the saved months and the recorded seeds, and rewrites `recorded-months.txt` and
//! the table of exemptions. With `--saved`, the seeds keep their lines. FOLDER gets each month's assignments, for `diff`.
#![allow(clippy::print_stdout, reason = "it names the months that break a rule")]

use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io, thread};

use tests_sim::recording::{self, RECORDED_SEEDS};
use tests_sim::team::{Month, Play};
use tests_sim::{SavedMonth, saved_month_name};

fn record(name: &str, month: &Month, folder: Option<&Path>) -> io::Result<String> {
    let played = month.play();
    if let Some(breach) = played.breaches.first() {
        println!("{name}: {}: {}", breach.rule, breach.message);
    }
    if let Some(folder) = folder {
        fs::write(folder.join(name), &played.assignments)?;
    }
    Ok(recording::line(name, &played))
}

/// One line for each month, in any order.
fn record_all(months: &[(String, Month)], folder: Option<&Path>) -> io::Result<Vec<String>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let own = std::iter::from_fn(|| months.get(next.fetch_add(1, Ordering::Relaxed)));
        own.map(|(name, month)| record(name, month, folder)).collect::<io::Result<Vec<String>>>()
    };
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..thread::available_parallelism()?.get()).map(|_| scope.spawn(work)));
        let mut lines = Vec::new();
        for worker in workers {
            lines.extend(worker.join().map_err(|_| io::Error::other("a month panicked"))??);
        }
        Ok(lines)
    })
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let keeps_seeds = arguments.iter().any(|argument| argument == "--saved");
    let folder = arguments.iter().find(|argument| *argument != "--saved").map(Path::new);
    folder.map(fs::create_dir_all).transpose()?;
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let record_path = package.join("tests/recorded-months.txt");
    let page_path = package.join("../../docs/test-coverage.md");

    let mut months = Vec::new();
    for (index, line) in fs::read_to_string(package.join("tests/saved-months.jsonl"))?.leak().lines().enumerate() {
        months.push((saved_month_name(index), serde_json::from_str::<SavedMonth>(line)?.month()));
    }
    let mut lines = Vec::new();
    if keeps_seeds {
        let recorded = fs::read_to_string(&record_path)?;
        lines.extend(recorded.lines().filter(|line| line.starts_with("seed_")).map(str::to_owned));
    } else {
        months.extend((0..RECORDED_SEEDS).map(|seed| (format!("seed_{seed:03}"), Month::generate(seed))));
    }
    lines.extend(record_all(&months, folder)?);
    lines.sort();

    let recorded = lines.join("\n") + "\n";
    fs::write(record_path, &recorded)?;
    let page = recording::with_current_table(&fs::read_to_string(&page_path)?, &recorded);
    fs::write(page_path, page.ok_or("docs/test-coverage.md has no table of exemptions")?)?;
    Ok(())
}
