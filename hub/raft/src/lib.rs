//! The hub's replicated log: propose entries and watch the applied state.
//!
//! The crate is generic over a [`Machine`], so it handles bytes and knows nothing about `Fleet`. It guarantees:
//!
//! - A successful [`Raft::propose`] means that the entry is fsynced and applied.
//! - A restart recovers every acknowledged entry.
//! - An entry that cannot be decoded stops the replica. It is never skipped.
//!
//! openraft and redb do not appear in the interface. Disk records and peer messages use Drover's own versioned formats.
//!
//! A single-replica hub runs the same code with one voter. Further replicas are [added](Raft::add_learner) as learners
//! and then [promoted](Raft::promote). The caller provides the [`Network`], with its connections and certificates.
//!
//! openraft replicates the log, counts votes and [transfers leadership](Raft::hand_over). Failure detection, pre-vote and
//! the choice of a successor are this crate's own.

mod acknowledged;
mod disk;
mod election;
mod error;
mod format;
pub mod limits;
mod log;
mod machine;
mod majority;
mod members;
mod message;
mod network;
mod options;
mod raft;
mod recover;
mod snapshot;
mod snapshot_transfer;
mod state;
mod transfer;
mod types;
mod writer;

pub use disk::{bootstrap, join};
pub use error::{DiskError, InitError, OpenError, ProposeError, REPLACE_REPLICA};
pub use machine::{Applied, Machine, Stop};
pub use members::{ChangeError, Member};
pub use network::{Lane, Network, NoPeers, SendError};
pub use options::{Options, Timeouts};
pub use raft::{Leader, Proposed, Raft};
pub use recover::{Salvaged, bootstrap_from, read};
