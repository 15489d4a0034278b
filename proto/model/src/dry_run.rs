//! The dry-run of one unmerged object, which `drover plan --live` asks of a spoke.

use serde_json::Value as Json;

use crate::variant::ServiceAccount;
use crate::{Identity, limits, object, printable};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DryRunQuery {
    /// The bound object, as JSON.
    pub manifest: String,
    /// The hub takes it from merged declarations. `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    Unchecked,
    UnknownKind,
    UnknownField,
    Invalid,
    /// By an admission policy or webhook.
    Denied,
    /// By RBAC or a built-in admission plugin.
    Forbidden,
    /// By the source's `may`.
    NotPermitted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub verdict: Verdict,
    pub message: String,
}

impl Verdict {
    #[must_use]
    pub fn because(self, message: impl Into<String>) -> Finding {
        Finding { verdict: self, message: printable::truncate(message.into(), limits::FAILURE_BYTES_MAX) }
    }
}

/// Parses a manifest that may be sent for a dry-run. The CLI, the hub and the spoke each check this.
pub fn parse(manifest: &str) -> Result<(Identity, Json), Finding> {
    let max = limits::OBJECT_BYTES_MAX;
    if manifest.len() > max {
        return Err(Verdict::Unchecked.because(format!("the manifest is larger than {max} bytes")));
    }
    let manifest: Json =
        serde_json::from_str(manifest).map_err(|_| Verdict::Invalid.because("the manifest is not JSON"))?;
    let identity =
        object::identity(&manifest).map_err(|error| Verdict::Invalid.because(format!("the manifest {error}")))?;
    if identity.kind.is("", "Secret") {
        return Err(Verdict::Unchecked.because("Secrets are never sent"));
    }
    Ok((identity, manifest))
}
