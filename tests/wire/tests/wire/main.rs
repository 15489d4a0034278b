//! End-to-end tests with real TLS, gRPC and processes: authentication, fencing, slow or faulty peers, rollouts and
//! crash recovery.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod budgets;
mod certificates;
mod checkout;
mod crossing;
mod disks;
mod fences;
mod git;
mod handshake;
mod holds;
mod hooks;
mod joining;
mod messages;
mod paces;
mod parting;
mod partitions;
mod policies;
mod recovery;
mod rendering;
mod replicas;
mod restart;
mod rollouts;
mod services;
mod signed;
mod slow;
mod sources;
mod steering;
mod strangers;
mod up;
