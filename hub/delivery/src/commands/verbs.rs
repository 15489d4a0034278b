//! A command as typed, and its result.

use hub_releases::facts::{Cluster, Number};

/// A verb of `drover rollout`, or `drover rollback`. A commit can be abbreviated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verb {
    /// By default, the first waiting wave of the newest release that has one. `wave` is a position in the stage's policy.
    Approve {
        commit: Option<String>,
        wave: Option<u32>,
    },
    Unpin,
    Pause,
    Resume,
    Retry {
        cluster: Option<Cluster>,
    },
    Skip(Cluster),
    Supersede,
    Hotfix(String),
    Expedite {
        passes_freezes: bool,
    },
    Abort,
    /// `to` is what [`find_release`](crate::Delivery::find_release) takes.
    RollBack {
        to: Option<String>,
    },
}

/// The target that a command has acted on. Compare it with that of the preview, because a newer commit can change it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    pub release: Option<Number>,
    /// For an approval, the position among the release's waves.
    pub wave: Option<usize>,
    /// For an abort or a rollback, the last release that stays.
    pub base: Option<Number>,
}

/// Why a command has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("there is no bundle {0:?}")]
    NoBundle(String),
    #[error("no release has arrived at this stage yet")]
    NoRelease,
    #[error("the hub has no release of commit {0}; `drover history` lists those that it has")]
    NoCommit(String),
    #[error("several commits start with {0}; give more of it")]
    AmbiguousCommit(String),
    #[error("the hub has no rollout, commit or release {0} to return to; `drover history` lists those that it has")]
    NoTarget(String),
    #[error("{0} can mean several releases; name the commit instead, with more of its digits")]
    AmbiguousTarget(String),
    #[error("no wave waits for an approval")]
    NothingToApprove,
    #[error("the wave needs the approval of {0}")]
    NotAnApprover(String),
    #[error("{0} has approved this wave already; it needs another person")]
    AlreadyApproved(String),
    #[error("the bundle does not target that cluster")]
    NotTargeted,
    #[error("the first stage follows Git, so it needs no hotfix")]
    FirstStage,
    #[error("the release has finished this stage; use `drover rollback` to undo it")]
    Finished,
    #[error("the stage is rolled back already; use --to for an earlier commit")]
    AlreadyRolledBack,
    #[error("the clusters have no earlier release to return to; revert the commit in Git")]
    NoWayBack,
    #[error("the held deletions have changed since they were shown; review them again with `drover explain`")]
    DeletionsChanged,
    #[error(transparent)]
    Rules(#[from] hub_releases::commands::Refusal),
}
