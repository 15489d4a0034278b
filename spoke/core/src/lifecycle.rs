//! Tracks the Lease and the loading of the ledger, and decides from them whether the spoke may write.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The Lease has never been held.
    #[default]
    Idle,
    Loading,
    Ready,
    /// The ledger is unreadable.
    Halted,
}

#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    phase: Phase,
    load_id: u64,
    has_lease: bool,
    /// Another spoke may have written to the ledger since it was loaded.
    is_stale: bool,
    /// The ledger was written in another cluster. The cluster is not touched until the hub accepts this spoke.
    cluster_uid_mismatch: bool,
    cluster_uid: String,
}

impl Lifecycle {
    pub(crate) fn cluster_uid(&self) -> &str {
        &self.cluster_uid
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.phase == Phase::Halted
    }

    /// Whether the spoke may write the ledger and open a session with the hub.
    pub(crate) fn owns_ledger(&self) -> bool {
        self.has_lease && !self.is_stale && self.is_ready()
    }

    /// Whether the spoke may send requests to the cluster.
    pub(crate) fn may_act(&self) -> bool {
        self.owns_ledger() && !self.cluster_uid_mismatch
    }

    pub(crate) fn set_lease(&mut self, is_held: bool) {
        self.is_stale |= !is_held && self.has_lease && self.phase != Phase::Idle;
        self.has_lease = is_held;
    }

    pub(crate) fn mark_stale(&mut self) {
        self.is_stale = true;
    }

    pub(crate) fn needs_load(&self) -> bool {
        self.has_lease && (self.phase == Phase::Idle || self.is_stale)
    }

    /// Returns the id of the new load.
    pub(crate) fn begin_load(&mut self) -> u64 {
        self.phase = Phase::Loading;
        self.is_stale = false;
        self.load_id += 1;
        self.load_id
    }

    /// Only the latest load counts: an earlier one may predate another spoke's writes.
    pub(crate) fn expects_load(&self, id: u64) -> bool {
        self.phase == Phase::Loading && self.load_id == id
    }

    /// `recorded_uid` is the cluster UID stored in the ledger; it is empty in a new ledger.
    pub(crate) fn finish_load(&mut self, cluster_uid: String, recorded_uid: &str) {
        self.phase = Phase::Ready;
        self.cluster_uid_mismatch = !recorded_uid.is_empty() && recorded_uid != cluster_uid;
        self.cluster_uid = cluster_uid;
    }

    pub(crate) fn halt(&mut self) {
        self.phase = Phase::Halted;
    }

    /// The hub accepted this cluster. Returns whether a UID mismatch was blocking reconciliation.
    pub(crate) fn confirm_cluster(&mut self) -> bool {
        std::mem::take(&mut self.cluster_uid_mismatch)
    }

    /// Why the spoke is not reconciling; empty if it is. The errors come from the runtime and may be empty.
    pub(crate) fn idle_reason(&self, lease_error: &str, ledger_error: &str) -> String {
        match self.phase {
            Phase::Halted => "the ledger cannot be read".into(),
            _ if !self.has_lease && lease_error.is_empty() => "the lease of the cluster is not held yet".into(),
            _ if !self.has_lease => lease_error.into(),
            Phase::Idle | Phase::Loading if !ledger_error.is_empty() => {
                format!("the ledger cannot be read: {ledger_error}")
            }
            Phase::Idle | Phase::Loading => "the ledger is being read".into(),
            Phase::Ready if self.is_stale => "the Lease was lost temporarily; reloading the ledger".into(),
            Phase::Ready if self.cluster_uid_mismatch => {
                "the ledger was written in another cluster (this one was cloned or restored); waiting for the hub to \
                 confirm this cluster's identity"
                    .into()
            }
            Phase::Ready => String::new(),
        }
    }
}
