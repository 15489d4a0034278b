//! Rendering engines: plain manifests, Helm, Kustomize, patches applied to their output, and Ansible.

pub(crate) mod ansible;
pub(crate) mod early_binding;
pub(crate) mod encrypted;
mod encrypted_secrets;
pub(crate) mod helm;
pub(crate) mod input;
pub(crate) mod kustomize;
mod late;
pub mod manifests;
pub(crate) mod patches;
mod pipeline;
pub(crate) mod providers;
