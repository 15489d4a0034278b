//! The gRPC protocols between hub, spokes and operators: generated code, conversions to and from `proto_model`, and
//! chunking of large payloads.
//!
//! Code outside this crate uses `proto_model` types for the sync protocol, never its protobuf messages. An incomplete
//! or unrecognized message is an error that names the field.

mod assessment;
pub mod chunk;
pub mod compress;
pub mod convert;
pub mod event_csv;
pub mod limits;
pub mod partial;
mod status_names;
pub mod to_hub;
pub mod to_spoke;
pub mod version_text;

pub use chunk::{Encoded, Messages};
pub use convert::WireError;
pub use prost_types::Timestamp;

/// The version of the sync protocol, sent in `Hello`.
pub const PROTOCOL: u32 = 1;

/// Response metadata key: the replica has no leader, so the response may be stale.
pub const LEADERLESS: &str = "drover-leaderless";

/// Response metadata key, sent once a hub has rotated its CA: SHA-256 of the current CA certificate, in hexadecimal.
pub const CURRENT_CA: &str = "drover-ca";

/// Response metadata keys of a sync stream. Without them, a spoke of 0.5.0 or earlier sends no profile, strays or cluster error.
pub const WANTED_MESSAGES: [&str; 3] = ["drover-wants-profile", "drover-wants-strays", "drover-wants-cluster-error"];

/// Request and response metadata key of a sync stream: the sender's wall clock, in seconds since the Unix epoch.
pub const CLOCK: &str = "drover-clock";

/// The value of [`CLOCK`]. A time after the year 9999 counts as absent, so that sums with it cannot overflow.
#[must_use]
pub fn clock_secs(metadata: &tonic::metadata::MetadataMap) -> Option<u64> {
    const YEAR_10000: u64 = 253_402_300_800;
    metadata.get(CLOCK)?.to_str().ok()?.parse().ok().filter(|secs| *secs < YEAR_10000)
}

/// The value of [`CURRENT_CA`].
#[must_use]
pub fn current_ca(metadata: &tonic::metadata::MetadataMap) -> Option<proto_model::Digest> {
    metadata.get(CURRENT_CA)?.to_str().ok()?.parse().ok()
}

/// Whether an error message quotes rustls rejecting a certificate's CA, on either side of a connection.
#[must_use]
pub fn mentions_unknown_ca(message: &str) -> bool {
    // The certificate around a WebSocket is a proxy's, and has nothing to do with the hub's CA.
    let message = message.replace("outer connection: invalid peer certificate: UnknownIssuer", "");
    message.contains("UnknownIssuer") || message.contains("UnknownCA")
}

/// The descriptors of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Converts milliseconds since the Unix epoch. 0 means unknown.
#[must_use]
pub fn timestamp(unix_millis: u64) -> Option<Timestamp> {
    let (seconds, nanos) = ((unix_millis / 1_000).cast_signed(), (unix_millis % 1_000) as i32 * 1_000_000);
    (unix_millis > 0).then_some(Timestamp { seconds, nanos })
}

/// Converts to milliseconds since the Unix epoch. Earlier times become 0.
#[must_use]
pub fn unix_millis(time: &Timestamp) -> u64 {
    u64::try_from(time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos) / 1_000_000)).unwrap_or(0)
}

/// The inverse of [`timestamp`]: 0 for an absent time.
#[must_use]
pub fn millis(time: Option<Timestamp>) -> u64 {
    time.as_ref().map_or(0, unix_millis)
}

macro_rules! generated {
    ($(#[$doc:meta])* $name:ident, $package:literal) => {
        $(#[$doc])*
        #[allow(
            unreachable_pub,
            unused_qualifications,
            clippy::all,
            clippy::unwrap_used,
            clippy::expect_used,
            clippy::large_futures,
            reason = "generated code"
        )]
        pub mod $name {
            tonic::include_proto!($package);
        }
    };
}

generated!(
    /// The stream between a spoke and the hub.
    sync,
    "drover.sync.v1"
);
generated!(
    /// Spoke enrollment.
    enroll,
    "drover.enroll.v1"
);
generated!(
    /// The operator API.
    control,
    "drover.control.v1"
);
generated!(
    /// Aggregated status for operators and dashboards.
    status,
    "drover.status.v1"
);
generated!(
    /// Callers, sessions and credentials.
    access,
    "drover.access.v1"
);
generated!(
    /// The internal API between hub replicas.
    peer,
    "drover.peer.v1"
);
