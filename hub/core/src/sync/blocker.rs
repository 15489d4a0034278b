//! The conditions of the hub as a whole that need an operator. Those of a single replica are a `progress::Fault`.

/// A condition that keeps the hub from deploying, or endangers its majority.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    #[error("{OLD_DIRECTORY}; {OLD_DIRECTORY_ADVICE}`{RECOVER}`")]
    OldDirectory,
    #[error(
        "the hub was restored or recovered, and deploys nothing yet; review `drover hub resume --dry-run`, then run \
         `drover hub resume`"
    )]
    AwaitingResume,
    #[error(
        "the leader cannot read source {name}, so no new commit of it is deployed: {cause}; fix that, or if only the \
         leader's machine is affected, restart the leader so that another replica takes over"
    )]
    SourceUnavailable { name: String, cause: String, is_root: bool },
    #[error(
        "replica {replica:016x} runs twice: a process at {address} uses a copy of its directory; stop that process and \
         delete the copy, and add replicas only with `drover hub add`"
    )]
    ReplicaCopied { replica: u64, address: String },
    #[error(
        "replica {replica:016x} has moved from {listed} to {address}, and no leader can record that; start a majority \
         of the replicas on their previous addresses and move one at a time, or if those are gone, stop all and run \
         `{RECOVER}` on one"
    )]
    AddressUnannounced { replica: u64, listed: String, address: String },
    #[error(
        "replica {replica:016x} is lost, but still a member: replica {successor:016x} now has its address, {address}; \
         unless you are moving it, run `drover hub remove {replica:016x}`"
    )]
    ReplicaLost { replica: u64, successor: u64, address: String },
    /// The delay does not show which of the two causes it.
    #[error(
        "replica {replica:016x} is slow, as seen from replica {observer:016x}: its newest status there is {age_secs}s old; \
         check the CPU of both, and the network between them"
    )]
    ReplicaSlow { replica: u64, observer: u64, age_secs: u64 },
    #[error(
        "replica {from:016x} cannot connect to replica {to:016x}, which is running; check that {address} resolves on the \
         first one's machine, and the routes and firewalls between them"
    )]
    LinkBroken { from: u64, to: u64, address: String },
}

/// The parts of [`Blocker::OldDirectory`], for views that show a cause and a command separately.
pub const OLD_DIRECTORY: &str =
    "the hub runs on a data directory that is older than the fleet, so it deploys nothing and turns away newer spokes";
pub const OLD_DIRECTORY_ADVICE: &str = "start the replicas on their newest directories, or stop all and on one run ";
pub const RECOVER: &str = "drover-hub recover --dir DIR";

impl Blocker {
    /// The stable code for programs.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::OldDirectory => "OldDirectory",
            Self::AwaitingResume => "AwaitingResume",
            Self::SourceUnavailable { .. } => "SourceUnavailable",
            Self::ReplicaCopied { .. } => "ReplicaCopied",
            Self::AddressUnannounced { .. } => "AddressUnannounced",
            Self::ReplicaLost { .. } => "ReplicaLost",
            Self::ReplicaSlow { .. } => "ReplicaSlow",
            Self::LinkBroken { .. } => "LinkBroken",
        }
    }

    /// The replica that does not answer because of this condition. Starting it would not help.
    #[must_use]
    pub fn unreachable_replica(&self) -> Option<u64> {
        match self {
            Self::ReplicaLost { replica, .. } | Self::LinkBroken { to: replica, .. } => Some(*replica),
            _ => None,
        }
    }

    /// False for an expected step of a runbook, and for one team's repository, which holds no other.
    #[must_use]
    pub fn is_fault(&self) -> bool {
        !matches!(self, Self::AwaitingResume | Self::SourceUnavailable { is_root: false, .. })
    }
}
