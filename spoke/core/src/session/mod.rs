//! The spoke's side of the sync protocol.

pub mod inbox;
pub mod unpack;
