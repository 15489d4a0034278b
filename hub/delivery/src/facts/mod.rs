//! The stored facts: those of the rules, and beside them each bundle's goals and entries.
//!
//! Copies of a [`Delivery`] share whatever neither has changed.

mod bundle;
mod delivery;
mod entries;
mod pairs;
mod record;
mod rows;

pub use bundle::{Bundle, BundleId, Home, Pull, Spec};
pub use delivery::{Counters, Delivery, Source};
pub use entries::{Entries, Status};
pub(crate) use pairs::{NO_VARIABLES, is_content};
pub use pairs::{Pairs, unrendered};
pub use record::{Act, Actor, Approval, Decision, Notes, Record, wave_of};
pub use rows::Row;
