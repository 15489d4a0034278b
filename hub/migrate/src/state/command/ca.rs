//! Changes to the hub's certificate authority, as stored in the log.

use hub_desired::source::catalog::spec::Role;
use serde::{Deserialize, Serialize};

use super::Subject;

/// One CA. Its key is encrypted with a secret that all replicas have and that is not in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SealedCa {
    /// In PEM.
    pub certificate: String,
    /// In hexadecimal.
    pub sealed_key: String,
}

/// The CA that is being replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PreviousCa {
    pub ca: SealedCa,
    /// The key of the new CA, signed by this one, in PEM.
    pub cross_certificate: String,
}

/// The trusted CAs of a hub that has rotated its CA. Each replica also keeps a copy in its data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CaKeys {
    /// The number of rotations. The CA from `init` has serial 0.
    pub serial: u32,
    pub current: SealedCa,
    /// `None` once the overlap has ended.
    pub previous: Option<PreviousCa>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum CaAction {
    Start {
        keys: Box<CaKeys>,
        overlap_secs: u64,
    },
    /// Lets the overlap end this long from now.
    Extend {
        overlap_secs: u64,
    },
    Finish {
        /// Whether to cut off the clusters that have not moved.
        force: bool,
    },
    /// Records that the new CA signs an operator's certificate again.
    MoveOperator(MovedOperator),
}

/// The content of a certificate of the old CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MovedOperator {
    pub id: String,
    pub subject: Subject,
    pub role: Option<Role>,
    pub issued_unix_millis: u64,
    pub expires_unix_millis: u64,
}

/// The progress of a rotation, as replicas observe it. `serial` names a CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum CaEvent {
    /// A spoke connected with a certificate of this CA.
    Cluster { cluster: String, incarnation: u64, session: u64, serial: u32 },
    /// A replica has stored this CA.
    Replica { id: u64, serial: u32 },
    /// The overlap of this CA with the one before is over.
    Expired { serial: u32 },
}
