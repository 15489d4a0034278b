//! The lines of `tests/saved-seeds.jsonl` and `tests/saved-months.jsonl`, which keep everything that a sweep has failed on.

use serde::{Deserialize, Serialize};

use crate::guarantees::setup::Setup;
use crate::invariants::Violation;
use crate::run::{Settings, run, run_with_cut_offs, run_with_stages};
use crate::team::{Action, Month};

/// The kind of world in which a seed is run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Sweep {
    Faults,
    Stages,
    CutOffs,
}

impl Sweep {
    /// Runs a seed, and returns its first violation.
    #[must_use]
    pub fn run(self, settings: Settings) -> Option<Violation> {
        match self {
            Self::Faults => run(settings).violation,
            Self::Stages => run_with_stages(settings, None).violation,
            Self::CutOffs => run_with_cut_offs(settings, None).violation().cloned(),
        }
    }

    /// Describes a failure, with the line that saves its seed.
    #[must_use]
    pub fn report(self, seed: u64, violation: &Violation) -> String {
        let saved = SavedSeed { sweep: self, seed, fails: Some(violation.invariant.to_owned()) };
        let line = serde_json::to_string(&saved).unwrap_or_default();
        format!("seed {seed}: {violation}\nadd this line to tests/sim/tests/saved-seeds.jsonl:\n{line}")
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedSeed {
    pub sweep: Sweep,
    pub seed: u64,
    /// The invariant that it still violates.
    pub fails: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "'de: 'static"))]
pub struct SavedMonth {
    setup: Setup,
    actions: Vec<Action>,
    /// The rule that it still breaks first.
    pub fails: Option<String>,
}

impl SavedMonth {
    #[must_use]
    pub fn month(&self) -> Month {
        Month { setup: self.setup, actions: self.actions.clone() }
    }
}

#[must_use]
pub fn saved_month_name(index: usize) -> String {
    format!("line_{:03}", index + 1)
}
