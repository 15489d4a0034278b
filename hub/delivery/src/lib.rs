//! Delivers bundles by the rules of `hub-releases`: from a commit's goals to each spoke's entries. It does no I/O.
//!
//! The rules know applications, fields and sets of clusters. This crate gives them real bundles, and turns their moves
//! into assignments. A commit changes the image of `web`, which has the canary `eu-1` and then `us-1`:
//!
//! | Call | Effect |
//! |---|---|
//! | [`Delivery::publish`] | The image is a changed field, so `web` gets a release |
//! | [`Delivery::plan`] | The first wave begins, and `eu-1` has a new entry in [`Delivery::entries`] |
//! | [`Delivery::report`] | Its spoke says that the release works |
//! | [`Delivery::plan`] | The soak starts. At [`Plan::wake_at`], another plan updates `us-1` |
//!
//! The leader calls those on a copy, and logs [`Delivery::rows_since`] its last entry. Replicas only
//! [store](Delivery::store) the rows. A preview makes the same calls on a copy that nobody logs.
//!
//! | Module | Job |
//! |---|---|
//! | [`facts`] | All that is stored, and its rows |
//! | `circumstances`, `library` | The input that is not stored: the clusters' state, and the bodies |
//! | `content` | Splits a release's objects into fields, and fills in what was not rendered |
//! | `placement` | Puts each cluster into the stages that target it |
//! | `adoption` | Rule 10: starts from what clusters run |
//! | `publish` | Rules 1, 8 and 9: names, applications, stages and releases |
//! | `reports` | The spokes' reports, and the verdicts that follow from them |
//! | `metric_gates`, `prepull` | What the leader must measure, and which images clusters must pull |
//! | `moves` | Rule 9 and the deletion guard: what a move does to each object |
//! | `plan` | One round of decisions |
//! | `commands`, `approvals` | Operators' commands, and whose approval counts |
//! | `observers`, `strays` | Spokes that only compare; what a restored cluster has beyond its entries |
//! | `journal` | The numbers, times and endings of rollouts, for people |
//! | `clusters`, `queries` | Replaced and removed clusters; what spokes and people are told |
//!
//! A *place* is a cluster in one stage of an application; see [`hub_releases::facts::places`].

mod adoption;
mod approvals;
mod circumstances;
mod clusters;
mod commands;
mod content;
pub mod facts;
mod import;
mod journal;
mod library;
mod metric_gates;
mod moves;
mod observers;
mod placement;
mod plan;
mod prepull;
mod progress;
mod publish;
mod queries;
mod reports;
mod strays;

pub use circumstances::{Circumstances, GuardWindow};
pub use commands::*;
pub use content::*;
pub use facts::{Delivery, Row};
pub use library::{Bodies, BodyKind, Cache, Library, Loaded, Made};
pub use metric_gates::*;
pub use moves::*;
pub use plan::Plan;
pub use prepull::*;
pub use publish::*;
