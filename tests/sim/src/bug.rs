//! Planted bugs: lies told between the cores, to prove that the invariants see something. None of
//! them is in the cores themselves.

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// Reports are taken as if they were about the present generation.
    OlderHealthCounted,
    /// A spoke takes changes whatever their fence.
    FenceSkipped,
    /// A spoke deletes what bears its mark and is not named, whatever inventory and permit say.
    PruneWithoutPermit,
    /// The ledger is called durable before it is.
    LedgerAfterApply,
    /// A spoke says Applied as soon as it begins.
    AppliedBeforeApply,
    /// Objects are deleted by name, whichever object bears it now.
    DeleteByName,
    /// Deltas name the root that they lead to as the one that they build on.
    WrongBase,
    /// The planner works with a guard that lets everything go.
    GuardSkipped,
    /// A spoke sees its own mark on every object.
    DoubleOwner,
    /// Some changes of assignments never reach a stream.
    RetargetLost,
    /// The log loses its last entry when the hub is killed.
    LogTailLost,
    /// What goes over from one bundle to another is deleted instead.
    HandOverDeletes,
    /// A spoke sees a mark on what nobody marked.
    ForeignAdopted,
    /// A spoke that searches for its marks is told that whatever bears one was applied.
    MarksBelieved,
    /// What a suspended bundle had applied is applied again.
    SuspendedWritten,
    /// The leader gives new content to whoever is suspended, too.
    SuspendedMoved,
    /// What asks to be kept is deleted instead of let go.
    KeepIgnored,
    /// A hub that comes back from an older state goes on in the epoch of before.
    EpochKept,
    /// Such a hub takes what it knows for what clusters hold.
    RecountSkipped,
    /// An entry that was lost with its leader is agreed on later, whatever it was made from.
    LateEntry,
    /// What replicas bring is taken as said in the present session.
    SessionIgnored,
    /// The leader's clock runs four times too fast.
    ClockTooFast,
    /// All clusters that are off their goal move as soon as one may.
    SlotsIgnored,
    /// A rollout in which too many clusters failed goes on.
    BudgetIgnored,
    /// The leader takes a closed window for an open one, and the other way round.
    WindowsTurned,
    /// What failed is tried again, and nobody said so.
    RetriedByItself,
    /// The leader knows nothing of clusters that have what a rollout brought that was cut short.
    UntriedForgotten,
    /// A cluster of a later wave gets the goal as well.
    WavesIgnored,
    /// A rollout that waits for somebody's word is taken for done.
    NobodyAsked,
    /// Once the hub is gone, a spoke is told nothing of its cluster any more.
    BlindAlone,
    /// A head is published as whole though a bundle of it is not rendered.
    GapUntold,
    /// Bundles do not remember that they took objects over.
    TakersForgotten,
}

impl Bug {
    /// All of them.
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
        Self::MarksBelieved,
        Self::SuspendedWritten,
        Self::SuspendedMoved,
        Self::KeepIgnored,
        Self::EpochKept,
        Self::RecountSkipped,
        Self::LateEntry,
        Self::SessionIgnored,
        Self::ClockTooFast,
        Self::SlotsIgnored,
        Self::BudgetIgnored,
        Self::WindowsTurned,
        Self::RetriedByItself,
        Self::UntriedForgotten,
        Self::WavesIgnored,
        Self::NobodyAsked,
        Self::BlindAlone,
        Self::GapUntold,
        Self::TakersForgotten,
    ];
}
