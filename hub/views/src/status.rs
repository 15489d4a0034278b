//! Status views for operators, derived from `Fleet` and a replica's unreplicated data. Nothing here is stored.
//!
//! | Layer | Modules, among others |
//! |---|---|
//! | Model | `message`, `words`, `problem`, `replica`, `hold_kind`, `bundle_stage`, `context`, `rollout_model`, `deployment`, `cluster` |
//! | Causes, in words | `rollout_stop`, `hold_words`, `hold_content`, `guard_hold`, `failing`, `review`, `freeze` |
//! | Deployments and clusters | `bundle_view`, `hold`, `cluster_view` |
//! | Rollouts, bundles and commits | `rollback_progress`, `rollout`, `rollout_summary`, `summary`, `scoped`, `commit` |
//! | Lists and watches | `index` |
//!
//! **Invariant:** imports run one way, and name the module that defines an item. `tests/tidy` checks both.

pub mod application;
pub mod bundle_stage;
pub mod bundle_view;
pub mod changes;
mod cluster;
mod cluster_view;
pub mod commit;
pub mod commit_bundle;
pub mod commit_evidence;
pub mod commit_position;
pub mod commit_scope;
#[cfg(test)]
mod commit_tests;
pub mod context;
pub mod coverage;
mod deployment;
pub mod failing;
pub mod freeze;
mod guard_hold;
pub mod hold;
mod hold_cluster;
mod hold_content;
mod hold_kind;
pub mod hold_words;
pub mod index;
mod live_fields;
mod message;
mod names;
pub mod page_token;
pub mod prepull;
pub mod preview;
mod problem;
mod replica;
pub mod review;
pub mod rollback_progress;
pub mod rollout;
pub mod rollout_activity;
pub mod rollout_model;
pub mod rollout_news;
pub mod rollout_progress;
pub mod rollout_state;
pub mod rollout_stop;
pub mod rollout_summary;
#[cfg(test)]
mod rollout_tests;
pub mod rollout_wait;
pub mod scoped;
pub mod stages;
mod summary;
mod suspension;
mod target;
#[cfg(test)]
mod test_world;
#[cfg(test)]
mod tests;
pub mod verdicts;
pub mod versions;
mod words;

pub use bundle_stage::BundleStage;
pub use bundle_view::{BundleView, problem_headline};
pub use cluster::ClusterAssessment;
pub use cluster_view::{ClusterView, clusters};
pub use commit::*;
pub use commit_scope::*;
pub use context::Context;
pub use deployment::{Deployment, Problem, Severity};
pub use failing::{Failing, FailureAction, Outlook, failing_within, fleet_time};
pub use freeze::{FreezeView, freeze_wait, freezes};
pub use hold_kind::{Hold, HoldKind, OBJECTS_SHOWN};
pub use live_fields::LiveField;
pub use message::Message;
pub use names::{NameError, resolve_bundle, unknown_cluster};
pub use problem::describe_cause;
pub use replica::{Connection, ConnectionState, Defect, Nack, ReceivedFields, StatusSource};
pub use review::*;
pub use rollback_progress::*;
pub use rollout::*;
pub use rollout_model::*;
pub use rollout_state::*;
pub use rollout_stop::*;
pub use rollout_summary::*;
pub use rollout_wait::*;
pub use stages::*;
pub use summary::{BundleQuery, BundleSummary, bundles};
pub use suspension::SuspensionView;
