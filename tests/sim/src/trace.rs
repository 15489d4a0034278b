//! Records a text trace of a run. Its last lines are printed when an invariant is violated.

use std::collections::VecDeque;
use std::fmt::Write as _;

/// The number of lines kept unless `DROVER_SIM_LINES` is set.
const KEPT: usize = 400;

/// Formatting is slow, so a seed first runs without a trace, and runs again with one only if it fails.
#[derive(Debug, Default)]
pub(crate) struct Story {
    is_told: bool,
    kept: usize,
    lines: VecDeque<String>,
}

impl Story {
    pub(crate) fn new(is_enabled: bool) -> Self {
        let configured = std::env::var("DROVER_SIM_LINES").ok();
        let max_lines = configured.and_then(|configured| configured.parse().ok()).unwrap_or(KEPT);
        Self { is_told: is_enabled, kept: max_lines, lines: VecDeque::new() }
    }

    pub(crate) fn tell(&mut self, now_millis: u64, line: impl FnOnce() -> String) {
        if !self.is_told {
            return;
        }
        if self.lines.len() >= self.kept {
            self.lines.pop_front();
        }
        let (secs, millis) = (now_millis / 1000, now_millis % 1000);
        self.lines.push_back(format!("{secs:5}.{millis:03} {}", line()));
    }

    pub(crate) fn is_told(&self) -> bool {
        self.is_told
    }

    pub(crate) fn text(&self) -> String {
        let mut out = String::new();
        for line in &self.lines {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{line}");
        }
        out
    }
}
