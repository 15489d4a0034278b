//! Runs one round: commits the release of every cell, disturbs the cluster, and watches all cells until the last has ended.

use std::io::{self, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::cell::{Cell, Disturbance};
use super::disturbance;
use super::judge::{Judge, Outcome, Snapshot};
use super::testbed::Testbed;
use crate::cluster::Cluster;
use crate::manifests::NEXT;

const POLL: Duration = Duration::from_secs(1);
/// From the commit: a disturbance, a whole new deadline, and a soak or a rollback.
const TIMEOUT: Duration = Duration::from_secs(240);
/// From the commit: the disturbance then begins even if a release is late, so that it still falls into the others' soak.
const DISTURBANCE_DELAY_MAX: Duration = Duration::from_secs(25);

struct Round<'a> {
    testbed: &'a Testbed<'a>,
    committed: Instant,
    entries: Vec<Entry<'a>>,
}

struct Entry<'a> {
    judge: Judge<'a>,
    /// A failure has the diagnosis of the moment at which it was seen.
    state: Result<Outcome, String>,
}

/// Returns the result of each cell. An error means that the round could not be carried out.
pub(super) fn run(
    cluster: &Cluster,
    dist: Option<&Path>,
    disturbance: Disturbance,
    cells: &[&Cell],
) -> Result<Vec<Result<(), String>>> {
    let name = disturbance.name();
    writeln!(io::stdout(), "{name}: installing {} bundles; the times count from the next commit", cells.len())?;
    let testbed = Testbed::start(cluster, dist, cells)?;
    let judges = Judge::all(&testbed, cells)?;
    disturbance::prepare(cluster, disturbance, cells)?;
    testbed.commit(cells, NEXT)?;
    let committed = Instant::now();
    let entries = judges.into_iter().map(|judge| Entry { judge, state: Ok(Outcome::Waiting(String::new())) });
    let mut round = Round { testbed: &testbed, committed, entries: entries.collect() };

    round.watch_until(|entries| {
        committed.elapsed() > DISTURBANCE_DELAY_MAX || entries.iter().all(|entry| entry.judge.is_under_way())
    })?;
    log(committed, name, "under way")?;
    thread::scope(|scope| {
        let running = scope.spawn(|| disturbance::run(&testbed, disturbance, cells, committed));
        round.watch_until(|_| running.is_finished())?;
        running.join().ok().context("the disturbance panicked")?
    })?;
    log(committed, name, "over")?;
    round.watch_until(|entries| !entries.iter().any(|entry| matches!(entry.state, Ok(Outcome::Waiting(_)))))?;

    writeln!(io::stdout(), "logs of Drover: {}", testbed.save_logs(name)?.display())?;
    let result = |entry: Entry<'_>| match entry.state? {
        Outcome::Passed => Ok(()),
        Outcome::Waiting(missing) => Err(failure(&testbed, &entry.judge, &format!("timed out: {missing}"))),
    };
    Ok(round.entries.into_iter().map(result).collect())
}

impl Round<'_> {
    /// Also returns at the timeout. Cells that have passed are still watched, because they can yet fail.
    fn watch_until(&mut self, is_done: impl Fn(&[Entry<'_>]) -> bool) -> Result<()> {
        loop {
            let snapshot = Snapshot::take(self.testbed)?;
            for Entry { judge, state } in self.entries.iter_mut().filter(|entry| entry.state.is_ok()) {
                let outcome = judge.observe(self.testbed.cluster, &snapshot, self.committed.elapsed());
                match &outcome {
                    Ok(Outcome::Passed) if *state != Ok(Outcome::Passed) => {
                        log(self.committed, &judge.cell.name, "as expected")?;
                    }
                    Ok(_) => {}
                    Err(error) => log(self.committed, &judge.cell.name, &error.to_string())?,
                }
                *state = outcome.map_err(|error| failure(self.testbed, judge, &format!("{error:#}")));
            }
            if is_done(&self.entries) || self.committed.elapsed() > TIMEOUT {
                return Ok(());
            }
            thread::sleep(POLL);
        }
    }
}

fn log(committed: Instant, subject: &str, event: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "{:>5} s  {subject}: {event}", committed.elapsed().as_secs())?)
}

fn failure(testbed: &Testbed<'_>, judge: &Judge<'_>, reason: &str) -> String {
    let answer = judge.request().unwrap_or_else(|error| format!("none ({error})"));
    format!("{reason}\nthe Service's answer: {answer}\n\n{}", testbed.diagnosis(judge.cell))
}
