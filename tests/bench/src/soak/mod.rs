//! A soak test of three replicas and a large fleet: continuous commits and operator writes, a leader kill, a reconnect
//! storm, and 1 % of spokes that stop reading.
//!
//! A lost write or unfinished work is an error at once. A missed target is an error after all figures are printed. The
//! faults come first, so that memory and latency are compared between like periods.

mod content;
mod faults;
pub(crate) mod largest;
mod loaded_hub;
mod memory;
mod operator;
pub(crate) mod recovery;
mod replicas;
mod sizing;
mod slow_spokes;
mod testbed;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::stats::Times;
use crate::{RunSize, show};
use testbed::Testbed;

/// The p99 with stalled spokes, as a multiple of that without.
const LATENCY_RATIO_MAX: f64 = 1.2;
/// Whether the slow spokes are stalled, by commit. The order cancels a steady drift, and so does each half.
const STALLS: [bool; 8] = [false, false, true, true, true, true, false, false];
const IDLE_MAX: Duration = Duration::from_secs(30);

// Not a doc comment, because clap would show it as the program's description.
#[derive(Clone, Copy, clap::Args)]
#[group(id = "soak")]
pub(crate) struct Size {
    /// Number of connected clusters in `soak`
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(2..))]
    soak_spokes: u32,
    /// Seconds of commits in `soak`; it goes on until both compared phases have as many commits
    #[arg(long, default_value_t = 600)]
    soak_secs: u64,
    /// Nice value of the spokes' processes in `soak`; use 0 if other programs keep the machine busy
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(..=19))]
    soak_nice: u8,
}

pub(crate) fn run(size: Size, shape: RunSize) -> Result<()> {
    let duration = Duration::from_secs(size.soak_secs);
    let mut testbed = Testbed::start(RunSize { spokes: size.soak_spokes as usize, ..shape }, size.soak_nice)?;
    measure_idle(&testbed, IDLE_MAX.min(duration / 10))?;
    let (start, writer) = (Instant::now(), testbed.operator.write_continuously(duration));
    measure_commit_cpu(&mut testbed, start + duration / 10)?;
    faults::kill_leader(&mut testbed)?;
    faults::reconnect_all(&mut testbed)?;
    let steady_from = Instant::now();
    let latency_ratio = compare_stalls(&mut testbed, start + duration)?;
    let took = start.elapsed();
    let writes = testbed.operator.finish(writer)?;
    let growth = testbed.memory.show(steady_from.max(start + took / 3));
    testbed.check_nothing_lost()?;
    show(&[
        ("seconds, commits", format!("{}, {}", took.as_secs(), testbed.commits())),
        ("operator writes", format!("{writes}, p99 {:.0} ms", writes.percentile(99))),
        ("acknowledged writes and commits lost", "none, on any replica".to_owned()),
        ("leader changes other than by the kill", testbed.hub.unplanned_elections()?.to_string()),
        ("streams that timed out before their Hello", testbed.hub.hello_timeouts().to_string()),
    ]);
    testbed.hub.check_no_faults()?;
    ensure!(growth <= memory::GROWTH_MAX, "a replica's memory did not level off: it grew {growth:.2} times");
    ensure!(latency_ratio <= LATENCY_RATIO_MAX, "stalled spokes raised the others' p99 {latency_ratio:.2} times");
    Ok(())
}

fn measure_idle(testbed: &Testbed, time: Duration) -> Result<()> {
    let (start, before) = (Instant::now(), testbed.hub.cpu()?);
    std::thread::sleep(time);
    let used = testbed.hub.cpu_since(before)?;
    let percent = used.map(|cpu| format!("{:.1}", 100.0 * cpu.as_secs_f64() / start.elapsed().as_secs_f64()));
    show(&[(&format!("idle CPU by replica, {} s", time.as_secs()), format!("{} % of a core", percent.join(", ")))]);
    Ok(())
}

/// Runs before the faults, while the spokes are spread evenly over the replicas.
fn measure_commit_cpu(testbed: &mut Testbed, until: Instant) -> Result<()> {
    let (mut leader, mut followers) = (Times::default(), Times::default());
    // The first commit is a warm-up.
    testbed.deliver_commit()?;
    while leader.count() == 0 || Instant::now() < until {
        let (leads, before) = (testbed.hub.leader()?, testbed.hub.cpu()?);
        testbed.deliver_commit()?;
        for (number, cpu) in replicas::NUMBERS.into_iter().zip(testbed.hub.cpu_since(before)?) {
            if number == leads { leader.push(cpu) } else { followers.push(cpu) }
        }
    }
    show(&[("CPU per commit, leader", leader.to_string()), ("CPU per commit, each follower", followers.to_string())]);
    Ok(())
}

/// The times from seeing a commit until the reading spokes acknowledge it.
#[derive(Default)]
struct Latency {
    all: Times,
    /// The p99 of each commit.
    p99: Times,
}

/// Makes commits with and without stalled spokes, and returns the ratio of the other spokes' p99.
///
/// It compares the medians of the commits' p99, because the p99 of all samples depends on the one slowest commit.
fn compare_stalls(testbed: &mut Testbed, until: Instant) -> Result<f64> {
    let (mut reading, mut stalled, mut ignored) = (Latency::default(), Latency::default(), 0);
    for (round, is_stalled) in STALLS.into_iter().cycle().enumerate() {
        if round >= STALLS.len() && round.is_multiple_of(STALLS.len() / 2) && Instant::now() >= until {
            break;
        }
        testbed.set_stalled(is_stalled)?;
        let times = testbed.deliver_commit()?;
        // An election can make a replica drop its streams, and a stalled spoke does not notice.
        if is_stalled && !testbed.are_stalled_and_connected()? {
            ignored += 1;
            continue;
        }
        let latency = if is_stalled { &mut stalled } else { &mut reading };
        latency.p99.push(Duration::from_secs_f64(times.percentile(99) / 1000.0));
        latency.all.extend(&times);
    }
    testbed.set_stalled(false)?;
    ensure!(stalled.p99.count() > 0, "the stalled spokes never stayed connected during a commit");
    let ratio = stalled.p99.median() / reading.p99.median();
    let pooled = [&reading, &stalled].map(|latency| latency.all.percentile(99));
    show(&[
        ("commit seen -> acknowledged, p99 per commit", reading.p99.to_string()),
        ("  while the slow spokes are stalled", stalled.p99.to_string()),
        ("  ratio of the medians", format!("{ratio:.2}; the target is {LATENCY_RATIO_MAX}")),
        ("  p99 of all commits: reading, stalled", format!("{:.0} ms, {:.0} ms", pooled[0], pooled[1])),
        ("  commits left out: a stalled spoke was offline", ignored.to_string()),
    ]);
    Ok(ratio)
}
