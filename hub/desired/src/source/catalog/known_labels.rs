//! The labels that clusters have or may get, and the typos of them in selectors.
//!
//! A label that no cluster has may belong to one that is still to come, so only a near miss of a known label is a defect.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::profile::is_fact;

use super::Declared;
use super::spec::{ClusterSpec, EnrollGrant};
use crate::source::selector::Selector;
use crate::source::typo::is_typo;

/// The hub sets labels with this prefix.
const OWN_PREFIX: &str = "drover.dev/";
/// The stems of values that people write in a long and a short form.
const ENVIRONMENTS: [&str; 4] = ["dev", "prod", "stag", "test"];

pub(crate) struct KnownLabels<'a> {
    /// The values of each key.
    pub(crate) values: BTreeMap<&'a str, BTreeSet<&'a str>>,
    grants: Vec<&'a EnrollGrant>,
}

/// False for the keys that spokes and the hub supply.
pub(crate) fn is_declarable(key: &str) -> bool {
    !is_fact(key) && !key.starts_with(OWN_PREFIX)
}

impl<'a> KnownLabels<'a> {
    /// `joined` has the labels of the fleet's clusters, which include those of join tokens.
    pub(crate) fn new(
        declared: impl Iterator<Item = &'a Declared<ClusterSpec>> + Clone,
        joined: impl Iterator<Item = &'a BTreeMap<String, String>>,
    ) -> Self {
        let grants: Vec<_> = declared.clone().flat_map(|cluster| &cluster.spec.may_enroll).collect();
        let mut values: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let granted = grants.iter().flat_map(|grant| &grant.labels);
        for (key, value) in declared.map(|cluster| &cluster.labels).chain(joined).flatten().chain(granted) {
            values.entry(key).or_default().insert(value);
        }
        for key in grants.iter().flat_map(|grant| grant.allowed_labels.keys()) {
            values.entry(key).or_default();
        }
        Self { values, grants }
    }

    pub(crate) fn has_value(&self, key: &str, value: &str) -> bool {
        self.values.get(key).is_some_and(|values| values.contains(value))
            || self.grants.iter().any(|grant| grant.allows_label(key, value))
    }

    /// Describes a misspelt key. `field` names the place, such as `groupBy`.
    pub(crate) fn key_typo(&self, field: &str, key: &str) -> Option<String> {
        if !is_declarable(key) || self.values.contains_key(key) {
            return None;
        }
        let known = self.values.keys().find(|known| is_typo(key, known))?;
        Some(format!(
            "no cluster has the label {key:?} of this {field}; write {known:?}, or declare a cluster that has it"
        ))
    }

    /// Describes a misspelt key or value in one requirement of a selector.
    pub(crate) fn requirement_typo(&self, key: &str, listed: &[String]) -> Option<String> {
        let Some(values) = self.values.get(key).filter(|_| is_declarable(key)) else {
            return self.key_typo("selector", key);
        };
        listed.iter().filter(|value| !self.has_value(key, value)).find_map(|value| {
            let mut near = values.iter().filter(|known| is_value_typo(value, known));
            // A selector may list both spellings on purpose.
            let known = near.find(|known| listed.iter().all(|other| other != **known))?;
            Some(format!(
                "no cluster has the value {value:?} for the label {key:?} of this selector; write {known:?}, or declare a \
                 cluster that has it"
            ))
        })
    }

    pub(crate) fn selector_typo(&self, selector: &Selector) -> Option<String> {
        selector.requirements().find_map(|(key, _, values)| self.requirement_typo(key, values))
    }
}

fn is_value_typo(value: &str, known: &str) -> bool {
    let is_environment = |text: &str| {
        ENVIRONMENTS.iter().any(|stem| text.starts_with(stem)) && text.chars().all(|c| c.is_ascii_alphabetic())
    };
    let is_abbreviation =
        is_environment(value) && is_environment(known) && (value.starts_with(known) || known.starts_with(value));
    // Codes of three letters, as for countries, are close to each other.
    is_abbreviation || value.eq_ignore_ascii_case(known) || value.len().max(known.len()) > 3 && is_typo(value, known)
}
