//! Declarative rules for reading health from an object's status.

use proto_model::report::truncate_message;
use proto_model::{Health, object};
use serde_json::Value as Json;

use super::super::conditions::{Condition, Conditions};
use super::super::{Assessment, count, generation_lag, text, worst};
use super::cloud_native_pg::is_fenced;

/// The health rule of one kind. Its tests run in field order and the first with a result decides, except that among
/// `phase`, `required`, `custom` and `parts` a Degraded result takes precedence. If no test has a result, the object is
/// Healthy.
pub(in crate::object::health) struct Rule {
    /// If any of these matches, the object is intentionally paused and counts as Healthy.
    pub(super) paused: &'static [StatusSignal],
    /// Some installations never write a status, so do not wait for one.
    pub(super) status_is_optional: bool,
    /// Degraded while one of these conditions is True.
    pub(super) failures: &'static [FailureCondition],
    /// Progressing while one of these conditions is True.
    pub(super) progressing: &'static [&'static str],
    pub(super) phase: Option<Phase>,
    /// All of these conditions must be True.
    pub(super) required: &'static [RequiredCondition],
    /// A custom function, which must check the observed generation itself.
    pub(super) custom: Option<fn(&Json, &Conditions<'_>) -> Option<Assessment>>,
    /// Nested statuses with their own conditions.
    pub(super) parts: Option<Parts>,
    /// Progressing while one of these conditions is True, even though all required ones are True.
    pub(super) finishing: &'static [&'static str],
    /// If any of these matches, a Progressing object is still available.
    pub(super) routine: &'static [StatusSignal],
}

/// A sign that an object is in some state, such as paused.
pub(super) enum StatusSignal {
    /// A field is true.
    Flag(&'static str),
    /// A field has this value.
    Is(&'static str, &'static str),
    /// An annotation has this value; an empty value matches any.
    Annotation(&'static str, &'static str),
    /// A condition is True.
    Condition(&'static str),
    /// A condition has this reason.
    Reason(&'static str, &'static str),
    /// A count is above zero.
    Positive(&'static str),
    /// The instances of a CloudNativePG cluster are fenced.
    Fenced,
}

/// A condition that means Degraded when it is True.
pub(super) struct FailureCondition {
    pub(super) name: &'static str,
    /// Reasons for which it is not a failure.
    pub(super) unless: &'static [&'static str],
}

/// A condition that must be True.
pub(super) struct RequiredCondition {
    pub(super) name: &'static str,
    /// The health when it is False. Any other status except True means Progressing.
    pub(super) when_false: WhenFalse,
    /// Reasons that swap the meaning of False between Degraded and Progressing.
    pub(super) unless: &'static [&'static str],
    /// If false, the condition may be absent.
    pub(super) must_exist: bool,
}

/// The health of an object whose required condition is False.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenFalse {
    Degraded,
    Progressing,
    /// Degraded if the condition has severity Error, otherwise Progressing.
    BySeverity,
}

/// A status field with a fixed set of values, such as `phase`.
pub(super) struct Phase {
    /// JSON pointer to the field.
    pub(super) pointer: &'static str,
    /// Values that are consistent with Healthy. Values in neither list mean Progressing.
    pub(super) healthy: &'static [&'static str],
    /// Values that mean Degraded.
    pub(super) degraded: &'static [&'static str],
    /// JSON pointers to explanatory messages. The first that is not empty is shown.
    pub(super) messages: &'static [&'static str],
}

/// A list in the status whose items have their own conditions.
pub(super) struct Parts {
    /// JSON pointer to the list.
    pub(super) list: &'static str,
    /// The noun for an item in messages, such as `listener`.
    pub(super) noun: &'static str,
    /// JSON pointers to the parts of an item's name.
    pub(super) name: &'static [&'static str],
    pub(super) failures: &'static [FailureCondition],
    pub(super) required: &'static [RequiredCondition],
    /// Whether at least one item must refer to the current generation.
    pub(super) must_exist: bool,
}

impl Rule {
    /// A rule without any tests.
    pub(super) const NONE: Self = Self {
        paused: &[],
        status_is_optional: false,
        failures: &[],
        progressing: &[],
        phase: None,
        required: &[],
        custom: None,
        parts: None,
        finishing: &[],
        routine: &[],
    };

    /// Assesses an object that is not being deleted.
    pub(in crate::object::health) fn assess(&self, object: &Json, conditions: &Conditions<'_>) -> Assessment {
        if self.paused.iter().any(|pause| pause.matches(object, conditions)) {
            return Assessment::healthy();
        }
        if !conditions.has_status {
            return Assessment { lacks_status: !self.status_is_optional, ..Assessment::healthy() };
        }
        let mut found = self
            .lag(object, conditions)
            .or_else(|| first_failure(self.failures, conditions))
            .or_else(|| first_in_progress(self.progressing, conditions))
            .or_else(|| self.worst_finding(object, conditions))
            .or_else(|| first_in_progress(self.finishing, conditions))
            .unwrap_or_else(Assessment::healthy);
        found.is_routine |=
            found.health == Health::Progressing && self.routine.iter().any(|signal| signal.matches(object, conditions));
        found
    }

    /// The reason that the object is not Healthy, preferring Degraded over Progressing.
    fn worst_finding(&self, object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
        let findings = [
            self.phase.as_ref().and_then(|phase| phase.finding(object)),
            first_unmet(self.required, conditions),
            self.custom.and_then(|assess| assess(object, conditions)),
            self.parts.as_ref().and_then(|parts| parts.finding(object)),
        ];
        worst(findings.into_iter().flatten())
    }

    /// Some controllers update `status.observedGeneration` only after a success, so the deciding condition's own
    /// `observedGeneration` takes precedence.
    fn lag(&self, object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
        if self.custom.is_some() {
            return None;
        }
        let deciding = self.required.iter().find_map(|required| conditions.get(required.name));
        let is_up_to_date = deciding.is_some_and(|condition| condition.has_generation && condition.is_current);
        if is_up_to_date { None } else { generation_lag(object) }
    }
}

impl StatusSignal {
    fn matches(&self, object: &Json, conditions: &Conditions<'_>) -> bool {
        match self {
            Self::Flag(pointer) => object.pointer(pointer).and_then(Json::as_bool).unwrap_or(false),
            Self::Is(pointer, value) => text(object, pointer) == *value,
            Self::Annotation(name, value) => {
                object::annotation(object, name).is_some_and(|found| value.is_empty() || found == *value)
            }
            Self::Condition(name) => conditions.when_true(name).is_some(),
            Self::Reason(name, reason) => conditions.get(name).is_some_and(|condition| condition.reason == *reason),
            Self::Positive(pointer) => count(object, pointer) > 0,
            Self::Fenced => is_fenced(object),
        }
    }
}

/// Reports the first failure condition that is True.
fn first_failure(failure: &[FailureCondition], conditions: &Conditions<'_>) -> Option<Assessment> {
    failure.iter().find_map(|failure| {
        let found = conditions.when_true(failure.name).filter(|condition| condition.is_current)?;
        (!failure.unless.contains(&found.reason)).then(|| Assessment::degraded(found.describe()))
    })
}

/// Reports the first of these conditions that is True for the current generation.
fn first_in_progress(names: &[&str], conditions: &Conditions<'_>) -> Option<Assessment> {
    let mut found = names.iter().filter_map(|name| conditions.when_true(name));
    found.find(|condition| condition.is_current).map(|condition| Assessment::progressing(condition.describe()))
}

/// Reports the first required condition that is not True, preferring one that means Degraded.
fn first_unmet(required: &[RequiredCondition], conditions: &Conditions<'_>) -> Option<Assessment> {
    worst(required.iter().filter_map(|required| required.finding(conditions)))
}

impl RequiredCondition {
    fn finding(&self, conditions: &Conditions<'_>) -> Option<Assessment> {
        let name = self.name;
        match conditions.get(name) {
            None if self.must_exist => Some(Assessment::progressing(format!("has no condition {name} yet"))),
            None => None,
            Some(condition) if !condition.is_current => {
                Some(Assessment::progressing(format!("condition {name} refers to an older generation")))
            }
            Some(condition) if condition.status == "True" => None,
            Some(condition) if condition.status == "False" && self.is_degraded(condition) => {
                Some(Assessment::degraded(condition.describe()))
            }
            Some(condition) => Some(Assessment::progressing(condition.describe())),
        }
    }

    fn is_degraded(&self, condition: &Condition<'_>) -> bool {
        let is_exception = self.unless.contains(&condition.reason);
        match self.when_false {
            WhenFalse::Degraded => !is_exception,
            WhenFalse::Progressing => is_exception,
            WhenFalse::BySeverity => condition.severity == "Error",
        }
    }
}

impl Phase {
    /// The field's name: the last segment of its pointer.
    pub(super) fn field_name(&self) -> &'static str {
        self.pointer.rsplit('/').next().unwrap_or(self.pointer)
    }

    fn finding(&self, object: &Json) -> Option<Assessment> {
        let (field, phase) = (self.field_name(), text(object, self.pointer));
        if phase.is_empty() {
            return Some(Assessment::progressing(format!("has no {field} yet")));
        }
        if self.healthy.contains(&phase) {
            return None;
        }
        let reason = self.messages.iter().map(|pointer| text(object, pointer)).find(|reason| !reason.is_empty());
        let message = match reason {
            Some(reason) => truncate_message(&format!("{field} is {phase}: {reason}")),
            None => format!("{field} is {phase}"),
        };
        let is_degraded = self.degraded.contains(&phase);
        Some(if is_degraded { Assessment::degraded(message) } else { Assessment::progressing(message) })
    }
}

impl Parts {
    fn finding(&self, object: &Json) -> Option<Assessment> {
        let items = object.pointer(self.list).and_then(Json::as_array).map(Vec::as_slice).unwrap_or_default();
        let parts: Vec<(&Json, Conditions<'_>)> = items
            .iter()
            .map(|item| (item, Conditions::of_part(object, item)))
            // Outdated items belong to references that were removed from the spec.
            .filter(|(_, conditions)| conditions.is_any_current())
            .collect();
        if self.must_exist && parts.is_empty() {
            return Some(Assessment::progressing(format!("no {} has reported a status yet", self.noun)));
        }
        worst(parts.iter().filter_map(|(item, conditions)| {
            let found = first_failure(self.failures, conditions).or_else(|| first_unmet(self.required, conditions))?;
            let message = truncate_message(&format!("{} {}: {}", self.noun, self.name_of(item), found.message));
            Some(Assessment { message: message.into(), ..found })
        }))
    }

    fn name_of(&self, item: &Json) -> String {
        let names: Vec<&str> =
            self.name.iter().map(|pointer| text(item, pointer)).filter(|name| !name.is_empty()).collect();
        names.join("/")
    }
}
