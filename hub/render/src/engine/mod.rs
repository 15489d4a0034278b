//! Rendering engines: plain manifests, Helm, Kustomize, and patches applied to their output.

pub(crate) mod early_binding;
mod encrypted_secrets;
pub(crate) mod helm;
pub(crate) mod input;
pub(crate) mod kustomize;
pub mod manifests;
pub(crate) mod patches;
mod pipeline;
pub(crate) mod providers;
