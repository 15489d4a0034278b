//! How a goal reaches the clusters: waves, approvals, soaks, verdicts and rollbacks.
//!
//! Example: `supersede` begins a [`rollout`] for a new goal. Its first wave waits for `approvals`, and is then assigned.
//! The spokes' `verdicts` run the `soaks`. If the wave fails, `rollback` restores the earlier content and `history` keeps
//! the record. `actions` has the operator's commands. The planner chooses each step; these modules only store it.

pub(in crate::state::delivery) mod actions;
pub(in crate::state) mod application;
pub(in crate::state) mod approvals;
pub(in crate::state) mod catch_ups;
pub(in crate::state) mod history;
pub(in crate::state) mod joint_failures;
pub(in crate::state) mod linked_rollback;
pub(in crate::state) mod metric_gate;
pub(in crate::state::delivery) mod observers;
pub(in crate::state) mod passed_gates;
pub(in crate::state::delivery) mod policies;
pub(in crate::state) mod prepull;
pub(in crate::state::delivery) mod proven;
pub(in crate::state) mod relapses;
pub(in crate::state::delivery) mod revoked_approvals;
pub(in crate::state) mod rollback;
pub(in crate::state) mod rollback_target;
pub(crate) mod rollout;
pub(in crate::state) mod shared_commits;
pub(in crate::state) mod soaks;
pub(in crate::state) mod supersede;
pub(in crate::state) mod turns;
pub(in crate::state) mod verdicts;
pub(in crate::state) mod withdrawal;
