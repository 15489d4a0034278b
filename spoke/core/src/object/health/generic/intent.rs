//! Recognizes states that an object asks for, and that would otherwise read as unfinished.

use serde_json::Value as Json;

use super::super::conditions::Condition;
use super::vocabulary::{Phrase, tells_of_trouble};

const OFF_SWITCHES: [&str; 10] = [
    "suspend",
    "suspended",
    "idleSuspend",
    "pause",
    "paused",
    "pauseReconciliation",
    "pause-reconciliation",
    "stop",
    "stopped",
    "shutdown",
];

/// Whether its spec, or an annotation or label such as `serving.kserve.io/stop`, asks for it to rest. It is then often not
/// Ready, and its controller may not even observe the change.
pub(in crate::object::health) fn is_switched_off(object: &Json) -> bool {
    let maps = ["annotations", "labels"].into_iter().filter_map(|name| object["metadata"][name].as_object());
    let is_switch = |name: &str| name.split_once('/').is_some_and(|(_, name)| OFF_SWITCHES.contains(&name));
    has_off_switch(&object["spec"]) || maps.flatten().any(|(name, value)| value == "true" && is_switch(name))
}

/// Whether the spec asks for the reason that a summary condition is not True.
///
/// A switch in a section of the spec may be about that section only, so the reason must confirm it.
pub(super) fn explains(spec: &Json, summary: &Condition<'_>) -> bool {
    let reason = Phrase::new(summary.reason);
    let mut sections = spec.as_object().into_iter().flat_map(|fields| fields.values());
    let is_held = reason.is_held() && (spec["status"] == summary.reason || spec["state"] == summary.reason);
    let is_off =
        reason.is_switched_off() && sections.any(|section| has_off_switch(section) || section["cordon"] == true);
    let is_troubled = reason.is_trouble() || tells_of_trouble(summary.message());
    // Its next run may be a week away.
    let is_between_runs = summary.name == "Complete" && !spec["schedule"].is_null() && !is_troubled;
    summary.is_current && (is_held || is_off || is_between_runs)
}

/// A standby copies another database, and never takes the steps that write to it.
pub(super) fn is_standby(spec: &Json) -> bool {
    spec["standby"]["enabled"] == true
}

fn has_off_switch(section: &Json) -> bool {
    OFF_SWITCHES.into_iter().any(|name| section[name] == true)
}
