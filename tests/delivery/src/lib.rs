//! Tests `hub/delivery` from YAML files to the objects in clusters, with the real parser, renderer and spoke core, in
//! virtual time.
//!
//! | Module | Job |
//! |---|---|
//! | [`fleet`] | Git, the hub and the sites together. Scenarios use this |
//! | [`month`] | Generated sequences of events, and what must hold during and after them |
//! | [`log`] | The leader's state, and a replica that only stores rows |
//! | [`repository`] | The commits of the sources, and their goals |
//! | [`bodies`] | Rendered content, by digest |
//! | [`site`] | One cluster with its spoke |
//! | [`workloads`] | Which workloads crash, and their Pods |
//! | [`yaml`] | The files of the scenarios |
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

pub mod bodies;
pub mod fleet;
pub mod log;
pub mod month;
pub mod repository;
pub mod site;
pub mod workloads;
pub mod yaml;
