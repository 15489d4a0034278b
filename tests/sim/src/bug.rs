//! Bugs that can be planted to prove that the invariants detect them. All are injected between the cores, never into
//! the cores themselves.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// Reports are treated as if they were for the current generation.
    OlderHealthCounted,
    /// A spoke accepts deltas regardless of their fence.
    FenceSkipped,
    /// A spoke deletes labelled objects that are no longer declared, ignoring the inventory and the permit.
    PruneWithoutPermit,
    /// A ledger write is acknowledged before it is durable.
    LedgerAfterApply,
    /// A spoke reports Applied as soon as it starts applying.
    AppliedBeforeApply,
    /// Objects are deleted by name, without the uid precondition.
    DeleteByName,
    /// Deltas name their target root as their base.
    WrongBase,
    /// The planner uses a guard that allows every deletion.
    GuardSkipped,
    /// A spoke sees its own owner label on every object.
    DoubleOwner,
    /// Some assignment changes never reach a stream.
    RetargetLost,
    /// The log loses its last entry when the hub is killed.
    LogTailLost,
    /// An object that moves between bundles is deleted instead of transferred.
    HandOverDeletes,
    /// A spoke sees an owner label on unowned objects.
    ForeignAdopted,
    /// Ledger recovery treats every object with an owner label as applied by Drover.
    OwnerLabelsTrusted,
    /// Objects of a suspended bundle are applied again.
    SuspendedWritten,
    /// The leader assigns new content to suspended clusters.
    SuspendedMoved,
    /// Objects annotated to be kept are deleted instead of orphaned.
    KeepIgnored,
    /// A hub restored from a backup keeps its old epoch.
    EpochKept,
    /// A restored hub assumes that clusters still hold what the backup recorded.
    RecountSkipped,
    /// Relayed reports are attributed to the current session.
    SessionIgnored,
    /// The leader's clock runs four times too fast.
    ClockTooFast,
    /// The leader treats closed windows as open, and open windows as closed.
    WindowsInverted,
    /// The planner ignores freezes.
    FreezeIgnored,
    /// A spoke receives no watch events once the hub is gone.
    NoWatchWithoutHub,
    /// A head is published as complete although one of its bundles failed to render.
    RenderGapHidden,
}

impl Bug {
    pub const ALL: &'static [Self] = &[
        Self::OlderHealthCounted,
        Self::FenceSkipped,
        Self::PruneWithoutPermit,
        Self::LedgerAfterApply,
        Self::AppliedBeforeApply,
        Self::DeleteByName,
        Self::WrongBase,
        Self::GuardSkipped,
        Self::DoubleOwner,
        Self::RetargetLost,
        Self::LogTailLost,
        Self::HandOverDeletes,
        Self::ForeignAdopted,
        Self::OwnerLabelsTrusted,
        Self::SuspendedWritten,
        Self::SuspendedMoved,
        Self::KeepIgnored,
        Self::EpochKept,
        Self::RecountSkipped,
        Self::SessionIgnored,
        Self::ClockTooFast,
        Self::WindowsInverted,
        Self::FreezeIgnored,
        Self::NoWatchWithoutHub,
        Self::RenderGapHidden,
    ];
}
