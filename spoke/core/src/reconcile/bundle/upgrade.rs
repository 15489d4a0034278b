//! Applies the intermediate versions of an upgrade path. The object does not count as applied until its last step.

use proto_model::Identity;
use proto_model::decrypted::Redactor;
use serde_json::Value as Json;

use super::BundleReconciler;
use crate::limits;
use crate::object::upgrade_step::{self, UpgradeStep};
use crate::reconcile::request::{DryRunPurpose, UpdateMode};
use crate::retry_state::Operation;

impl BundleReconciler<'_> {
    /// Returns the manifest if it may be sent as it is. Otherwise sends a step towards it, or records why there is none.
    pub(super) fn follow_upgrade_path(
        &mut self,
        identity: &Identity,
        mode: UpdateMode,
        mut manifest: Json,
        live: Option<&Json>,
    ) -> Option<Json> {
        let step = upgrade_step::next(&manifest, live, self.env.cx.server_version());
        let operation = if mode == UpdateMode::Preflight { Operation::Preflight } else { Operation::Apply };
        let redact = |message: String| {
            let redactors = live.into_iter().chain([&manifest]).filter_map(Redactor::of);
            redactors.fold(message, |message, redactor| redactor.redact(&message))
        };
        match step {
            Ok(UpgradeStep::Last) => return Some(manifest),
            Ok(UpgradeStep::Intermediate { pointer, version, message }) => {
                let message = redact(message);
                *manifest.pointer_mut(pointer)? = version.into();
                match mode {
                    UpdateMode::Preflight => self.dry_run(identity, manifest, DryRunPurpose::Preflight),
                    UpdateMode::Apply(reason) => self.send_apply_step(identity, manifest, reason, Some(message)),
                }
            }
            Ok(UpgradeStep::AwaitServerVersion) => {
                self.block(identity, operation, "is waiting for the API server's version".into(), false);
                // The next pass sets the retry timer.
                self.queue.push(self.name);
            }
            Err(message) => {
                self.block(identity, operation, redact(message), true);
                self.queue.push(self.name);
            }
        }
        None
    }

    pub(super) fn await_upgrade_step(&mut self, identity: &Identity, mut message: String) {
        if let Some(cause) = self.object(identity).map(|object| object.health().1).filter(|cause| !cause.is_empty()) {
            message = proto_model::report::truncate_message(&format!("{message}: {cause}"));
        }
        self.block(identity, Operation::Apply, message, false);
        let due = self.now + limits::UPGRADE_STEP_POLL_MILLIS;
        self.update_object(identity, |object| object.requests.retry.iter_mut().for_each(|retry| retry.retry_at = due));
    }
}
