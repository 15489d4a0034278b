//! The cases that the guarantee checker and the invariants excuse. Each is an exception to a guarantee, so it has a name,
//! and `docs/test-coverage.md` publishes how many months need it.
//!
//! A check wraps the excusing condition in [`Exemptions::applies`]. [`Exemptions::judge`] repeats a check that has passed
//! without the exemptions, and so learns whether one made the difference.

use std::cell::RefCell;
use std::collections::BTreeSet;

macro_rules! exemptions {
    ($($check:literal { $(#[doc = $case:literal] $name:ident,)+ })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Exemption { $($(#[doc = $case] $name,)+)+ }

        impl Exemption {
            /// With the check that each relaxes, and the case that it leaves out.
            pub const ALL: &[(Self, &str, &str)] = &[$($((Self::$name, $check, $case),)+)+];
        }
    };
}

exemptions! {
    "Approvals and the order of waves" {
        /// An earlier cluster is not awaited if it was offline, suspended, frozen, new or relabelled at any time since the commit
        OrderAfterAbsence,
        /// A cluster that stops observing may apply a bundle's first release before its wave
        ObserverGetsFirstRelease,
        /// The canary of `take` is not awaited if a rename is unfinished, and the commit changes no manifest
        CanaryDuringRename,
    }
    "Freezes" {
        /// A cluster that stops observing applies what it was assigned
        ObserverInFreeze,
    }
    "A wave that has lost its clusters waits" {
        /// After a rename, a hub restore or another release
        EmptiedWaveInNewRollout,
    }
    "A lapsed proof holds the release" {
        /// Where either cluster was offline, suspended, new or relabelled at any time since the commit
        LapseAfterAbsence,
    }
    "A dependency goes first" {
        /// Where either cluster was offline, suspended, new or relabelled at any time since the commit
        DependencyAfterAbsence,
    }
    "The parts of one commit keep their order" {
        /// After any relabel
        PartsAfterRelabel,
        /// After a hub restore
        PartsAfterRestore,
        /// Under `waves: [{}]`
        PartsAllAtOnce,
        /// In a cluster that was offline, suspended or new at any time since the commit
        PartsAfterAbsence,
    }
    "The parts of one commit go back together" {
        /// After a hub restore
        SplitCommitAfterRestore,
        /// After any command for the dependent but `approve`
        SplitCommitAfterCommand,
        /// In a cluster that was offline, suspended, new or relabelled at any time since the commit
        SplitCommitAfterAbsence,
        /// The dependent has finished a release of its own between the undone commits, and the rollback has warned of that
        SplitCommitWithWarning,
    }
    "A rollback reaches the newest good revision" {
        /// After a hub restore
        RollbackTargetAfterRestore,
        /// In a cluster that was offline, suspended, new or relabelled since it got that revision
        RollbackTargetAfterAbsence,
    }
    "A rollback restores failing clusters first" {
        /// After a hub restore
        RollbackOrderAfterRestore,
        /// After a pause, an abort or a skip
        RollbackOrderAfterCommand,
        /// For a cluster that was offline, suspended, new or relabelled since it got the release
        RollbackOrderAfterAbsence,
    }
    "A withdrawn release stays out" {
        /// A hub restore has erased the withdrawal, and no spoke that knew of it has stayed connected
        ForgottenWithdrawal,
        /// Any later `retry --cluster`, `resume`, `expedite`, `hotfix`, `approve --commit` or `rollback --to`, also for another commit
        OverrideOfAnotherCommit,

        /// The clusters or their labels have changed between a commit and its revert
        RevertAfterRelabel,
    }
    "A good release does not fail" {
        /// Any cluster of the bundle was offline, also one that the release had not reached
        FailureBesideOfflineCluster,
        /// A bundle that it needs, and does not name in `dependsOn`, was down
        UndeclaredDependencyDown,
    }
    "A new cluster gets what its peers run" {
        /// After any `rollout skip` of that cluster
        EmptyAfterSkip,
        /// The bundle may have changed between a hub's backup and its restore
        EmptyAfterRestore,
        /// Several people have to approve, and the hub has no record that they did
        EmptyWithoutApprovers,
    }
    "A fix or a revert in Git needs no command" {
        /// `rollout resume` for a release that a restored hub has found in only some clusters
        CommandAfterRestore,
        /// Only the hub's next image has replaced a bad tag that a person wrote
        RetryAfterHandEditedTag,
    }
    "A rollout leaves a wave only after its soak" {
        /// A rollout that returns to an earlier wave does not first wait for clusters that only get the proven release or leave for another stage
        SoakResumesAfterReturn,
    }
    "`maxConcurrent`" {
        /// In a rollback, clusters that have failed, are held or have no enrolled spoke take no slot
        BrokenClusterTakesNoSlot,
        /// Once its rollout has ended, a cluster whose dependency is down takes no slot
        DependencyDownTakesNoSlot,
        /// A cluster that waits for another bundle to recover takes no slot, within its wave's failure budget
        ToleratedWaitTakesNoSlot,
        /// Clusters in which two bundles exchange objects take no slot
        TransferTakesNoSlot,
    }
    "`drover wait` succeeds only for what was deployed" {
        /// After a rename, an unchanged workload counts
        WaitAfterRename,
        /// After a hub restore, an unchanged workload counts
        WaitAfterRestore,
    }
    "The list and the waves count the same clusters" {
        /// After a rename
        WaveCountAfterRename,
        /// In a stage, after any relabel
        WaveCountAfterRelabel,
    }
    "Every hold is true" {
        /// `neighbour`, `clusterValue`, `rendering` and `defect` count as true whenever the month has the feature
        HoldOfPresentFeature,
        /// `impaired` counts as true after any outage or restore, and always with real processes
        ImpairedAfterOutage,
    }
}

/// The exemptions of one run.
#[derive(Debug, Default)]
pub struct Exemptions {
    switched_off: RefCell<BTreeSet<Exemption>>,
    /// Those whose condition has held in the current check.
    applied: RefCell<BTreeSet<Exemption>>,
    needed: RefCell<BTreeSet<Exemption>>,
}

impl Exemptions {
    /// Whether an exemption excuses a case. Call it only within [`Self::judge`].
    pub fn applies(&self, exemption: Exemption, condition: bool) -> bool {
        if !condition || self.switched_off.borrow().contains(&exemption) {
            return false;
        }
        self.applied.borrow_mut().insert(exemption);
        true
    }

    /// Runs a check, which must have no side effects, and notes the exemptions without which it would have failed.
    ///
    /// # Errors
    /// The check's own.
    pub fn judge(&self, check: impl Fn() -> Result<(), String>) -> Result<(), String> {
        self.applied.borrow_mut().clear();
        check()?;
        let applied = self.applied.take();
        if applied.is_subset(&self.needed.borrow()) {
            return Ok(());
        }
        let fails_without = |exemptions: BTreeSet<Exemption>| {
            self.switched_off.replace(exemptions);
            let has_failed = check().is_err();
            self.switched_off.take();
            has_failed
        };
        if !fails_without(Exemption::ALL.iter().map(|(exemption, ..)| *exemption).collect()) {
            return Ok(());
        }
        let alone: BTreeSet<Exemption> = applied.iter().copied().filter(|one| fails_without([*one].into())).collect();
        // If none is needed alone, several excuse the same case.
        self.needed.borrow_mut().extend(if alone.is_empty() { applied } else { alone });
        Ok(())
    }

    /// The exemptions without which a check would have failed.
    #[must_use]
    pub fn needed(&self) -> BTreeSet<Exemption> {
        self.needed.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::Exemption::{EmptyAfterSkip, ObserverInFreeze, WaitAfterRename};
    use super::Exemptions;

    fn verdict(has_passed: bool) -> Result<(), String> {
        if has_passed { Ok(()) } else { Err("failed".into()) }
    }

    #[test]
    fn an_exemption_counts_only_if_the_check_fails_without_it() {
        let all = Exemptions::default();
        assert_eq!(all.judge(|| verdict(all.applies(ObserverInFreeze, true) || all.needed().is_empty())), Ok(()));
        assert!(all.judge(|| verdict(all.applies(ObserverInFreeze, false))).is_err());
        assert_eq!(all.needed(), [].into());

        let check = || {
            all.applies(ObserverInFreeze, true);
            verdict(all.applies(WaitAfterRename, true))
        };
        assert_eq!(all.judge(check), Ok(()));
        assert_eq!(all.needed(), [WaitAfterRename].into());
    }

    #[test]
    fn two_exemptions_for_one_case_do_not_hide_each_other() {
        let all = Exemptions::default();
        assert_eq!(
            all.judge(|| verdict(all.applies(ObserverInFreeze, true) || all.applies(EmptyAfterSkip, true))),
            Ok(())
        );
        assert_eq!(all.needed(), [ObserverInFreeze].into());
    }
}
