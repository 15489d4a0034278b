//! The goal of a cluster whose content cannot be computed, because a value that it must supply is missing or invalid.
//!
//! Without a goal the bundle would be removed, and with its previous one the cluster would look up to date. So it gets
//! a *withheld* goal: a fixed variant that needs apply rules which no spoke supports, with the reason as its only
//! variable. [`Goal`](super::Goal) decodes it.
//!
//! **Invariant:** a withheld goal is not content. It is never assigned, proven, rejected or restored.

use std::sync::LazyLock;

use proto_model::{Digest, Settings, Value, Variables, Variant};

const REASON: &str = "reason";

#[must_use]
pub fn variant() -> Variant {
    Variant { settings: Settings { apply_rules: u32::MAX, ..Settings::default() }, objects: Vec::new() }
}

/// The digest of [`variant`].
#[must_use]
pub fn digest() -> Digest {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| variant().digest());
    *DIGEST
}

#[must_use]
pub fn table(reason: String) -> Variables {
    Variables::from_iter([(REASON.to_owned(), Value::Text(reason))])
}

/// The inverse of [`table`].
#[must_use]
pub fn reason(table: &Variables) -> Option<&str> {
    table.0.get(REASON).map(Value::text)
}
