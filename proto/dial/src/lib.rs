//! Opens connections to a hub, for spokes, the CLI and other replicas.
//!
//! A [`Dialer`] resolves the name, races its addresses, passes an HTTP proxy if there is one, and completes TLS. Each
//! step has its own timeout, and an [`Error`] names the step that failed.

mod address;
mod dialer;
mod error;
mod proxy;
mod tcp;
mod tls;

pub use dialer::Dialer;
pub use error::{Error, Step};
pub use proxy::{Proxy, ProxyServer};
pub use tls::{Identity, Tls, Trust};

/// The name in every hub's certificate. Clients verify this name instead of the address, so addresses can change.
pub const SERVER_NAME: &str = "drover-hub";
