//! Stateless rules about Kubernetes objects: diffing, ordering, ownership, pruning and health.

pub(crate) mod competing_manager;
pub mod contents;
pub mod diff;
pub(crate) mod encrypted;
pub(crate) mod foreign_owner;
pub mod health;
pub mod hook_run;
pub(crate) mod ignore;
pub(crate) mod injected_ca;
pub(crate) mod kept_values;
pub(crate) mod leftover_fields;
pub mod live;
pub(crate) mod live_values;
pub(crate) mod lost_fields;
pub(crate) mod managed_fields;
pub(crate) mod manual_fields;
pub mod null_fields;
pub mod order;
pub mod owner;
pub mod pod;
pub(crate) mod problem;
pub mod prune;
pub(crate) mod scaler;
pub(crate) mod secret;
pub(crate) mod secret_variables;
pub mod target;
