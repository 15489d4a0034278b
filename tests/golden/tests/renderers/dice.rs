//! Seeded choices for generated cases, which are the same on every machine.

use std::ops::Range;

use anyhow::Result;
use proto_model::Digest;

pub(crate) struct Dice(Digest);

impl Dice {
    pub(crate) fn new(seed: u32) -> Self {
        Self(Digest::of(&seed.to_be_bytes()))
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = Digest::of(&self.0.0);
        usize::from(u16::from_be_bytes([self.0.0[0], self.0.0[1]])) % limit
    }

    pub(crate) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

/// The seeds to play, unless `DROVER_TEST_SEEDS=FIRST..END` names others.
pub(crate) fn seeds(sample: u32, whole: u32, full: u32) -> Result<Range<u32>> {
    match std::env::var("DROVER_TEST_SEEDS").unwrap_or_default().split_once("..") {
        Some((first, end)) => Ok(first.parse()?..end.parse()?),
        None => Ok(0..tests_sweep::sample_or_whole(sample, tests_sweep::quick_or_full(whole, full))),
    }
}
