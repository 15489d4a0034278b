//! The gRPC protocols between hub, spokes and operators: generated code, conversions to and from `proto_model`, and
//! chunking of large payloads.
//!
//! Code outside this crate uses `proto_model` types for the sync protocol, never its protobuf messages. An incomplete
//! or unrecognized message is an error that names the field.

pub mod chunk;
pub mod compress;
pub mod convert;
pub mod to_hub;
pub mod to_spoke;

pub use chunk::{Encoded, Messages};
pub use convert::WireError;

/// The version of the sync protocol, sent in `Hello`.
pub const PROTOCOL: u32 = 1;

/// The name in every hub's certificate. Clients verify this name instead of the address, so addresses can change.
pub const SERVER_NAME: &str = "drover-hub";

/// Response metadata key: the replica has no leader, so the response may be stale.
pub const LEADERLESS: &str = "drover-leaderless";

/// The descriptors of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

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
    /// The internal API between hub replicas.
    peer,
    "drover.peer.v1"
);
