//! TLS for the hub's gRPC port: the acceptor, the self-renewing server certificate and the client's identity.

mod acceptor;
mod backlog;
mod certificate;
mod spoke_connections;
mod spoke_quota;
mod trust;
mod websocket;

pub use acceptor::{Acceptor, Limits, Remote};
pub use backlog::SpokeBacklog;
pub use certificate::{Certificate, config};
pub use trust::Trust;
pub use websocket::WebSocketListener;
