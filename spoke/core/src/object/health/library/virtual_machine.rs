//! The health function of a KubeVirt VirtualMachine, which compares its state with the one that its spec asks for.
//!
//! Its `observedGeneration` is the generation with which its instance started. `desiredGeneration` is the one that the controller
//! has seen, and is updated only while an instance exists.

use serde_json::Value as Json;

use super::super::conditions::Conditions;
use super::super::{Assessment, number, text};

const AWAITS_RESTART: &str = "has a change that takes effect only after a restart; run `virtctl restart` for it";

pub(super) fn assess(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let may_be_stopped =
        matches!(text(object, "/spec/runStrategy"), "Halted" | "Manual") || object["spec"]["running"] == false;
    match text(object, "/status/printableStatus") {
        "Stopped" | "" if may_be_stopped => None,
        "Stopped" if has_finished(object) => None,
        "Paused" if text(object, "/spec/template/spec/startStrategy") == "Paused" => None,
        "Running" | "Migrating" => running(object, conditions),
        "" => Some(Assessment::progressing("has no printableStatus yet")),
        state @ ("CrashLoopBackOff" | "ErrImagePull" | "ImagePullBackOff" | "ErrorPvcNotFound" | "DataVolumeError") => {
            Some(Assessment::degraded(format!("printableStatus is {state}")))
        }
        state => Some(Assessment::progressing(format!("printableStatus is {state}"))),
    }
}

/// Whether it has run, and its strategy does not start it again.
fn has_finished(object: &Json) -> bool {
    let status = &object["status"];
    // `status.runStrategy` is set when the first instance exists.
    let has_instance = status["created"] == true;
    match text(object, "/spec/runStrategy") {
        strategy if status["runStrategy"] != strategy => false,
        // The instance is kept, and only its own status tells a crash from a shutdown.
        "Once" => has_instance,
        // The instance is deleted. If it has failed, a request to start another is added first.
        "RerunOnFailure" => !has_instance && status["stateChangeRequests"].get(0).is_none(),
        _ => false,
    }
}

fn running(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    let generations = number(object, "/status/desiredGeneration").zip(number(object, "/metadata/generation"));
    if let Some((_, generation)) = generations.filter(|(seen, generation)| seen < generation) {
        return Some(Assessment::progressing(format!("its controller has not observed generation {generation} yet")));
    }
    if conditions.when_true("Ready").is_none() {
        return Some(conditions.must_be_true("Ready"));
    }
    conditions.when_true("RestartRequired")?;
    Some(Assessment { is_routine: true, awaits_restart: true, ..Assessment::progressing(AWAITS_RESTART) })
}
