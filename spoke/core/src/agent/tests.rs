//! Tests the agent's effects against a fake cluster and a fake hub.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod cluster;
mod fake;
mod log;

mod applications;
mod busy_loops;
mod controllers;
mod corruption;
mod cut_off;
mod dependents;
mod drift;
mod evidence;
mod external_changes;
mod health_checks;
mod helm_releases;
mod job_events;
mod lasting_hooks;
mod ledger;
mod ledger_full;
mod live_diff;
mod live_fields;
mod local;
mod objects;
mod offline;
mod operators;
mod permit;
mod pods;
mod preflight;
mod preflight_off;
mod races;
mod random_faults;
mod recorder;
mod removal;
mod removed_fields;
mod restarts;
mod resume;
mod rollbacks;
mod safety;
mod session;
mod shop;
mod single_write;
mod strays;
mod suspend;
mod tree;
mod verdicts;
