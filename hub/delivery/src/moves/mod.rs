//! The effect of a move on each bundle and object in a cluster.
//!
//! The rules move a place to a version. That is a [`Step`] for each bundle whose content differs there. The same steps
//! first tell the rules whether the deletion guard holds the move, and then become entries.
//!
//! | Module | Job |
//! |---|---|
//! | `scene` | The facts with their circumstances, and who has an object in a cluster |
//! | `steps` | The objects that leave a bundle: deleted, orphaned, handed over, or kept for another application |
//! | `guard` | Holds the steps that delete too much. A rollback leaves those objects instead |
//! | `assign` | Orders the steps within an application, and writes entries and permits |
//! | `cohorts` | Groups the clusters that get the same plain update, so that `assign` works it out once |
//! | `fit` | Adapts the other bundles of the cluster: they let go of adopted objects, and follow renames |
//! | `restage` | Moves a cluster to the bundles of its new stage, if only their names differ |
//! | `unchanged` | Keeps the reports on an entry that is issued again as it was |
//!
//! **Invariant:** an object that Git's head gives another bundle of the cluster is never deleted.

mod assign;
mod cohorts;
mod fit;
mod guard;
mod restage;
mod scene;
mod steps;
mod unchanged;

pub(crate) use scene::Scene;
pub use steps::Doubt;
pub(crate) use steps::{State, Step};
