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
//! | `sources` | accepted heads, rewinds, the render cache and live fields |
//! | `delivery` | the facts of `hub-delivery`: applications, releases and each cluster's entries |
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
//! 2. The entry's rows, which the leader has made, drop it from every bundle.
//! 3. `holds` drops its suspensions, and `membership` its record.
//! 4. `audit` stores the result and a line for the log.
//!
//! **Invariant:** a part's fields are private to its folder. Its handler has `&mut` of that part, and `&` of the parts
//! that it reads. Any handler may append to the audit log. Only `fleet` builds handlers, and no part names `Fleet`.

mod access;
mod attribution;
mod audit;
pub mod command;
mod delivery;
mod fleet;
mod header;
mod holds;
mod membership;
pub mod notifications;
mod outcome;
mod recovery;
pub(crate) mod results;
mod roster;
mod sources;
mod stored_form;
pub mod stored_text;
mod template;

pub use access::AccessControl;
pub use access::ca::CaRotation;
pub use access::credentials::{Access, Credential};
pub use access::replica_tokens::ReplicaToken;
pub use attribution::Attribution;
pub use audit::{Audit, Request};
pub use fleet::{FORMAT, Fleet, FleetDecodeError};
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
pub use sources::{Head, Rewind, Source};
pub use stored_text::audit_message;
