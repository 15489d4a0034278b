//! The results that the benchmark page shows. A benchmark records them beside the details that it only prints.

use std::fmt::Display;

use parking_lot::Mutex;

use crate::show;
use crate::stats::Times;

static RECORDED: Mutex<Vec<Figure>> = Mutex::new(Vec::new());

#[derive(Clone, Debug, Default)]
#[must_use]
pub(crate) struct Figure {
    pub(crate) measurement: String,
    pub(crate) result: String,
    pub(crate) reference: String,
    ratio: Option<f64>,
    target: Option<f64>,
}

impl Figure {
    pub(crate) fn new(measurement: impl Display, result: impl Display) -> Self {
        Self { measurement: measurement.to_string(), result: result.to_string(), ..Self::default() }
    }

    /// Compares two medians. `which` says how the reference differs.
    pub(crate) fn of_times(measurement: impl Display, result: &Times, reference: &Times, which: &str) -> Self {
        let ratio = result.median() / reference.median();
        Self::new(measurement, result.brief()).against(format!("{} {which}", reference.brief()), ratio)
    }

    /// `ratio` is the result divided by the reference, so less is better.
    pub(crate) fn against(self, reference: impl Display, ratio: f64) -> Self {
        Self { reference: reference.to_string(), ratio: Some(ratio), ..self }
    }

    /// The highest ratio that counts as good.
    pub(crate) fn target(self, ratio: f64) -> Self {
        Self { target: Some(ratio), ..self }
    }

    /// The ratio with its target.
    pub(crate) fn verdict(&self) -> String {
        let Some(ratio) = self.ratio else { return String::new() };
        let decimals = if ratio < 0.1 { 3 } else { 2 };
        match self.target {
            Some(target) if ratio <= target => format!("{ratio:.decimals$}, target {target}"),
            Some(target) => format!("**{ratio:.decimals$}, misses {target}**"),
            None => format!("{ratio:.decimals$}"),
        }
    }

    pub(crate) fn record(self) {
        let comparison = self.ratio.map(|_| format!(" against {}: {}", self.reference, self.verdict()));
        show(&[(&self.measurement, format!("{}{}", self.result, comparison.unwrap_or_default()))]);
        RECORDED.lock().push(self);
    }
}

/// The figures since the last call.
pub(crate) fn take_recorded() -> Vec<Figure> {
    std::mem::take(&mut RECORDED.lock())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_above_its_target_or_without_a_value_is_a_miss() {
        let verdict = |ratio| Figure::new("a", "b").against("c", ratio).target(1.5).verdict();
        assert_eq!(
            [1.5, 1.51, f64::NAN].map(verdict),
            ["1.50, target 1.5", "**1.51, misses 1.5**", "**NaN, misses 1.5**"]
        );
    }
}
