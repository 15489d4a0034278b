//! Samples the replicas' resident memory, and decides whether it levels off.

use std::time::Instant;

use anyhow::Result;

use super::replicas::{NUMBERS, ReplicaSet};
use crate::show;
use crate::spoke::memory::Memory;

/// A replica's memory in the last third, as a multiple of that in the middle third.
pub(super) const GROWTH_MAX: f64 = 1.1;
const SAMPLES_SHOWN_MAX: usize = 12;

/// Sizes are in KiB, by replica.
#[derive(Default)]
pub(super) struct MemorySamples {
    samples: Vec<(Instant, [u64; 3])>,
    /// The kernel's high-water marks, across restarts.
    peaks: [u64; 3],
}

impl MemorySamples {
    /// Takes a sample and returns it as text.
    pub(super) fn sample(&mut self, hub: &ReplicaSet) -> Result<String> {
        let mut sample = [0; 3];
        for (at, number) in NUMBERS.into_iter().enumerate() {
            let memory = Memory::of(hub.processes.pid(number)?)?;
            sample[at] = memory.resident;
            self.peaks[at] = self.peaks[at].max(memory.peak);
        }
        self.samples.push((Instant::now(), sample));
        Ok(mib(sample))
    }

    /// Compares the two halves of the samples since `middle_from`, and returns the largest growth of a replica.
    pub(super) fn show(&self, middle_from: Instant) -> f64 {
        let skipped = self.samples.partition_point(|(time, _)| *time < middle_from);
        let mut largest = 0.0;
        for (at, number) in NUMBERS.into_iter().enumerate() {
            let all: Vec<u64> = self.samples.iter().map(|(_, sample)| sample[at]).collect();
            let (middle, last) = medians_of_halves(&all[skipped.min(all.len().saturating_sub(2))..]);
            let growth = last as f64 / middle.max(1) as f64;
            let shown = all.iter().copied().step_by(all.len().div_ceil(SAMPLES_SHOWN_MAX).max(1));
            show(&[
                (&format!("memory of replica {number} over time"), mib(shown)),
                ("  middle third, last third, peak", mib([middle, last, self.peaks[at]])),
                ("  last third / middle third", format!("{growth:.2}; the target is {GROWTH_MAX}")),
            ]);
            largest = growth.max(largest);
        }
        largest
    }
}

fn medians_of_halves(samples: &[u64]) -> (u64, u64) {
    let median = |half: &[u64]| {
        let mut sorted = half.to_vec();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or_default()
    };
    let (first, second) = samples.split_at(samples.len() / 2);
    (median(first), median(second))
}

fn mib(kib: impl IntoIterator<Item = u64>) -> String {
    let all: Vec<String> = kib.into_iter().map(|kib| format!("{:.0}", kib as f64 / 1024.0)).collect();
    format!("{} MiB", all.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_counts_and_a_spike_does_not() {
        assert_eq!(medians_of_halves(&[100, 110, 120, 130, 140, 150]), (110, 140));
        assert_eq!(medians_of_halves(&[100, 100, 100, 100, 900, 100]), (100, 100));
    }
}
