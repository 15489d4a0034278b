//! Deterministic simulation of a whole fleet in one thread. One event queue in virtual time drives the hub and spoke
//! cores, in-memory clusters, a network and operators.
//!
//! The seed determines the run, byte for byte. While a [`World`] runs, it injects faults of every kind ([`Fault`]) and
//! checks the [`invariants`] at each step. Then the faults stop and the fleet must settle. The first violation ends the
//! run.
//!
//! To prove that the invariants detect errors, a run can include a planted [`Bug`]. Bugs are injected between the
//! cores, never into the cores themselves.
//!
//! The same runtime, without faults, plays the months of a [`team`], which are checked against the [`guarantees`].

mod bodies;
mod bug;
mod counts;
pub mod guarantees;
mod history;
pub mod invariants;
mod queue;
mod repo;
mod run;
mod saved;
pub mod team;
mod trace;
mod world;

pub use bodies::{Bodies, Expected, ExpectedObject};
pub use bug::Bug;
pub use counts::{Counts, Event, Fault};
pub use history::History;
pub use run::{Outcome, Settings, observe, run, run_with_cut_offs, run_with_stages};
pub use saved::{SavedSeed, Sweep};
pub use tests_months::Rng;
pub use world::World;
pub use world::freezes::FIRST_FREEZE_SEED;
