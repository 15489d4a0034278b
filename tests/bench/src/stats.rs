//! Summarizes timing samples as a median, a range and percentiles.

use std::fmt;
use std::time::Duration;

/// Samples in milliseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Times(Vec<f64>);

impl Times {
    pub(crate) fn push(&mut self, time: Duration) {
        self.0.push(time.as_secs_f64() * 1000.0);
    }

    pub(crate) fn extend(&mut self, other: &Self) {
        self.0.extend(&other.0);
    }

    #[must_use]
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// The median, in milliseconds.
    #[must_use]
    pub(crate) fn median(&self) -> f64 {
        let sorted = self.sorted();
        match (sorted.get(sorted.len() / 2), sorted.get(sorted.len().saturating_sub(1) / 2)) {
            (Some(above), Some(below)) => f64::midpoint(*above, *below),
            _ => f64::NAN,
        }
    }

    /// The nearest-rank percentile, in milliseconds.
    #[must_use]
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        let sorted = self.sorted();
        let rank = (sorted.len() * percent).div_ceil(100);
        sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
    }

    /// The median with the range, for the benchmark page.
    #[must_use]
    pub(crate) fn brief(&self) -> String {
        let (median, least, most) = (self.median(), self.percentile(0), self.percentile(100));
        let (per_unit, unit) = if median < 1_000.0 { (1.0, "ms") } else { (1_000.0, "s") };
        let decimals = if median < per_unit { 2 } else { usize::from(median < 10.0 * per_unit) };
        let [median, least, most] = [median, least, most].map(|millis| format!("{:.decimals$}", millis / per_unit));
        if least == most { format!("{median} {unit}") } else { format!("{median} {unit} ({least}–{most})") }
    }

    fn sorted(&self) -> Vec<f64> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        sorted
    }
}

impl From<Duration> for Times {
    fn from(time: Duration) -> Self {
        Self(vec![time.as_secs_f64() * 1000.0])
    }
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let least = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        let most = self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        write!(f, "{:.1} ms median ({least:.1} to {most:.1}, n = {})", self.median(), self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_median_of_odd_and_even_counts() {
        let mut times = Times::default();
        for millis in [9, 1, 5] {
            times.push(Duration::from_millis(millis));
        }
        assert_eq!(times.median(), 5.0);
        times.push(Duration::from_millis(6));
        assert_eq!(times.median(), 5.5);
        assert_eq!(times.to_string(), "5.5 ms median (1.0 to 9.0, n = 4)");
        assert_eq!([times.brief(), Times::from(Duration::from_secs(61)).brief()], ["5.5 ms (1.0–9.0)", "61 s"]);
    }

    #[test]
    fn computes_95th_percentile() {
        let mut times = Times::default();
        (1..=100).rev().for_each(|millis| times.push(Duration::from_millis(millis)));
        assert_eq!(times.percentile(95), 95.0);
    }
}
