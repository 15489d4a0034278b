//! Measures what a replica uses at one fleet size, and compares sizes.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::loaded_hub::LoadedHub;
use super::replicas::NUMBERS;
use crate::figure::Figure;
use crate::show;
use crate::spoke::memory::Memory;
use crate::stats::Times;

/// Each with its unit.
const NAMES: [(&str, &str); 3] =
    [("Resident memory", "MiB"), ("CPU for a commit to one bundle in every store", "ms"), ("Idle CPU", "mCPU")];
/// A replica returns freed memory after a quiet second.
const TRIM: Duration = Duration::from_secs(2);

pub(super) struct Usage {
    clusters: f64,
    /// The means of the replicas, in the order of [`NAMES`].
    values: [f64; 3],
}

impl Usage {
    /// Each commit changes one bundle in every cluster. Its cost includes the reports and the status index.
    pub(super) fn measure(fleet: &mut LoadedHub, commits: u32, idle: Duration) -> Result<Self> {
        let (mut cpu, mut delivered) = (Times::default(), Times::default());
        fleet.hub.scrape_all()?;
        fleet.wait_quiet()?;
        for _ in 0..commits {
            let (before, start, change) = (fleet.hub.cpu()?, Instant::now(), fleet.commit("app-09")?);
            fleet.wait_holding(&change)?;
            delivered.push(start.elapsed());
            cpu.push(fleet.hub.retry("every client has reported", || {
                fleet.wait_quiet()?;
                fleet.hub.scrape_all()?;
                let (used, index) = (mean(fleet.hub.cpu_since(before)?), fleet.hub.metric("applied_index")?);
                fleet.check_reported(1)?;
                anyhow::ensure!(fleet.hub.metric("applied_index")? == index, "the replicas were still at work");
                Ok(used)
            })?);
        }
        std::thread::sleep(TRIM);
        let (before, start) = (fleet.hub.cpu()?, Instant::now());
        std::thread::sleep(idle);
        let idle = 1_000.0 * mean(fleet.hub.cpu_since(before)?).div_duration_f64(start.elapsed());
        let resident = memory_mib(fleet, |memory| memory.resident)?;
        let values = [resident.iter().sum::<f64>() / resident.len() as f64, cpu.median(), idle];
        show(&[
            ("  commit -> every client has it", delivered.to_string()),
            ("  CPU per commit and replica", cpu.to_string()),
            ("  idle CPU per replica", format!("{idle:.0} mCPU")),
            ("  memory by replica", format!("{resident:.0?} MiB; replica {} leads", fleet.hub.leader()?)),
        ]);
        Ok(Self { clusters: fleet.clusters as f64, values })
    }

    /// The growth per cluster since a smaller fleet.
    fn slope(&self, smaller: &Self, at: usize) -> f64 {
        (self.values[at] - smaller.values[at]) / (self.clusters - smaller.clusters)
    }
}

fn mean(times: [Duration; 3]) -> Duration {
    times.iter().sum::<Duration>() / 3
}

pub(super) fn memory_mib(fleet: &LoadedHub, kib: impl Fn(&Memory) -> u64) -> Result<Vec<f64>> {
    let of = |number| Ok(kib(&Memory::of(fleet.hub.processes.pid(number)?)?) as f64 / 1024.0);
    NUMBERS.into_iter().map(of).collect()
}

/// Compares the largest fleet with the smallest, and with a line through the two smallest. The cost of a hub without
/// clusters is subtracted, because it would favour the larger fleet.
pub(super) fn compare(empty: &Usage, sizes: &[Usage]) {
    let [first, between @ .., last] = sizes else { return };
    for (at, (name, unit)) in NAMES.into_iter().enumerate() {
        let reference = format!("{:.0} {unit} with {} stores", first.values[at], first.clusters);
        let figure = Figure::new(name, format!("{:.0} {unit}", last.values[at]));
        figure.against(reference, last.slope(empty, at) / first.slope(empty, at)).target(1.2).record();
        if let Some(second) = between.first() {
            let predicted = first.values[at] + second.slope(first, at) * (last.clusters - first.clusters);
            let error = 100.0 * (predicted / last.values[at] - 1.0);
            show(&[("  predicted, measured", format!("{predicted:.0}, {:.0}: {error:+.0} %", last.values[at]))]);
        }
    }
}
