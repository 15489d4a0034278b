//! Tells a status that reports success from one that only lacks a recognized failure.

use serde_json::Value as Json;

use super::super::conditions::Conditions;
use super::parts::ConditionLists;
use super::vocabulary::Phrase;
use super::{SPEC_CONDITIONS, STATE_FIELDS, counts};

/// For an object without findings. Being switched off counts too, as does a status with nothing to interpret.
pub(super) fn is_reported(object: &Json, conditions: &ConditionLists<'_>) -> bool {
    let status = &object["status"];
    conditions.iter().any(in_conditions)
        || in_fields(status)
        || counts::read(object).is_some()
        || status.as_object().is_some_and(|fields| fields.keys().all(|name| name == "observedGeneration"))
}

fn in_conditions(conditions: &Conditions<'_>) -> bool {
    conditions.iter().filter(|condition| condition.is_current).any(|condition| match condition.status {
        "True" => SPEC_CONDITIONS.contains(&condition.name) || Phrase::new(condition.name).is_working(),
        "False" => Phrase::new(condition.name).is_failure(),
        _ => false,
    })
}

pub(super) fn in_fields(status: &Json) -> bool {
    let fields = status.as_object().into_iter().flatten().filter(|(name, _)| Phrase::new(name).names_current_state());
    let values = fields.flat_map(|(_, field)| std::iter::once(field).chain(STATE_FIELDS.map(|inner| &field[inner])));
    let mut states = values.filter_map(Json::as_str).map(Phrase::new);
    status["ready"] == true
        || status["healthy"] == true
        || states.any(|state| state.is_working() || state.is_switched_off())
}

#[cfg(test)]
mod tests {
    use proto_model::{GroupKind, Health};
    use serde_json::json;

    use crate::object::health::{Checks, assess};

    #[test]
    fn only_an_unrecognized_status_is_not_understood() {
        let condition = |name: &str| json!({"conditions": [{"type": name, "status": "True"}]});
        for (status, is_understood) in [
            (json!(null), true),
            (json!({"observedGeneration": 1}), true),
            (json!({"phase": "Running"}), true),
            (json!({"phase": "Stopped"}), true),
            (json!({"phase": "Failed"}), true),
            (json!({"replicas": 2, "readyReplicas": 2}), true),
            (condition("Ready"), true),
            (condition("Shared"), false),
            (json!({"phase": "NotRunning"}), false),
            (json!({"state": 2}), false),
        ] {
            let found =
                assess(&GroupKind::of("example.com/v1", "Widget"), &json!({"status": status}), &Checks::default());
            assert_eq!(found.is_understood, is_understood, "{status}");
            assert!(is_understood || found.health == Health::Healthy);
        }
    }
}
