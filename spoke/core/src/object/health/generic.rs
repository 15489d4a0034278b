//! Assesses kinds that have no rule, using common status conventions.
//!
//! A false alarm blocks a rollout, so only recognized keywords count, and any other status is Healthy.
//! If none of it reports success either, weaker signs of [`trouble`] count too, and without those it is marked as not understood.

mod counts;
mod intent;
mod parts;
mod success;
mod trouble;
mod vocabulary;

use proto_model::Health;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::conditions::{Condition, Conditions};
use super::{Assessment, library, text, worst};
pub(super) use intent::is_switched_off;
use parts::ConditionLists;
use vocabulary::Phrase;

/// Conditions that summarize an object. The first one present must be True.
const SUMMARY_CONDITIONS: [&str; 6] = ["Ready", "Available", "Healthy", "Succeeded", "Established", "Complete"];
/// Conditions about the current spec. An object can stay Ready on its previous spec while one is False.
const SPEC_CONDITIONS: [&str; 5] = ["Synced", "Valid", "Accepted", "Admitted", "Reconciled"];
const STATE_FIELDS: [&str; 4] = ["phase", "state", "status", "health"];
/// An unused component can keep one of these states forever, and so can a measurement that could not be taken.
const IDLE_STATES: [&str; 3] = ["pending", "unknown", "unavailable"];
const MESSAGE_FIELDS: [&str; 5] = ["/message", "/errorMessage", "/error", "/reason", "/description"];

pub(super) fn assess(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    if let Some(failure) = conditions.when_true("Stalled").or_else(|| conditions.when_true("Failed")) {
        return Assessment::degraded(failure.describe());
    }
    if is_switched_off(object) {
        return Assessment::healthy();
    }
    if let Some(failure) = state_label(object) {
        return failure;
    }
    if !conditions.has_status {
        return Assessment { lacks_status: true, ..Assessment::healthy() };
    }
    let status = &object["status"];
    let summary = SUMMARY_CONDITIONS.into_iter().find_map(|name| conditions.get(name));
    let relevant = conditions.iter().filter(|condition| is_relevant(condition, conditions));
    let mut findings = Vec::new();
    findings.extend(conditions.when_true("Reconciling").map(|condition| Assessment::progressing(condition.describe())));
    if let Some(summary) = summary
        && (summary.status != "True" || !summary.is_current)
        && !intent::explains(&object["spec"], summary)
    {
        findings.push(conditions.must_be_true(summary.name));
    }
    findings.extend(relevant.filter_map(object_condition));
    findings.extend(STATE_FIELDS.into_iter().filter_map(|name| state_field(status, name)));
    findings.extend(flags(status));
    findings.extend(library::provider_control_plane(object, conditions));
    // A component may be optional. With a summary, the controller has already decided whether it matters.
    if summary.is_none() {
        let lists = ConditionLists::of(object);
        let mut steps = lists.findings(component_condition);
        if intent::is_standby(&object["spec"]) {
            steps.retain(|found| found.health == Health::Degraded);
        }
        findings.extend(lists.findings(object_condition));
        findings.extend(steps);
        findings.extend(component_field(status));
        let per_controller = status["statuses"].as_object().into_iter().flatten();
        findings.extend(per_controller.filter_map(|(_, status)| state_field(status, "state")));
        findings.extend(counts::shortfall(object));
        if findings.is_empty() && !success::is_reported(object, &lists) {
            return trouble::assess(status, &lists);
        }
    }
    worst(findings.into_iter()).unwrap_or_else(Assessment::healthy)
}

fn is_relevant(condition: &Condition<'_>, all: &Conditions<'_>) -> bool {
    // Some controllers append conditions as a log and never reset an error. Degraded and Ready can both hold.
    let is_superseded = || {
        let mut ready = all.iter().filter(|other| other.name.eq_ignore_ascii_case("Ready") && other.status == "True");
        condition.status == "True"
            && !condition.name.ends_with("Degraded")
            && !condition.changed_at.is_empty()
            && ready.any(|ready| ready.changed_at > condition.changed_at)
    };
    condition.is_current
        && !matches!(condition.severity, "Info" | "Warning")
        && !Phrase::new(condition.reason).is_switched_off()
        && !is_superseded()
}

/// A condition that counts even if the object is Ready.
fn object_condition(condition: &Condition<'_>) -> Option<Assessment> {
    let name = Phrase::new(condition.name);
    let reason = Phrase::new(condition.reason);
    let is_result = matches!(condition.name, "Complete" | "Completed" | "Finished");
    let is_failure = match condition.status {
        "True" if name.is_failure() || is_result && reason.is_failure() => true,
        "True" if name.is_upgrade() || name.is_blocker() => false,
        "False" if condition.name == "Installed" => reason.is_failure(),
        "False" if SPEC_CONDITIONS.contains(&condition.name) => !reason.is_in_progress(),
        "False" if condition.reason == "ProgressDeadlineExceeded" => true,
        _ => return None,
    };
    Some(finding(is_failure, condition.describe()))
}

/// A condition about one step or component, such as `PodsHealthy`.
fn component_condition(condition: &Condition<'_>) -> Option<Assessment> {
    let name = Phrase::new(condition.name);
    let is_awaited = name.is_goal() || condition.name == "Completed";
    if condition.status == "Unknown" && is_awaited && Phrase::new(condition.reason).is_in_progress() {
        return Some(finding(false, condition.describe()));
    }
    if condition.status != "False" || name.is_failure() {
        return None;
    }
    let reason = Phrase::new(condition.reason);
    let is_unmet = name.is_goal() || name.is_expected() && reason.is_trouble();
    (reason.is_failure() || is_unmet).then(|| finding(reason.is_failure(), condition.describe()))
}

/// Reads `name: Failed`, or one level down as in `health: {status: Failed}`.
fn state_field(status: &Json, name: &str) -> Option<Assessment> {
    let field = status.get(name)?;
    if let Some(members) = field.as_array() {
        // One failure among several may be a past attempt or a spare.
        let problem = |member| STATE_FIELDS.into_iter().find_map(|inner| state_field(member, inner));
        let all: Option<Vec<Assessment>> = members.iter().map(problem).collect();
        return all?.pop();
    }
    let (parent, value) = match field.as_str() {
        Some(value) => (status, value),
        None => (field, STATE_FIELDS.into_iter().find_map(|inner| field.get(inner)?.as_str())?),
    };
    let phrase = Phrase::new(value);
    (phrase.is_failed_state() || phrase.is_unfinished_state())
        .then(|| finding(phrase.is_failed_state(), with_message(&format!("{name} is {value}"), parent)))
}

/// Fields such as `clusterStatus` or `applicationState`.
fn component_field(status: &Json) -> Option<Assessment> {
    let names = status.as_object()?.keys().filter(|name| Phrase::new(name).names_current_state());
    worst(names.filter(|name| !is_idle(&status[name])).filter_map(|name| state_field(status, name)))
}

fn is_idle(field: &Json) -> bool {
    let field = field.as_array().and_then(|members| members.last()).unwrap_or(field);
    let mut values = std::iter::once(field).chain(STATE_FIELDS.map(|inner| &field[inner])).filter_map(Json::as_str);
    values.next().is_some_and(|value| IDLE_STATES.iter().any(|idle| value.eq_ignore_ascii_case(idle)))
}

/// Some controllers publish a failure only in a label of their own domain, such as `shoot.gardener.cloud/status: unhealthy`.
fn state_label(object: &Json) -> Option<Assessment> {
    let (group, _) = text(object, "/apiVersion").split_once('/')?;
    let domain = group.split_once('.').map(|(_, parent)| parent).filter(|parent| parent.contains('.')).unwrap_or(group);
    object["metadata"]["labels"].as_object()?.iter().find_map(|(label, value)| {
        let (prefix, name) = label.split_once('/')?;
        let value = value.as_str()?;
        let is_failure =
            prefix.ends_with(domain) && Phrase::new(name).names_current_state() && Phrase::new(value).is_failure();
        is_failure.then(|| Assessment::degraded(truncate_message(&format!("label {label} is {value}"))))
    })
}

fn flags(status: &Json) -> Option<Assessment> {
    let failure = text(status, "/failureMessage");
    if !failure.is_empty() {
        return Some(Assessment::degraded(truncate_message(&format!("failed: {failure}"))));
    }
    let name = ["ready", "healthy"].into_iter().find(|name| status[name] == false)?;
    let mut states = STATE_FIELDS.into_iter().filter_map(|name| status.get(name)?.as_str());
    let is_stopped = states.any(|state| Phrase::new(state).is_switched_off());
    (!is_stopped).then(|| Assessment::progressing(with_message(&format!("{name} is false"), status)))
}

fn with_message(fact: &str, status: &Json) -> String {
    match MESSAGE_FIELDS.into_iter().map(|pointer| text(status, pointer).trim()).find(|message| !message.is_empty()) {
        Some(message) => truncate_message(&format!("{fact}: {message}")),
        None => truncate_message(fact),
    }
}

fn finding(is_failure: bool, message: impl Into<super::Explanation>) -> Assessment {
    if is_failure { Assessment::degraded(message) } else { Assessment::progressing(message) }
}
