//! Reads `status.conditions`.

use proto_model::ProblemParts;
use serde_json::Value as Json;

use super::{Assessment, Explanation, text};

pub(super) struct Condition<'a> {
    pub(super) name: &'a str,
    pub(super) status: &'a str,
    pub(super) reason: &'a str,
    message: &'a str,
    /// The severity of a condition that is not True, if the controller sets one.
    pub(super) severity: &'a str,
    /// `lastTransitionTime`. Kubernetes writes it in UTC, so it sorts as text.
    pub(super) changed_at: &'a str,
    /// Whether it has an `observedGeneration`.
    pub(super) has_generation: bool,
    /// False only if its `observedGeneration` is older than the object's generation.
    pub(super) is_current: bool,
}

impl Condition<'_> {
    pub(super) fn message(&self) -> &str {
        self.message.trim()
    }

    /// Formats the condition for a health message.
    pub(super) fn describe(&self) -> Explanation {
        Explanation::of(ProblemParts {
            condition: self.name.into(),
            condition_status: self.status.into(),
            state: self.reason.trim().into(),
            detail: self.message().into(),
            ..ProblemParts::default()
        })
    }
}

pub(super) struct Conditions<'a> {
    all: Vec<Condition<'a>>,
    /// Whether the object has a non-empty status.
    pub(super) has_status: bool,
}

impl<'a> Conditions<'a> {
    pub(super) fn of(object: &'a Json) -> Self {
        Self {
            all: read(object, object.pointer("/status/conditions")),
            has_status: object
                .get("status")
                .is_some_and(|status| !status.is_null() && status.as_object().is_none_or(|map| !map.is_empty())),
        }
    }

    /// Reads the conditions of a nested status, such as that of one listener.
    pub(super) fn of_part(object: &'a Json, part: &'a Json) -> Self {
        Self { all: read(object, part.get("conditions")), has_status: true }
    }

    pub(super) fn of_list(object: &'a Json, list: &'a Json) -> Self {
        Self { all: read(object, Some(list)), has_status: true }
    }

    pub(super) fn is_any_current(&self) -> bool {
        self.all.iter().any(|condition| condition.is_current)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Condition<'a>> {
        self.all.iter()
    }

    /// The newest, because some controllers append conditions as a log.
    pub(super) fn get(&self, name: &str) -> Option<&Condition<'a>> {
        self.all.iter().filter(|condition| condition.name == name).max_by_key(|condition| condition.changed_at)
    }

    pub(super) fn when_true(&self, name: &str) -> Option<&Condition<'a>> {
        self.get(name).filter(|condition| condition.status == "True")
    }

    /// Healthy once the condition is True.
    pub(super) fn must_be_true(&self, name: &str) -> Assessment {
        match self.get(name) {
            None => Assessment::progressing(format!("has no condition {name} yet")),
            Some(condition) if condition.status != "True" => Assessment::progressing(condition.describe()),
            Some(condition) if !condition.is_current => {
                Assessment::progressing(format!("condition {name} refers to an older generation"))
            }
            Some(_) => Assessment::healthy(),
        }
    }

    /// Degraded if the condition is False.
    pub(super) fn degraded_unless(&self, name: &str) -> Assessment {
        match self.get(name).filter(|condition| condition.status == "False") {
            Some(condition) => Assessment::degraded(condition.describe()),
            None => Assessment::healthy(),
        }
    }
}

fn read<'a>(object: &'a Json, conditions: Option<&'a Json>) -> Vec<Condition<'a>> {
    let generation = object.pointer("/metadata/generation").and_then(Json::as_i64);
    let items = conditions.and_then(Json::as_array);
    let read = |item: &'a Json| {
        let observed = item.get("observedGeneration").and_then(Json::as_i64);
        Condition {
            name: text(item, "/type"),
            status: match &item["status"] {
                status if *status == true || status == "true" => "True",
                status if *status == false || status == "false" => "False",
                status => status.as_str().unwrap_or_default(),
            },
            reason: text(item, "/reason"),
            message: text(item, "/message"),
            severity: text(item, "/severity"),
            changed_at: text(item, "/lastTransitionTime"),
            has_generation: observed.is_some(),
            is_current: observed.zip(generation).is_none_or(|(observed, generation)| observed >= generation),
        }
    };
    items.into_iter().flatten().map(read).collect()
}
