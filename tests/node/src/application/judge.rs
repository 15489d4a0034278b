//! Judges a release by the objects in both clusters and by the application's answers.
//!
//! | `expect` | Fails at once if | Passes once |
//! |---|---|---|
//! | `kept` | a bundle goes back | both clusters have every changed bundle, and the application answers |
//! | `undone` | the later wave gets any part | every changed bundle has gone back, and the application answers |
//! | `stopped` | the same | every changed bundle has gone back |
//! | `held` | the same, or a bundle goes back | the canary has had the release for two soaks |
//!
//! `undone` and `stopped` also fail if an outage with a reported cause outlasts `crashGrace` by a minute before a rollback
//! begins. Drover's status starts that clock. It also shows the rollback of a bundle that changed nothing at the canary,
//! such as one whose first hook failed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::Timers;
use super::definition::Expectation;
use super::instance::Instance;
use super::observer::Snapshot;

pub(super) struct Judge {
    expectation: Expectation,
    reaction_max: Duration,
    soak: Duration,
    /// When the canary got a release that is to be held.
    held_since: Option<Instant>,
    /// The highest revision of each bundle that the canary has had.
    applied: BTreeMap<String, usize>,
    /// When the first bundle went back.
    pub(super) rollback_began: Option<Instant>,
    /// When Drover first showed a fault during the current outage.
    outage_reported: Option<Instant>,
    pub(super) longest_reported_outage: Duration,
}

impl Judge {
    pub(super) fn new(expectation: Expectation, timers: Timers) -> Self {
        Self {
            expectation,
            reaction_max: Duration::from_secs(timers.crash_grace_secs + 60),
            soak: Duration::from_secs(timers.soak_secs),
            held_since: None,
            applied: BTreeMap::new(),
            rollback_began: None,
            outage_reported: None,
            longest_reported_outage: Duration::ZERO,
        }
    }

    /// Returns the condition that the clusters do not meet yet. An error is final.
    pub(super) fn check_clusters(&mut self, instance: &Instance<'_>, snapshot: &Snapshot) -> Result<Option<String>> {
        let mut missing = None;
        for (bundle, revision) in instance.changed_bundles() {
            let canary = *snapshot.canary.get(&bundle).with_context(|| format!("the canary has lost {bundle}"))?;
            let later = *snapshot.later.get(&bundle).with_context(|| format!("the later wave has lost {bundle}"))?;
            let applied = self.applied.entry(bundle.clone()).or_default();
            *applied = canary.max(*applied);
            let is_withdrawn = matches!(snapshot.rollout_status(&bundle), "rolling_back" | "rolled_back");
            let is_back = canary < *applied || (*applied < revision && is_withdrawn);
            if self.expectation == Expectation::Kept {
                ensure!(!is_back, "{bundle} was rolled back");
                if canary < revision || later < revision {
                    missing = Some(format!("{bundle} has not reached both clusters"));
                }
                continue;
            }
            ensure!(later == 0, "{bundle} reached the later wave");
            if self.expectation == Expectation::Held {
                ensure!(!is_back, "{bundle} was rolled back");
                if canary < revision || self.held_since.get_or_insert_with(Instant::now).elapsed() < 2 * self.soak {
                    missing = Some(format!("{bundle} has not stayed at the canary for two soaks"));
                }
            } else if is_back {
                self.rollback_began.get_or_insert_with(Instant::now);
            } else {
                missing = Some(format!("{bundle} has not been rolled back"));
            }
        }
        Ok(missing)
    }

    pub(super) fn check_outage(&mut self, is_down: bool, is_reported: bool) -> Result<()> {
        if !is_down
            || self.rollback_began.is_some()
            || matches!(self.expectation, Expectation::Kept | Expectation::Held)
        {
            self.outage_reported = None;
        } else if is_reported {
            self.outage_reported.get_or_insert_with(Instant::now);
        }
        let lasted = self.outage_reported.map(|since| since.elapsed()).unwrap_or_default();
        self.longest_reported_outage = lasted.max(self.longest_reported_outage);
        ensure!(
            lasted <= self.reaction_max,
            "no rollback after {} s of an outage with a reported cause",
            lasted.as_secs()
        );
        Ok(())
    }
}
