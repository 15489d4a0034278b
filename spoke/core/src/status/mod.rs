//! Status output: reports to the hub, Kubernetes Events and the local admin API.

pub mod event;
pub mod local;
pub mod report;
