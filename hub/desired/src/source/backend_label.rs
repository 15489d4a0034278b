//! The label that tells host spokes from Kubernetes spokes.

use proto_model::ansible::Backend;

/// The label by which users mark host spokes, for selectors and for the time before a spoke connects.
pub const BACKEND_LABEL: &str = "drover.dev/backend";

/// The value of [`BACKEND_LABEL`], which JSON output uses too.
fn backend_name(backend: Backend) -> &'static str {
    match backend {
        Backend::Kubernetes => "kubernetes",
        Backend::Ansible => "ansible",
    }
}

/// The backend that a value of [`BACKEND_LABEL`] announces.
#[must_use]
pub fn labelled_backend(value: Option<&String>) -> Backend {
    if value.is_some_and(|value| value == backend_name(Backend::Ansible)) {
        Backend::Ansible
    } else {
        Backend::Kubernetes
    }
}
