//! Lines for the debug log. The agent collects them, and the runtime writes them.
//!
//! **Invariant:** a line has only names, fixed text and the messages that reports have, so it is as free of secrets as they are.

use std::collections::BTreeMap;

use proto_model::assign::Entry;
use proto_model::report::abridge_message;
use proto_model::verdict::{RolloutNotice, release_id};
use proto_model::{Digest, Identity};

use crate::ledger::Ledger;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceLine {
    pub bundle: String,
    /// `None` while the bundle is being removed.
    pub variant: Option<Digest>,
    /// Known once the hub has announced the rollout of this release, and until the spoke restarts.
    pub commit: Option<String>,
    pub object: Option<Identity>,
    /// Such as `apply` or `failed`.
    pub step: &'static str,
    pub reason: String,
}

#[derive(Debug, Default)]
pub(crate) struct Trace {
    is_enabled: bool,
    lines: Vec<TraceLine>,
    /// The release and commit of each bundle's last notice.
    commits: BTreeMap<String, (Digest, String)>,
}

impl Trace {
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn on_notice(&mut self, notice: &RolloutNotice) {
        if self.is_enabled && !notice.commit.is_empty() {
            self.commits.insert(notice.bundle.clone(), (notice.release, notice.commit.clone()));
        }
    }

    pub(crate) fn record(
        &mut self,
        ledger: &Ledger,
        bundle: &str,
        object: Option<&Identity>,
        step: &'static str,
        reason: &str,
    ) {
        if !self.is_enabled {
            return;
        }
        let assignment = ledger.entries.get(bundle).and_then(Entry::assignment);
        let release = assignment.map(|assignment| release_id(assignment.variant, assignment.variables.digest()));
        let announced = self.commits.get(bundle).filter(|(announced, _)| Some(*announced) == release);
        self.lines.push(TraceLine {
            bundle: bundle.to_owned(),
            variant: assignment.map(|assignment| assignment.variant),
            commit: announced.map(|(_, commit)| commit.clone()),
            object: object.cloned(),
            step,
            reason: abridge_message(reason),
        });
    }

    pub(crate) fn take(&mut self) -> Vec<TraceLine> {
        std::mem::take(&mut self.lines)
    }
}
