//! The fleet level from which each behaviour of the old state machine applies.

/// The level of 0.5.0.
pub(crate) const LEVEL: u32 = 12;

macro_rules! features {
    ($($name:ident { level: $level:literal, text: $text:literal })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Feature { $(#[doc = $text] $name),+ }

        impl Feature {
            pub(crate) const fn level(self) -> u32 {
                match self { $(Self::$name => $level),+ }
            }

            const fn description(self) -> &'static str {
                match self { $(Self::$name => $text),+ }
            }
        }
    };
}

features! {
    Access { level: 5, text: "tokens, revocation and role bindings" }
    Notifications { level: 5, text: "notifications" }
    RepeatedRollbacks { level: 5, text: "repeating a rollback" }
    CaRotation { level: 6, text: "CA rotation" }
    Provisioning { level: 7, text: "management clusters" }
    ResyncTransfers { level: 8, text: "transfers that a recovered hub has forgotten" }
    Revisions { level: 9, text: "rollbacks that restore variables, and the commit of each cluster" }
    Relapses { level: 9, text: "`crashGrace`, and deadlines that flapping does not restart" }
    AppliedVersions { level: 9, text: "chart versions, and the versions of clusters that have not applied their assignment" }
    BulkSuspensions { level: 9, text: "`suspend` and `resume` with a selector" }
    LargeFleets { level: 9, text: "more than 20,000 clusters" }
    Logs { level: 9, text: "`drover logs`" }
    Freezes { level: 9, text: "freezes" }
    ApprovedTransfers { level: 9, text: "guarding transferred objects whose deletion was approved" }
    ReasonCodes { level: 9, text: "reasons of defects, and the result `RolloutSuperseded`" }
    CutOffReverts { level: 9, text: "`revertIfCutOff`" }
    Guarantees { level: 10, text: "the rollout guarantees" }
    Verdicts { level: 10, text: "verdicts, rollbacks that keep protected objects, and `rollbackHooks`" }
    Approvers { level: 10, text: "approvals by several people, and `may.rollouts`" }
    JoinTokenRevocation { level: 10, text: "revoking join tokens, and more than 1,000 of them" }
    Restores { level: 10, text: "objects that a cluster's backup brought back, refused renewals, and the repair of a restored hub" }
    RevokedApprovals { level: 11, text: "revocations that discard approvals" }
    TrackRecords { level: 11, text: "rollbacks, withdrawals and reverts that follow each cluster's own history" }
    HubRecords { level: 11, text: "corrections of the log's time, last-seen times and the time of the last backup" }
    LapsedProofs { level: 11, text: "holds for a stage or metric gate that fails after it has passed" }
    Applications { level: 11, text: "verdicts and rollbacks across `dependsOn`, `watch` and `pauseAfterHooks`" }
    Decisions { level: 12, text: "rollbacks to each cluster's newest good revision; slots and deadlines for catch-ups; holds for relabelled clusters; new renderings of withdrawn releases; receipts for a restored hub" }
    ManyTeams { level: 12, text: "more than 100 sources, 64 receivers or 1,000 role bindings" }
}

impl Feature {
    /// The result that a refused request has stored.
    pub(crate) fn unsupported_message(self, level: u32) -> String {
        format!(
            "not all hub replicas support {}: the fleet level is {level}, not {}; upgrade all replicas (see `drover hub \
             status`)",
            self.description(),
            self.level()
        )
    }
}
