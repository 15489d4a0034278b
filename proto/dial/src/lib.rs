//! Opens connections to a hub, for spokes, the CLI and other replicas.
//!
//! A [`Dialer`] resolves the name, races its addresses, passes an HTTP proxy if there is one, and completes TLS. Each
//! step has its own timeout, and an [`Error`] names the step that failed. For a `wss://` address, that TLS runs inside
//! a WebSocket, so that it passes equipment that terminates TLS.

mod address;
mod dialer;
mod error;
mod keepalive;
mod known_time;
mod proxy;
mod race;
mod tcp;
mod tls;
pub mod tunnel;
mod websocket;

pub use dialer::Dialer;
pub use error::{Error, Step};
pub use keepalive::requested_keepalive;
pub use known_time::{KnownTime, TimeSource};
pub use proxy::{Proxy, ProxyServer};
pub use race::{Race, race};
pub use tls::{Identity, Tls, Trust};
pub use websocket::WEBSOCKET_CA_VAR;

/// The name in every hub's certificate. Clients verify this name instead of the address, so addresses can change.
pub const SERVER_NAME: &str = "drover-hub";
/// Offered by ALPN beside `h2`, and never selected. A busy hub answers such a handshake before those of spokes.
pub const PRIORITY_PROTOCOL: &[u8] = b"drover-priority";
