//! End-to-end tests with real TLS, gRPC and processes: authentication, fencing, slow or faulty peers, rollouts and
//! crash recovery.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod access_credentials;
mod access_scopes;
mod access_walk;
mod alert_rules;
mod certificates;
mod checkout;
mod cli_reference;
mod failure_budget;
mod fences;
mod fleet_status;
mod git;
mod handshake;
mod history;
mod holds;
mod join_tokens;
mod large_fleet;
mod messages;
mod objects;
mod partitions;
mod policies;
mod probes;
mod recovery;
mod rendering;
mod replica_admission;
mod replica_faults;
mod replicas;
mod restart;
mod rollout_actions;
mod rollouts;
mod services;
mod signed_commits;
mod slow_spoke;
mod sources;
mod spoke_monitoring;
mod status_api;
mod status_index;
mod suspend_and_remove;
mod traces;
mod up;
mod wait;
mod waves;
mod webhooks;
