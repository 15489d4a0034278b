//! Decides when a cluster's generated certificates are replaced: when the chart asks for other ones, and when they are due.
//!
//! Only a run of Helm with the cluster's values shows for sure what the chart asks for. To spare most commits that run, a
//! template has a digest of its certificates' attributes in its annotation. Kept certificates with that digest still fit.

use std::collections::BTreeSet;

use proto_model::Digest;
use proto_model::generated::{Certificates, TEMPLATE};

/// The annotation of a template's object whose certificates have these attributes.
pub(super) fn annotation(attributes: &BTreeSet<String>) -> String {
    format!("{TEMPLATE} with certificates {}", Digest::of_parts(attributes.iter().map(String::as_bytes)).short())
}

/// Whether the kept certificates can stay without a run of Helm. `annotations` are those of the template's objects.
pub(super) fn is_current(kept: &Certificates, annotations: &BTreeSet<&str>, now_unix_secs: i64) -> bool {
    if kept.numbers.is_empty() {
        return annotations.iter().all(|text| *text == TEMPLATE);
    }
    annotations.contains(annotation(&kept.attributes).as_str()) && !is_due(kept, now_unix_secs)
}

/// Whether the certificates of a new run replace the kept ones. `wanted` are their attributes that are not random.
pub(super) fn replaces(
    fresh: &Certificates,
    wanted: &BTreeSet<String>,
    kept: &Certificates,
    now_unix_secs: i64,
) -> bool {
    let fits = fresh.numbers == kept.numbers
        && fresh.attributes.len() == kept.attributes.len()
        && fresh.attributes.intersection(wanted).all(|attribute| kept.attributes.contains(attribute));
    // A value can also hold a certificate from Git, which no run renews.
    !fits || is_due(kept, now_unix_secs) && fresh.aged_at_unix_secs() > kept.aged_at_unix_secs()
}

fn is_due(certificates: &Certificates, now_unix_secs: i64) -> bool {
    certificates.renews_at_unix_secs().is_some_and(|at| at <= now_unix_secs)
}
