//! Installs and starts the real, pinned programs that tests run against.
//!
//! - [`tools`] installs etcd, kube-apiserver, Helm, Gitea and the rest on first use, into a cache outside the checkout.
//! - [`cluster`] starts a Kubernetes cluster from them: etcd and kube-apiserver, and on request the controllers, the
//!   scheduler and a fake node, so that workloads become Available.
//! - [`node`] starts a cluster with a real kubelet and container runtime. Only this needs root.
//! - [`gitea`] starts a Git server with HTTPS and ssh.
//! - [`oidc`] makes that server an OpenID Connect provider, and [`web_client`] signs in at it.
//! - [`process`] starts any program so that it never outlives the test, however the test ends.
//!
//! Everything here blocks: call it from `tokio::task::spawn_blocking` in an async test. It needs Linux, for `/proc` and
//! for children that die with their parent.

pub mod audit;
pub mod browser;
pub mod cluster;
pub mod dependencies;
pub mod fleet;
pub mod gitea;
mod install;
pub mod layer;
pub mod nginx;
pub mod node;
pub mod oidc;
mod pins;
pub mod ports;
#[cfg(test)]
mod prerequisites_tests;
pub mod process;
pub mod programs;
pub mod prometheus;
pub mod proxies;
pub mod python;
pub mod registry;
pub mod shell;
pub mod sops;
pub mod sshd;
pub mod sys;
mod tier;
pub mod tools;
pub mod web_client;

pub use cluster::{Client, Cluster, Options};
pub use tests_sweep::quick_or_full;
pub use tier::Tier;
pub use tools::Program;
