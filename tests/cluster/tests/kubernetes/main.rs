//! End-to-end tests with real API servers and the Drover binaries. They share one test binary so that tests waiting for
//! a cluster run in parallel.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "tests fail by panicking, and long tests print their progress"
)]

mod admission;
mod adoption;
mod air_gap;
mod api_access;
mod api_errors;
mod api_restart;
mod arm64;
mod bundle_settings;
mod by_hand;
mod cluster_api;
mod cluster_facts;
mod cluster_removal;
mod cluster_restore;
mod cluster_upgrades;
mod cluster_variables;
mod conformance;
mod damaged_ledger;
mod encrypted_secrets;
mod encrypted_values;
mod faults;
mod fleet_lifecycle;
mod generated_values;
mod getting_started;
mod git_server;
mod gitea;
mod guide_examples;
mod hand_over;
mod health;
mod helm_comparison;
mod hub_chart;
mod hybrid_site;
mod id_tokens;
mod identity_secret;
mod images;
mod immutable;
mod join;
mod k3s_recipe;
mod large;
mod ledger_volume;
mod live_fields;
mod live_plan;
mod main_job;
mod observe;
mod offline;
mod order;
mod other_writers;
mod packages;
mod preflight;
mod private_charts;
mod public_layouts;
mod rbac;
mod release_order;
mod removed_fields;
mod rename;
mod scaling;
mod shared_objects;
mod soak;
mod spoke_crash;
mod spoke_identity;
mod stuck_pods;
mod unattended;
mod up;
mod up_one_cluster;
