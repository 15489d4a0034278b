//! Plays generated months.
//!
//! `DROVER_DELIVERY_SEEDS=100..200` chooses other seeds. A single one, such as `107`, is shortened if it fails.

use std::env;
use std::ops::Range;

use tests_delivery::month;
use tests_sweep::{quick_or_full, sample_or_whole};

fn seeds() -> Range<u64> {
    let Ok(text) = env::var("DROVER_DELIVERY_SEEDS") else { return 0..sample_or_whole(4, quick_or_full(60, 2_000)) };
    let first = text.split("..").next().unwrap().parse().unwrap();
    first..text.split_once("..").map_or(first + 1, |(_, end)| end.parse().unwrap())
}

#[test]
fn generated_months_lose_no_object_and_reach_the_head() {
    let shortens = seeds().count() == 1;
    let failures = Vec::from_iter(seeds().filter_map(|seed| month::play(seed, shortens).err()));
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
