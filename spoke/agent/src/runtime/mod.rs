//! DESCRIBE

pub(crate) mod clock;
pub(crate) mod watch_queue;
pub(crate) mod lease;
pub(crate) mod event_loop;
pub(crate) mod recorder;
