//! Types shared by the hub and the spoke: digests, names, objects, variables and their binding, variants, assignments,
//! reports and limits.
//!
//! Plain types and pure functions only: no I/O, no clock, no randomness.

pub mod annotations;
pub mod ansible;
pub mod apply_order;
pub mod assign;
pub mod backoff;
pub mod bind;
pub mod comparison;
pub mod crd;
pub mod decrypted;
pub mod delta;
pub mod difference;
pub mod digest;
pub mod dry_run;
pub mod encrypted;
pub mod failure;
pub mod generated;
pub mod health_check;
pub mod hook;
pub mod identity;
pub mod join;
pub mod kind_name;
pub mod limits;
pub mod live_diff;
pub mod live_fields;
pub mod logs;
pub mod name;
pub mod object;
pub mod object_list;
pub mod object_tree;
pub mod old_text;
pub mod old_tools;
pub mod plural;
pub mod prepull;
pub mod printable;
pub mod problem_parts;
pub mod profile;
pub mod protected_kinds;
pub mod protocol_text;
pub mod query;
pub mod replica_token;
pub mod report;
pub mod restart;
pub mod resume;
pub mod revert;
pub mod stored;
pub mod supplied;
pub mod suspend;
pub mod time;
pub mod token;
pub mod upgrade_path;
pub mod variable;
pub mod variant;
pub mod verdict;

pub use annotations::ObjectPolicy;
pub use assign::{Assignment, Fence, Permit, RuleVersions};
pub use digest::Digest;
pub use health_check::HealthCheck;
pub use identity::{GroupKind, Identity};
pub use object::Object;
pub use problem_parts::ProblemParts;
pub use report::{Health, ObjectProblem, ProblemReason, Report, Sync};
pub use variable::{Value, Variables};
pub use variant::{Settings, Variant};
