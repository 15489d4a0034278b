//! The hub's stored facts. Everything else is derived from them.
//!
//! Facts about clusters are [`Column`]s of bitmaps, so a rule costs little more for 100,000 clusters than for ten. Copies of
//! a [`Hub`] share whatever neither has changed.

mod application;
mod applications;
mod clusters;
mod column;
mod content;
mod deployments;
mod holders;
mod hub;
pub mod places;
mod proof;
mod release;
mod releases;
mod stopwatch;

pub use application::{Application, Header};
pub use applications::Applications;
pub use clusters::{Cluster, Clusters, Shared, Union};
pub use column::Column;
pub(crate) use content::Changes;
pub use content::{Cell, Cells, ContentId, ContentsRow, Field, Rendering, Value};
pub use deployments::{AppId, Deployments, Flag, Metrics, Verdict};
pub use hub::{Hub, Labels, Site};
pub use proof::{Change, ProofRow};
pub use release::{
    Branch, Cause, Commit, Marks, Number, Progress, Release, StageMark, Standing, Stop, Version, WaveMark,
};
pub use releases::Releases;
pub use stopwatch::{Count, Secs, Stopwatch};
