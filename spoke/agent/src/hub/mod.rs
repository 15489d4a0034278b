//! DESCRIBE

pub(crate) mod channel;
pub(crate) mod connection;
pub(crate) mod outbox;
pub(crate) mod reconnect;
pub(crate) mod stream;
pub(crate) mod tls;
