//! Selects clusters by the facts that their spokes report. A label with the key of a fact takes precedence over it.

use std::collections::BTreeMap;

use proto_model::profile::{FACT_PREFIX, FACTS, is_fact, is_valid_fact};

use super::{Operator, Selector};
use crate::source::yaml::unknown;

type Labels = BTreeMap<String, String>;

/// The labels for status filters and grouping. Never use them for targets or permissions.
#[must_use]
pub fn with_facts(labels: &Labels, facts: &Labels) -> Labels {
    let mut all = facts.clone();
    all.extend(labels.clone());
    all
}

impl Selector {
    pub(crate) fn requirements(&self) -> impl Iterator<Item = (&str, Operator, &[String])> {
        let labels = self.match_labels.iter().map(|(key, value)| (&**key, Operator::In, std::slice::from_ref(value)));
        labels.chain(self.match_expressions.iter().map(|one| (&*one.key, one.operator, &*one.values)))
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.requirements().map(|(key, ..)| key)
    }

    pub fn fact_keys(&self) -> impl Iterator<Item = &str> {
        self.keys().filter(|key| is_fact(key))
    }

    #[must_use]
    pub fn uses_facts(&self) -> bool {
        self.fact_keys().next().is_some()
    }

    /// Whether a cluster matches. The error is the key of an unknown fact on which the answer depends.
    pub fn decide(&self, labels: &Labels, facts: &Labels) -> Result<bool, &str> {
        let mut answer = Ok(true);
        for (key, operator, values) in self.requirements() {
            match labels.get(key).or_else(|| facts.get(key)) {
                None if is_fact(key) => answer = Err(key),
                found if !operator.accepts(found, values) => return Ok(false),
                _ => {}
            }
        }
        answer
    }

    /// Validates a selector that a spoke must not influence.
    pub fn check_without_facts(&self) -> Result<(), String> {
        self.check().map_err(|error| error.to_string())?;
        self.fact_keys().next().map_or(Ok(()), |key| {
            Err(format!(
                "a spoke chooses {key}, so only overrides and status filters can select by it; use a label here"
            ))
        })
    }

    /// Validates the selector of an override.
    pub fn check_with_facts(&self) -> Result<(), String> {
        self.check().map_err(|error| error.to_string())?;
        for (key, _, values) in self.requirements().filter(|(key, ..)| key.starts_with(FACT_PREFIX)) {
            if !is_fact(key) {
                return Err(unknown("fact", key, &FACTS));
            }
            if values.is_empty() {
                return Err(format!("a cluster waits until {key} is known; compare it with In or NotIn"));
            }
            if let Some(value) = values.iter().find(|value| !is_valid_fact(key, value)) {
                return Err(format!(
                    "{key} is never {value:?}; `drover get clusters -o yaml` shows the reported facts"
                ));
            }
        }
        Ok(())
    }
}
