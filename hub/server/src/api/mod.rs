//! The hub's network APIs: the gRPC services for operators, spokes and replicas, webhooks, and metrics.

mod access;
pub(crate) mod auth;
mod control;
mod enroll;
mod invalid;
mod log_upload;
pub(crate) mod metrics;
mod peer;
mod provision;
mod read;
mod refresh;
pub(crate) mod status;
mod sync;
pub(crate) mod tls_files;
pub(crate) mod web;
mod webhooks;

pub(crate) use access::AccessService;
pub(crate) use control::ControlService;
pub(crate) use enroll::EnrollService;
pub(crate) use log_upload::LogUploads;
pub(crate) use peer::PeerService;
pub(crate) use provision::Provisioner;
pub(crate) use refresh::SourceRefresher;
pub(crate) use sync::SyncService;
pub(crate) use webhooks::WebhookServer;
