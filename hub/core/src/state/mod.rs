//! [`Fleet`], the replicated state: everything that must survive the loss of any process, and nothing else.
//!
//! Connections, report details and the reasons why a cluster waits are not stored. They are derived, or kept in a
//! replica's memory. All collections are persistent data structures, so a snapshot is a cheap clone.
//!
//! # Parts
//!
//! | part | owns |
//! |---|---|
//! | `header` | the hub's id, epoch, revision and clocks |
//! | `membership` | clusters, their sessions and profiles, and join tokens |
//! | `access` | credentials, role bindings, the CA and replica tokens |
//! | `sources` | accepted heads, rewinds, the render cache, staged publishes and live fields |
//! | `delivery` | bundles: their releases, rollouts and assignments |
//! | `holds` | suspensions and freezes |
//! | `recovery` | the pause after a hub recovery |
//! | `audit` | the audit log, and the results of operator requests |
//! | [`notifications`] | reported events, and the messages that await delivery |
//!
//! # Example
//!
//! `drover cluster remove store-7 --now` becomes a [`command`] in a log entry. [`Fleet::apply`] passes it on:
//!
//! 1. `membership` checks that Git no longer declares the cluster.
//! 2. `delivery` drops it from every bundle, which may start a queued rollout.
//! 3. `holds` drops its suspensions, and `membership` its record.
//! 4. `audit` stores the result and a line for the log.
//!
//! **Invariant:** a part's fields are private to its folder. Its handler has `&mut` of that part, and `&` of the parts
//! that it reads. Any handler may append to the audit log. Only `fleet` builds handlers, and no part names `Fleet`.

mod access;
mod audit;
mod collections;
pub mod command;
mod delivery;
mod fleet;
mod header;
mod holds;
mod membership;
pub mod notifications;
mod outcome;
mod recovery;
mod results;
mod sources;
mod stored_form;
pub mod stored_text;
mod template;
#[cfg(test)]
mod tests;

pub use access::AccessControl;
pub use access::ca::CaRotation;
pub use access::credentials::{Access, Credential};
pub use access::replica_tokens::ReplicaToken;
pub use audit::{Audit, Request};
pub use collections::{Column, Grouped, Interner, PairId, PairIds};
pub use delivery::Delivery;
pub use delivery::assignments::applied::{AppliedContent, Deployed};
pub use delivery::assignments::moves::{HeldDeletion, held_digest};
pub use delivery::assignments::parking::Frozen;
pub(crate) use delivery::assignments::parking::has_reverted_assignment;
pub use delivery::assignments::track_record::TrackRecord;
pub use delivery::bundle::{
    Assignments, Bundle, Declaration, Deletions, Goals, GuardHold, Past, Proofs, Reports, StoredBundle,
};
pub use delivery::decisions::{Answer, Decision, Rollback};
pub(crate) use delivery::links::watches_all;
pub use delivery::links::{Links, Named, is_same_source};
pub use delivery::releases::backfill;
pub use delivery::releases::changed_content::ChangedContent;
pub use delivery::releases::changes::GoalChanges;
pub use delivery::releases::commit_results::{CommitOutcome, CommitResult, CommitResults};
pub use delivery::releases::overrides::Overrides;
pub use delivery::releases::promotion::{Candidate, CandidateContent, Eligibility, LapsedProof, Outcome, Stage};
pub use delivery::releases::relabels::Relabels;
pub use delivery::releases::reverted_commits::RevertedChange;
pub use delivery::releases::revisions::{Revision, Revisions};
pub(crate) use delivery::releases::skipped::skipped_pairs;
pub use delivery::restores::recalled::Recalled;
pub(crate) use delivery::restores::recalled::is_only_claimed;
pub(crate) use delivery::restores::receipts::passed_release;
pub use delivery::rollouts::application::{Application, Effect, Finding};
pub use delivery::rollouts::approvals::ApprovalScope;
pub use delivery::rollouts::catch_ups::CatchUps;
pub use delivery::rollouts::history::{Ending, FAILED_NAMED_MAX, FailedCluster, Release, RolloutRecord, WaveRecord};
pub use delivery::rollouts::linked_rollback::PastTransfer;
pub use delivery::rollouts::metric_gate::{GateResult, GateVerdict};
pub use delivery::rollouts::passed_gates::{GateBreach, PassedGates};
pub use delivery::rollouts::prepull::{PrepullRecord, PrepullUpdate, Prepulls};
pub use delivery::rollouts::relapses::Relapses;
pub use delivery::rollouts::rollback::not_rolled_back;
pub use delivery::rollouts::rollback_target::RollbackTarget;
pub use delivery::rollouts::rollout;
pub use delivery::rollouts::shared_commits::MissingPart;
pub use delivery::rollouts::since::Since;
pub use delivery::rollouts::soaks::Soaks;
pub use delivery::rollouts::supersede::QueuedGoal;
pub use delivery::rollouts::turns::Turns;
pub use delivery::rollouts::verdicts::Verdicts;
pub use delivery::rollouts::withdrawal::{Withdrawal, WithdrawnPair};
pub use fleet::{FORMAT, Fleet, FleetDecodeError, held};
pub(crate) use header::GuardWindow;
pub use holds::HubHolds;
pub use holds::freezes::Freeze;
pub use holds::suspensions::{Suspension, Suspensions};
pub use membership::Membership;
pub use membership::cluster::{Cluster, ClusterId, SessionId};
pub use membership::join_tokens::TokenState;
pub use membership::profile::{ProfileUpdate, StoredProfile};
pub use membership::removal::Leaving;
pub use outcome::{CommandOutput, Refused};
pub use recovery::Recovery;
pub use results::CommandResult;
pub use sources::staging::Staged;
pub use sources::{Head, Rewind, Source};
pub use stored_text::audit_message;
