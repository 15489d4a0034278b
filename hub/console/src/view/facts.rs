//! Shows the facts that a spoke reports.

use std::collections::BTreeMap;

use maud::{Markup, html};
use proto_model::profile::{ARCH, DISTRIBUTION, KUBERNETES, KUBERNETES_PATCH, NODES};

use crate::location::Location;

pub(crate) const NAMES: [(&str, &str); 5] = [
    (KUBERNETES, "Kubernetes minor"),
    (KUBERNETES_PATCH, "Kubernetes"),
    (DISTRIBUTION, "Distribution"),
    (ARCH, "Architecture"),
    (NODES, "Nodes"),
];

/// Each value links to the clusters that have it.
pub(crate) fn links(facts: &BTreeMap<String, String>) -> Markup {
    html! {
        @for (key, name) in NAMES {
            @if let Some(value) = facts.get(key).filter(|_| key != KUBERNETES) {
                @let selector = format!("{key}={value}");
                span { (name) " " a.label href=(Location::of("clusters", "").with("selector", &selector)) { (value) } }
            }
        }
    }
}
