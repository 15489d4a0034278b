//! Counts faults and ordinary events, so that a test can check that the seeds exercise every kind.

use std::collections::BTreeMap;

use spoke_core::port::Reason;

macro_rules! counted {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$variant_doc])* $variant),+ }

        impl $name {
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];
        }
    };
}

counted! {
    Fault {
        StreamCut,
        /// In-flight messages were lost with their stream.
        MessagesLost,
        /// A stream stayed open at both ends but delivered nothing.
        HalfOpen,
        /// A message of an earlier stream arrived on a later one.
        StaleMessage,
        /// A report arrived twice.
        ReportDuplicated,
        /// A message was delayed, along with all messages behind it.
        Delayed,
        /// A spoke did not read for a while.
        SlowReader,
        SpokeKilled,
        /// A spoke was killed between two effects of one step.
        SpokeKilledAtEffect,
        /// Killing a spoke interrupted a ledger write.
        StoreTorn,
        StoreFailed,
        HubKilled,
        /// A replica was temporarily partitioned from the others.
        ReplicaPartitioned,
        /// A replica received committed entries late.
        ReplicaBehind,
        LeaderLost,
        ReportsLate,
        /// The in-flight entry of a lost leader was committed.
        EntryKept,
        /// The in-flight entry of a lost leader was dropped.
        EntryLost,
        HubFromSnapshot,
        /// The hub was restored from a backup.
        HubRestored,
        /// A request was executed but its response was lost.
        ResponseLost,
        /// A request was executed after the spoke that sent it had died.
        RequestAfterKill,
        ApiServerDown,
        WatchRestarted,
        /// Another client edited an object.
        ForeignEdit,
        /// Another client removed an object's owner labels.
        OwnerLabelsRemoved,
        ForeignDelete,
        /// Another client replaced an object just before the spoke deleted it.
        ForeignReplace,
        /// Another client created an object that a bundle was about to apply.
        ForeignCreate,
        /// Another client edited the data of a ConfigMap.
        ForeignDataEdit,
        /// Another client disabled reconciliation of an object by annotation.
        ReconcileDisabled,
        /// An API server throttled all requests.
        Throttling,
        QuotaFull,
        /// A change did not fit in a ledger.
        LedgerFull,
        WebhookDown,
        DryRunsRefused,
        /// Another client copied an object under a new name, including its owner labels.
        OwnerLabelsCopied,
        /// A workload failed or stalled.
        WorkloadFailed,
        LedgerLost,
        /// Listing a kind failed during ledger recovery.
        KindUnlisted,
        PackLost,
        LeaseLost,
        /// The Lease moved to the cluster's standby spoke.
        LeaseMoved,
        /// A different cluster connected under an existing name.
        Reinstalled,
        ClockJump,
    }
}

counted! {
    Event {
        ObjectAdded,
        ObjectChanged,
        ObjectRemoved,
        /// A commit moved an object from one bundle to another.
        ObjectMoved,
        /// A commit put one object into two bundles.
        ObjectDuplicated,
        BundleAdded,
        BundleRemoved,
        BundleEmptied,
        BundleRenamed,
        /// A commit made a bundle fail to render.
        RenderBroken,
        SettingsChanged,
        VariableChanged,
        /// A commit changed a variable that is used in object names.
        IdentityVariableChanged,
        GuardChanged,
        /// A commit changed a rollout policy.
        PolicyChanged,
        WaveStarted,
        RolledOut,
        /// A rollout stopped because too many clusters failed.
        RolloutFailed,
        /// An operator acted on a rollout, other than by rolling back.
        RolloutAction,
        /// An operator rolled a bundle back to an older release.
        RolledBack,
        /// A commit restored earlier content.
        Reverted,
        LabelsChanged,
        /// A commit removed a cluster's declaration.
        ClusterUndeclared,
        /// The guard held a deletion.
        Held,
        /// An operator approved held deletions.
        Approved,
        Replaced,
        Revoked,
        Removed,
        /// A cluster left the fleet and kept its objects, without owner labels.
        Left,
        /// A cluster left the fleet and its objects were deleted.
        LeftEmpty,
        Suspended,
        Resumed,
        Repeated,
        /// An object was deleted by a spoke.
        Pruned,
        /// An object was deleted in order to be recreated.
        Recreated,
        /// An object that requires confirmation was deleted.
        Confirmed,
        /// An object was pruned before its replacements were applied.
        PrunedFirst,
        /// An object was recreated while its dependents were orphaned.
        RecreatedOrphaning,
        /// Owner labels were removed from an object annotated to be kept.
        Kept,
        /// Owner labels were removed from an object because its bundle or cluster was removed.
        Orphaned,
        /// An object's fields were transferred between bundles.
        HandedOver,
        /// A bundle adopted the fields of an object created by another client.
        Adopted,
        /// Owner labels were added to an object before it was recreated.
        Claimed,
        /// A ledger was rebuilt from owner labels.
        Rebuilt,
        /// A spoke executed a local suspend or resume command.
        LocalCommandDone,
        /// A request exceeded a quota.
        OutOfQuota,
        /// An operator resumed a hub that was restored from a backup.
        HubResumed,
        /// A spoke reported its assignments to a restored hub.
        Recounted,
        /// A follower forwarded a stream's command to the leader.
        Relayed,
        /// A replica redirected a spoke to another replica.
        Redirected,
        /// A delta was refused by a spoke.
        Nacked,
        /// A spoke requested missing bodies.
        Needed,
        /// A spoke listed the parts that it kept from an interrupted delta.
        DeltaResumed,
        /// A spoke reconnected and was already up to date.
        Current,
    }
}

/// The counters of one or many runs.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    faults: BTreeMap<Fault, u64>,
    events: BTreeMap<Event, u64>,
    refusals: BTreeMap<Reason, u64>,
}

/// The failure reasons that the simulated API server injects.
pub(crate) const REASONS: [Reason; 12] = [
    Reason::Invalid,
    Reason::Forbidden,
    Reason::Quota,
    Reason::NoSuchKind,
    Reason::NoSuchNamespace,
    Reason::Terminating,
    Reason::Conflict,
    Reason::Unauthorized,
    Reason::Webhook,
    Reason::Throttled,
    Reason::Server,
    Reason::Unreachable,
];

impl Counts {
    pub fn fault(&mut self, fault: Fault) {
        *self.faults.entry(fault).or_default() += 1;
    }

    pub fn event(&mut self, event: Event) {
        *self.events.entry(event).or_default() += 1;
    }

    pub fn refusal(&mut self, reason: Reason) {
        *self.refusals.entry(reason).or_default() += 1;
    }

    pub fn add(&mut self, other: &Self) {
        for (fault, count) in &other.faults {
            *self.faults.entry(*fault).or_default() += count;
        }
        for (event, count) in &other.events {
            *self.events.entry(*event).or_default() += count;
        }
        for (reason, count) in &other.refusals {
            *self.refusals.entry(*reason).or_default() += count;
        }
    }

    /// The faults, events and refusals that never occurred.
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        let faults = Fault::ALL.iter().filter(|kind| !self.faults.contains_key(kind));
        let events = Event::ALL.iter().filter(|kind| !self.events.contains_key(kind));
        let refusals = REASONS.iter().filter(|kind| !self.refusals.contains_key(kind));
        let faults = faults.map(|kind| format!("fault {kind:?}"));
        let events = events.map(|kind| format!("event {kind:?}"));
        faults.chain(events).chain(refusals.map(|kind| format!("refusal {kind:?}"))).collect()
    }
}

impl std::fmt::Display for Counts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "faults {:?}", self.faults)?;
        writeln!(f, "refusals {:?}", self.refusals)?;
        writeln!(f, "events {:?}", self.events)
    }
}
