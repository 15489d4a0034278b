//! Judges how well one attribute separates failing from healthy clusters.

use std::f64::consts::TAU;

pub(super) const FAILURES_MIN: u64 = 3;
/// Clusters with the attribute must fail this many times as often as the others. In a large fleet, even a slight
/// difference is significant.
const RATE_RATIO_MIN: u64 = 4;

/// Clusters that either fail with one error or are healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    pub failing: u64,
    /// Including the failing ones.
    pub clusters: u64,
}

impl Tally {
    pub(super) fn without(self, part: Self) -> Self {
        Self { failing: self.failing - part.failing, clusters: self.clusters - part.clusters }
    }

    fn healthy(self) -> u64 {
        self.clusters - self.failing
    }

    /// The logarithm of the number of ways to choose the failing clusters.
    fn ln_choices(self) -> f64 {
        ln_factorial(self.clusters) - ln_factorial(self.failing) - ln_factorial(self.healthy())
    }
}

/// An attribute must account for two thirds of the failures.
pub(super) fn covers_enough(covered: u64, failures: u64) -> bool {
    covered >= FAILURES_MIN && 3 * covered >= 2 * failures
}

/// The logarithm of the chance that random failures gather like this in one value of a label or bundle; `None` if the
/// attribute explains too little.
///
/// This is Fisher's exact test, divided by the attribute's share of the clusters. The shares of a label's values add up
/// to 1, so a label with many values gets no more false hints than one with two.
pub(super) fn ln_chance(matching: Tally, all: Tally) -> Option<f64> {
    let others = all.without(matching);
    let fails_more_often = matching.failing * others.clusters >= RATE_RATIO_MIN * others.failing * matching.clusters;
    if others.clusters == 0 || !fails_more_often || !covers_enough(matching.failing, all.failing) {
        return None;
    }
    let ln_exactly = matching.ln_choices() + others.ln_choices() - all.ln_choices();
    // Each more extreme outcome is less likely by at least this factor, so a geometric series bounds their sum.
    let factor =
        (matching.healthy() * others.failing) as f64 / ((matching.failing + 1) * (others.healthy() + 1)) as f64;
    let share = matching.clusters as f64 / all.clusters as f64;
    Some(ln_exactly - (1.0 - factor).ln() - share.ln())
}

/// Stirling's series, which is off by less than 0.003.
fn ln_factorial(count: u64) -> f64 {
    if count < 2 {
        return 0.0;
    }
    let count = count as f64;
    count * count.ln() - count + (TAU * count).ln() / 2.0 + 1.0 / (12.0 * count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(failing: u64, clusters: u64) -> Tally {
        Tally { failing, clusters }
    }

    #[test]
    fn chance_is_close_to_the_exact_one() {
        for (matching, all, exact) in
            [(tally(3, 3), tally(3, 30), 10.0 / 4_060.0), (tally(3, 5), tally(4, 20), 4.0 * 155.0 / 4_845.0)]
        {
            let chance = ln_chance(matching, all).map_or(0.0, f64::exp);
            assert!((chance / exact - 1.0).abs() < 0.01, "{chance} is not {exact}");
        }
    }

    #[test]
    fn significant_but_weak_differences_do_not_count() {
        assert_eq!(ln_chance(tally(3_000, 25_000), tally(4_000, 50_000)), None, "only three times as often");
        assert_eq!(ln_chance(tally(100, 100), tally(200, 50_000)), None, "only half of the failures");
    }
}
