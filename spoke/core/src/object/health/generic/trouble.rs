//! Looks for weaker signs of trouble in a status that reports no success.
//!
//! Beside a success they do not count, because an error text may be left over from before a recovery.

use proto_model::Health;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::super::conditions::Condition;
use super::super::{Assessment, text, worst};
use super::parts::{self, ConditionLists};
use super::vocabulary::{Phrase, tells_of_success, tells_of_trouble};
use super::{STATE_FIELDS, state_field, success};

const ERROR_FIELDS: [&str; 5] = ["/error", "/errorMessage", "/errMsg", "/errorDescription", "/error/message"];
/// A state with this many words is free text.
const SENTENCE_WORDS_MIN: usize = 3;

pub(super) fn assess(status: &Json, conditions: &ConditionLists<'_>) -> Assessment {
    let components = parts::components(status).filter_map(|(name, part)| Some(parts::within(name, &sign(part)?)));
    let signs = sign(status).into_iter().chain(components).chain(conditions.findings(unmet_condition));
    let signs = signs.chain(doubt(status).map(|doubt| Assessment::progressing(truncate_message(&doubt))));
    worst(signs).unwrap_or_else(|| {
        let is_understood = parts::components(status).any(|(_, part)| success::in_fields(part));
        Assessment { is_understood, ..Assessment::healthy() }
    })
}

/// Such as a false `Bound`, or a true `Orphan`.
fn unmet_condition(condition: &Condition<'_>) -> Option<Assessment> {
    let name = Phrase::new(condition.name);
    let is_unmet = match condition.status {
        "True" => name.is_trouble(),
        "False" => name.is_expected(),
        _ => false,
    };
    is_unmet.then(|| Assessment::progressing(condition.describe()))
}

fn sign(part: &Json) -> Option<Assessment> {
    if success::in_fields(part) {
        return None;
    }
    let mut states = STATE_FIELDS.into_iter().filter_map(|name| state_field(part, name));
    // An unused component can stay Pending forever.
    let failed_state = states.find(|found| found.health == Health::Degraded);
    failed_state
        .or_else(|| error(part).map(|error| Assessment::degraded(truncate_message(&error))))
        .or_else(|| explanation(part).map(|explanation| Assessment::progressing(truncate_message(&explanation))))
}

/// A state, message or flag of the object itself. Those of an unused component often look the same.
fn doubt(status: &Json) -> Option<String> {
    parts::current_fields(status).find_map(|(name, field)| {
        let key = Phrase::new(name);
        let is_sign = match field {
            Json::Bool(is_set) => !is_set && (key.is_goal() || name == "available"),
            Json::String(text) => (key.names_current_state() || name == "message") && tells_of_trouble(text),
            _ => false,
        };
        is_sign.then(|| format!("{name} is {}", field.as_str().unwrap_or("false")))
    })
}

fn error(part: &Json) -> Option<String> {
    if let Some(error) =
        ERROR_FIELDS.into_iter().map(|pointer| text(part, pointer).trim()).find(|error| !error.is_empty())
    {
        return Some(format!("error: {error}"));
    }
    let message = text(part, "/message");
    if message.split_whitespace().next().is_some_and(|first| Phrase::new(first).is_failure()) {
        return Some(message.to_owned());
    }
    // A number is not enough, because it may count attempts that were repeated.
    let is_set = |field: &Json| {
        *field == true || field.get(0).is_some() || field.as_str().is_some_and(|text| !text.trim().is_empty())
    };
    let (name, field) =
        parts::current_fields(part).find(|(name, field)| Phrase::new(name).is_failure() && is_set(field))?;
    Some(format!("{name}: {}", field.as_str().map_or_else(|| field.to_string(), str::to_owned)))
}

/// Controllers explain trouble, and rarely success. So a reason for an unknown state counts, as does a state in free text.
fn explanation(part: &Json) -> Option<String> {
    let state = STATE_FIELDS.into_iter().find(|name| part[name].is_string() || part[name].is_number());
    let reason = text(part, "/reason").trim();
    if let Some(name) = state
        && !reason.is_empty()
        && !tells_of_success(reason)
    {
        return Some(format!("{name} is {}: {reason}", part[name]));
    }
    if tells_of_trouble(reason) {
        return Some(format!("reason is {reason}"));
    }
    let states = parts::current_fields(part).filter(|(name, _)| Phrase::new(name).names_current_state());
    let mut texts = states.filter_map(|(name, field)| Some((name, field.as_str()?)));
    let (name, state) =
        texts.find(|(_, state)| state.split_whitespace().count() >= SENTENCE_WORDS_MIN && !tells_of_success(state))?;
    Some(format!("{name} is {state}"))
}
