//! Decides which release each cluster runs, by the ten rules of `docs/reference/rollout-rules.md`. It does no I/O.
//!
//! Give a [`Hub`] commits, commands, reports and the state of the sites. [`plan`] then moves clusters, and [`explain`] says
//! why the others wait. The leader does that on a copy and logs [`rows::between`] the two, and replicas only
//! [`rows::store`] them. A preview is the same plan on a copy that nobody logs.
//!
//! | Module | Has |
//! |---|---|
//! | [`policy`], [`facts`] | The declarations, and all that is stored |
//! | [`rules`] | A file for each rule. They read facts, and work on sets of clusters |
//! | [`commands`], [`reports`] | The input of people and of spokes |
//! | [`obstacles`] | What the rules ask their caller |
//! | [`rows`] | The changes between two states |
//!
//! **Invariant:** `tests/model` gives the same moves and holds after every step.

pub mod commands;
mod explanation;
pub mod facts;
pub mod obstacles;
mod planning;
pub mod policy;
mod progress;
pub mod reports;
pub mod rows;
pub mod rules;

pub use explanation::{Gated, Waiting, clearance, explain, gated_waves, is_overtaken, waves_of};
pub use facts::Hub;
pub use planning::{Move, Plan, plan};
pub use progress::{Blame, Soak, WaveReport, failing, in_doubt, not_returned, waves, ways_back};
pub use rules::turn::Moment;
