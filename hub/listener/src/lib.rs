//! Accepts TCP connections on the hub's ports, and bounds what a client can hold before it has authenticated.
//!
//! Every new connection gets a [`Slot`] in a [`Pool`], and keeps it until it authenticates or ends. A full pool closes
//! its oldest connection, because refusing new ones would let idle sockets lock everybody else out. Clients share
//! a pool by [`Origin`], so that one site cannot delay the others.

mod accept;
mod body;
mod file_limit;
mod members;
mod origin;
mod pool;

pub use accept::{Listener, bind};
pub use body::{BodyBudget, BodyError, LimitedBody};
pub use file_limit::raise_file_limit;
pub use origin::Origin;
pub use pool::{Pool, Slot};
