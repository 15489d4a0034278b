//! Limits that keep unauthenticated clients from using up the hub's connections and memory.
//!
//! A listener that is at its limit of such connections closes the oldest, once that has had its grace period.

/// Connections that the kernel queues for one port. `net.core.somaxconn` may lower it.
pub const LISTEN_BACKLOG: u32 = 4_096;
/// The hub raises its soft limit on open files to this, if the hard limit allows. Child processes inherit it.
pub const OPEN_FILES_WANTED: u64 = 65_536;
/// Open files that gRPC connections leave for storage, fetches and the other ports; at most half of the limit.
pub const OPEN_FILES_RESERVED: u64 = 2_000;

/// The grace period on the gRPC and web ports. A handshake at 64 kbit/s with 600 ms of delay each way takes 2 seconds.
pub const CONNECTION_GRACE_MILLIS: u64 = 3_000;
pub const TLS_HANDSHAKE_SECS_MAX: u64 = 10;
/// Unfinished TLS handshakes on the gRPC port.
pub const TLS_HANDSHAKES_MAX: usize = 2_048;
/// Connections to the gRPC port that have presented neither a client certificate nor a token of this hub.
pub const ANONYMOUS_CONNECTIONS_MAX: usize = 256;
/// The unfinished request bodies of one such connection, together.
pub const ANONYMOUS_BODIES_BYTES_MAX: usize = 128 * 1024;
pub const HEALTH_MESSAGE_BYTES_MAX: usize = 1_024;

/// Scrapes and probes share these.
pub const METRICS_CONNECTIONS_MAX: usize = 64;
/// Short, because a probe has one second by default.
pub const METRICS_GRACE_MILLIS: u64 = 50;
/// The lifetime of one connection.
pub const METRICS_SECS_MAX: u64 = 10;
pub const METRICS_REQUEST_BYTES_MAX: usize = 16 * 1024;

/// Unfinished TLS handshakes on the bootstrap port.
pub const BOOTSTRAP_HANDSHAKES_MAX: usize = 64;
pub const BOOTSTRAP_GRACE_MILLIS: u64 = 1_000;
/// The lifetime of one connection, which carries one call.
pub const BOOTSTRAP_CONNECTION_SECS_MAX: u64 = 2 * super::REPLICA_RESPONSE_SECS_MAX;

// Even among handshakes that never finish, the port accepts connections faster than the hub attaches spokes.
const _: () =
    assert!(TLS_HANDSHAKES_MAX as u64 * 1_000 / CONNECTION_GRACE_MILLIS >= super::ATTACHES_PER_SEC_MAX as u64);
const _: () =
    assert!(ANONYMOUS_CONNECTIONS_MAX as u64 * 1_000 / CONNECTION_GRACE_MILLIS >= super::ENROLMENTS_PER_SEC_MAX as u64);
// A spoke at the end of a full backlog is accepted before it gives up.
const _: () = assert!(
    LISTEN_BACKLOG as u64 / TLS_HANDSHAKES_MAX as u64 * CONNECTION_GRACE_MILLIS + CONNECTION_GRACE_MILLIS
        < super::CONNECT_SECS_MAX * 1_000
);
const _: () = assert!(super::ENROL_MESSAGE_BYTES_MAX < ANONYMOUS_BODIES_BYTES_MAX);
