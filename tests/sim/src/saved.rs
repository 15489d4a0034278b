//! The lines of `tests/saved-seeds.jsonl`, which keeps the seeds that a sweep has failed on.

use serde::{Deserialize, Serialize};

use crate::invariants::Violation;
use crate::run::{Outcome, Settings, run, run_with_cut_offs, run_with_stages};

/// The kind of world in which a seed is run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Sweep {
    Faults,
    Stages,
    CutOffs,
}

impl Sweep {
    #[must_use]
    pub fn run(self, settings: Settings) -> Outcome {
        match self {
            Self::Faults => run(settings),
            Self::Stages => run_with_stages(settings, None),
            Self::CutOffs => Outcome::of(&run_with_cut_offs(settings, None)),
        }
    }

    /// Describes a failure, with the line that saves its seed.
    #[must_use]
    pub fn report(self, seed: u64, violation: &Violation) -> String {
        let saved = SavedSeed { sweep: self, seed };
        let line = serde_json::to_string(&saved).unwrap_or_default();
        format!("seed {seed}: {violation}\nadd this line to tests/sim/tests/saved-seeds.jsonl:\n{line}")
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedSeed {
    pub sweep: Sweep,
    pub seed: u64,
}
