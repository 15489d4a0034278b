//! The admin socket: a Unix socket in the state directory through which operators query and suspend a running spoke,
//! with or without a hub. Each connection carries one line of JSON as the request and one as the response.

mod client;
pub(crate) mod server;

use std::time::Duration;

pub use client::{AdminError, request};

/// File name of the socket in the state directory.
pub const SOCKET: &str = "spoke.sock";

const TIMEOUT: Duration = Duration::from_secs(proto_model::limits::ADMIN_TIMEOUT_SECS);
