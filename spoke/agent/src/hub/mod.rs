//! The connection to the hub. A background task ([`reconnect`]) owns the identity, the addresses and the stream. The
//! event loop talks to it through [`connection`].

pub(crate) mod addresses;
pub(crate) mod channel;
pub(crate) mod connection;
mod enroll;
pub(crate) mod join_report;
mod outbox;
mod probe;
pub(crate) mod reconnect;
mod stream;
mod tls;
