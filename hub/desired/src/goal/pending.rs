//! The goal of a cluster whose generated values are not rendered yet, or whose late values are not checked yet.
//!
//! A *pending* goal is a [withheld] goal that promises certain content: its variables identify the chart's template and
//! the cluster's variables. A different promise is a change like any other.

use std::sync::LazyLock;

use proto_model::{Digest, Value, Variables, Variant};

use super::withheld;

const RENDERED: &str = "rendered";

#[must_use]
pub fn variant() -> Variant {
    let mut variant = withheld::variant();
    variant.settings.namespace = Some("pending".into());
    variant
}

/// The digest of [`variant`].
#[must_use]
pub fn digest() -> Digest {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| variant().digest());
    *DIGEST
}

/// The variant of a goal that awaits only the check of its late values.
#[must_use]
pub fn unchecked_variant() -> Variant {
    let mut variant = withheld::variant();
    variant.settings.namespace = Some("unchecked".into());
    variant
}

/// The digest of [`unchecked_variant`].
#[must_use]
pub fn unchecked_digest() -> Digest {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| unchecked_variant().digest());
    *DIGEST
}

/// The promise of a template with these variables. `rendered` is the template as it is stored, without health checks.
#[must_use]
pub fn table(template: Digest, rendered: Digest, variables: &Variables) -> Variables {
    let promise = Digest::of_parts([&template.0[..], &variables.digest().0]);
    let entries = [("template", promise), (RENDERED, rendered)];
    Variables::from_iter(entries.map(|(name, digest)| (name.to_owned(), Value::Text(digest.to_string()))))
}

/// The stored template that a [`table`] names.
#[must_use]
pub fn template(table: &Variables) -> Option<Digest> {
    table.0.get(RENDERED)?.text().parse().ok()
}
