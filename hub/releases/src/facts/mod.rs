//! The hub's stored facts. Everything else is derived from them.
//!
//! Facts about clusters are [`Column`]s of bitmaps, so a rule costs little more for 100,000 clusters than for ten. Copies of
//! a [`Hub`] share whatever neither has changed.

mod application;
mod clusters;
mod column;
mod content;
mod deployments;
mod holders;
mod hub;
mod proof;
mod release;
mod releases;
mod stopwatch;

pub use application::{Application, Header};
pub(crate) use clusters::Union;
pub use clusters::{Cluster, Clusters, Shared};
pub use column::Column;
pub(crate) use content::Changes;
pub use content::{Cell, Cells, ContentId, ContentsRow, Field, Value};
pub use deployments::{AppId, Deployments, Flag, Metrics, Verdict, Version};
pub use hub::{Hub, Labels, Site};
pub use proof::{Change, ProofRow};
pub use release::{Branch, Cause, Commit, Marks, Number, Progress, Release, StageMark, Standing, Stop, WaveMark};
pub use releases::Releases;
pub use stopwatch::{Count, Secs, Stopwatch};
