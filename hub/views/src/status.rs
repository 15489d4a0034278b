//! Status views for operators, derived from `Fleet` and a replica's unreplicated data. Nothing here is stored.
//!
//! | Layer | Modules, among others |
//! |---|---|
//! | Model | `message`, `words`, `problem`, `replica`, `hold_kind`, `rollout_state`, `deployment`, `cluster` |
//! | Causes, in words | `rollout_stop`, `rollout_progress`, `failing`, `review`, `freeze`, `rollout_holds` |
//! | Deployments and clusters | `bundle_view`, `hold`, `cluster_view` |
//! | Rollouts, bundles and commits | `rollback_progress`, `rollout`, `rollout_summary`, `summary`, `scoped`, `commit` |
//! | Lists and watches | `index` |
//!
//! **Invariant:** imports run one way, and name the module that defines an item. `tests/tidy` checks both.

pub(crate) mod application;
mod bundle_view;
pub mod changes;
mod cluster;
mod cluster_view;
mod commit;
mod commit_bundle;
mod commit_position;
mod commit_reverts;
mod commit_scope;
#[cfg(test)]
mod commit_tests;
pub mod coverage;
mod deployment;
mod failing;
mod freeze;
mod guard_hold;
mod hold;
mod hold_kind;
mod host_holds;
pub mod index;
pub(crate) mod lapse;
mod live_fields;
mod message;
mod names;
pub mod page_token;
mod prepull;
pub mod preview;
mod problem;
mod replica;
mod review;
mod rollback_extent;
mod rollback_progress;
mod rollout;
pub(crate) mod rollout_cause;
mod rollout_holds;
mod rollout_progress;
mod rollout_state;
mod rollout_stop;
mod rollout_summary;
pub mod scoped;
mod stages;
mod summary;
mod suspension;
mod target;
mod verdicts;
pub mod versions;
mod words;

pub use bundle_view::{BundleView, problem_headline};
pub use cluster::ClusterAssessment;
pub use cluster_view::{ClusterView, clusters};
pub use commit::{CommitQuery, CommitQueryError, CommitState, CommitStatus, HeadDefects, commit_status};
pub use commit_scope::commit_status_within;
pub use deployment::{Deployment, Problem, Severity};
pub use failing::{Failing, FailureAction, Outlook, failing_within, fleet_time};
pub use freeze::{FreezeView, freeze_wait, freezes};
pub use hold_kind::{Hold, HoldKind, OBJECTS_SHOWN};
pub use lapse::lapse_warning;
pub use live_fields::LiveField;
pub use message::Message;
pub use names::{NameError, resolve_bundle, unknown_cluster};
pub use problem::describe_cause;
pub use replica::{Connection, ConnectionState, Defect, Nack, ReceivedFields, StatusSource};
pub use review::{
    action_warning, approval_warning, further_back_warnings, linked_rollback_note, newer_commit_note, review_notes,
    withdrawn_target_warning,
};
pub use rollback_extent::{catching_up, unrestored_count};
pub use rollback_progress::{Obstacle, RollbackCheck, Unrestored, UnrestoredCluster};
pub use rollout::{ClusterProblem, RolloutView, WaveView, rollout_within, rollouts};
pub use rollout_state::{RolloutState, final_state_name, state_name};
pub use rollout_stop::{metric_state, retry_obstacle, rollback_cause, undone_by};
pub use rollout_summary::{RolloutSummary, rollout_summaries, rollout_summaries_where};
pub use stages::{CandidateView, StageView, stage, stages};
pub use summary::{BundleQuery, BundleSummary, bundles};
pub use suspension::SuspensionView;

#[cfg(test)]
mod tests;
