//! The stored facts: those of the rules, and beside them each bundle's goals and entries.
//!
//! Copies of a [`Delivery`] share whatever neither has changed.

mod actor;
mod bundle;
mod delivery;
mod entries;
pub mod journal;
mod pairs;
mod record;
mod rows;

pub use bundle::*;
pub use delivery::{Counters, Delivery, Source};
pub use entries::*;
pub use pairs::*;
pub use record::*;
pub use rows::Row;
