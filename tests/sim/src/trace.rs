//! Records a text trace of a run. Its last lines are printed when an invariant is violated.

use std::collections::VecDeque;
use std::fmt::Write as _;

/// The number of lines kept unless `DROVER_SIM_LINES` is set.
const DEFAULT_MAX_LINES: usize = 400;

/// Formatting is slow, so a seed first runs without a trace, and runs again with one only if it fails.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    is_enabled: bool,
    max_lines: usize,
    lines: VecDeque<String>,
}

impl Trace {
    pub(crate) fn new(is_enabled: bool) -> Self {
        let configured = std::env::var("DROVER_SIM_LINES").ok();
        let max_lines = configured.and_then(|configured| configured.parse().ok()).unwrap_or(DEFAULT_MAX_LINES);
        Self { is_enabled, max_lines, lines: VecDeque::new() }
    }

    pub(crate) fn record(&mut self, now_millis: u64, line: impl FnOnce() -> String) {
        if !self.is_enabled {
            return;
        }
        if self.lines.len() >= self.max_lines {
            self.lines.pop_front();
        }
        let (secs, millis) = (now_millis / 1000, now_millis % 1000);
        self.lines.push_back(format!("{secs:5}.{millis:03} {}", line()));
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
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
