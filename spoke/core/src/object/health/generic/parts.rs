//! Finds the statuses of components, which many controllers nest in an object's own.

use proto_model::Health;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::super::Assessment;
use super::super::conditions::{Condition, Conditions};
use super::vocabulary::Phrase;
use super::{finding, is_relevant};

/// Reaches `status.listeners[0].conditions` and `status.components.api.conditions`.
const DEPTH_MAX: usize = 3;

/// Every list of conditions in a status, with the field of the status that holds it.
pub(super) struct ConditionLists<'a>(Vec<(&'a str, Conditions<'a>)>);

impl<'a> ConditionLists<'a> {
    /// Any list is read, whatever its name. Members without a `type` and a `status` match no rule.
    pub(super) fn of(object: &'a Json) -> Self {
        let mut lists = Vec::new();
        for (name, field) in current_fields(&object["status"]) {
            let mut level = vec![field];
            for _ in 0..DEPTH_MAX {
                let arrays = level.iter().filter(|value| value.is_array());
                lists.extend(arrays.map(|list| (name, Conditions::of_list(object, list))));
                level = level.into_iter().flat_map(children).collect();
            }
        }
        Self(lists)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Conditions<'a>> {
        self.0.iter().map(|(_, conditions)| conditions)
    }

    pub(super) fn findings(&self, rule: impl Fn(&Condition<'_>) -> Option<Assessment>) -> Vec<Assessment> {
        let mut findings = Vec::new();
        for (name, conditions) in &self.0 {
            let found = conditions.iter().filter(|condition| is_relevant(condition, conditions)).filter_map(&rule);
            findings.extend(found.map(|found| if *name == "conditions" { found } else { within(name, &found) }));
        }
        findings
    }
}

/// The maps in a status and in those maps, with their names. The members of a list may be past attempts or spares.
pub(super) fn components(status: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let fields = current_fields(status).flat_map(|(name, field)| current_fields(field).chain([(name, field)]));
    fields.filter(|(_, field)| field.is_object())
}

/// Names the component that a finding is about.
pub(super) fn within(name: &str, found: &Assessment) -> Assessment {
    let message = truncate_message(&format!("{name}: {}", found.message));
    finding(found.health == Health::Degraded, message)
}

/// Without fields such as `lastBackup` and `history`.
pub(super) fn current_fields(value: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let fields = value.as_object().into_iter().flatten().map(|(name, field)| (name.as_str(), field));
    fields.filter(|(name, _)| Phrase::new(name).is_current())
}

fn children(value: &Json) -> impl Iterator<Item = &Json> {
    current_fields(value).map(|(_, field)| field).chain(value.as_array().into_iter().flatten())
}
