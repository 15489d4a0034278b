//! Applies the intermediate versions of an upgrade path. The object does not count as applied until its last step.

use proto_model::decrypted::Redactor;
use serde_json::Value as Json;

use super::ObjectHandler;
use crate::limits;
use crate::object::upgrade_step::{self, UpgradeStep};
use crate::retry_state::Operation;

/// A manifest that may be sent now.
pub(super) struct Stepped {
    pub(super) manifest: Json,
    /// The status message, if it has an intermediate version.
    pub(super) message: Option<String>,
}

pub(super) fn without_live_object(handler: &mut ObjectHandler<'_>, operation: Operation) -> Option<Stepped> {
    let manifest = handler.manifest()?;
    next_step(handler, operation, manifest, None)
}

/// Returns the manifest or a step towards it, or records why there is none.
pub(super) fn next_step(
    handler: &mut ObjectHandler<'_>,
    operation: Operation,
    mut manifest: Json,
    live: Option<&Json>,
) -> Option<Stepped> {
    let redact = |message: String| {
        let redactors = live.into_iter().chain([&manifest]).filter_map(Redactor::of);
        redactors.fold(message, |message, redactor| redactor.redact(&message))
    };
    match upgrade_step::next(&manifest, live, handler.env.cx.server_version()) {
        Ok(UpgradeStep::Last) => return Some(Stepped { manifest, message: None }),
        Ok(UpgradeStep::Intermediate { pointer, version, message }) => {
            let message = Some(redact(message));
            *manifest.pointer_mut(pointer)? = version.into();
            return Some(Stepped { manifest, message });
        }
        Ok(UpgradeStep::AwaitServerVersion) => {
            handler.block(operation, "is waiting for the API server's version".into(), false);
        }
        Err(message) => handler.block(operation, redact(message), true),
    }
    // The next pass sets the retry timer.
    handler.queue.push(handler.name);
    None
}

pub(super) fn await_upgrade_step(handler: &mut ObjectHandler<'_>, mut message: String) {
    if let Some(cause) = handler.object().map(|object| object.judged().health().1).filter(|cause| !cause.is_empty()) {
        message = proto_model::report::truncate_message(&format!("{message}: {cause}"));
    }
    handler.block(Operation::Apply, message, false);
    let due = handler.now + limits::UPGRADE_STEP_POLL_MILLIS;
    handler.update_object(|object| object.requests.retry.iter_mut().for_each(|retry| retry.retry_at = due));
}
