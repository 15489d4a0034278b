//! Computes the live fields of one bundle from the objects that its watches deliver.
//!
//! **Invariant:** a value comes from the last observed version of an object that the bundle owns. If the spoke cannot
//! tell that this version is current, the field has an error instead.

use std::sync::Arc;

use proto_model::health_check::{Expression, InvalidExpression};
use proto_model::live_fields::{FieldDefinition, FieldReason, FieldValue, NoValue, ObjectPattern, Reading};
use proto_model::{Digest, Identity, decrypted};
use serde_json::Value as Json;

use super::bundle_state::Bundle;
use super::object_list::desired_marks;
use super::object_state::ObjectState;
use super::watches::Watches;
use crate::backend::DiffPolicy;
use crate::ledger::pack::Content;
use crate::limits;
use crate::object::diff::LiveState;
use crate::port::Reason;
use crate::retry_state::Operation;
use crate::tree::evaluate_masked;

#[derive(Default)]
pub(super) struct LiveFields {
    fields: Vec<Field>,
    /// Since when a field has been waiting for its object.
    pending_since: Option<u64>,
}

struct Field {
    definition: FieldDefinition,
    expression: Result<Expression, InvalidExpression>,
    object: Result<Identity, NoValue>,
    /// The last evaluation, with its object and that object's desired digest.
    evaluated: Option<(Arc<Json>, Digest, FieldValue)>,
    /// The value for the hub, and since when it has been unchanged.
    current: Option<(FieldValue, u64)>,
}

impl LiveFields {
    /// Unchanged fields keep their value and age.
    pub(super) fn define(&mut self, definitions: &[FieldDefinition]) {
        let mut known = std::mem::take(&mut self.fields);
        for definition in definitions {
            self.fields.push(match known.iter().position(|field| field.definition == *definition) {
                Some(at) => known.swap_remove(at),
                None => Field {
                    definition: definition.clone(),
                    expression: Expression::compile_scalar(&definition.expression),
                    object: Err(unplanned()),
                    evaluated: None,
                    current: None,
                },
            });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// Chooses the object of each field, and requests those that are not known in full. Call it before a pass.
    pub(super) fn select(&mut self, bundle: &mut Bundle, watches: &mut Watches, policy: DiffPolicy) {
        for field in &mut self.fields {
            field.object = match policy {
                DiffPolicy::None => Err(FieldReason::Disabled.because("the spoke runs with `--ask none`")),
                _ => find(bundle, &field.definition.target),
            };
        }
        for (identity, object) in &mut bundle.objects {
            let is_read = self.fields.iter().any(|field| field.object.as_ref() == Ok(identity));
            if is_read != object.sample.is_some() {
                object.sample = is_read.then(Box::default);
                watches.invalidate();
            }
            if object.live().is_some()
                && let Some(sample) = object.sample.as_mut().filter(|sample| sample.object.is_none())
            {
                object.requests.request_get_if(!std::mem::replace(&mut sample.is_requested, true));
            }
        }
    }

    /// Recomputes the values after a pass, and returns whether one changed.
    pub(super) fn refresh(
        &mut self,
        bundle: &mut Bundle,
        watches: &Watches,
        content: Option<&Content>,
        now: u64,
    ) -> bool {
        let values: Vec<FieldValue> =
            self.fields.iter_mut().map(|field| field.evaluate(bundle, watches, content)).collect();
        // A routine read must not make a value disappear and return.
        let is_pending =
            values.iter().any(|value| value.as_ref().is_err_and(|error| error.reason == FieldReason::Pending));
        self.pending_since = is_pending.then_some(self.pending_since.unwrap_or(now));
        let deadline = self.pending_since.map(|since| since + limits::LIVE_FIELDS_READ_MILLIS_MAX);
        if let Some(deadline) = deadline.filter(|deadline| now < *deadline) {
            bundle.timer.wake_at(deadline);
            return false;
        }
        let mut has_changed = false;
        for (field, value) in self.fields.iter_mut().zip(values) {
            if field.current.as_ref().is_none_or(|(known, _)| *known != value) {
                (field.current, has_changed) = (Some((value, now)), true);
            }
        }
        has_changed
    }

    /// `None` until every field has a value or an error.
    pub(super) fn readings(&self, now: u64) -> Option<Vec<Reading>> {
        let reading = |field: &Field| {
            let (value, since) = field.current.clone()?;
            Some(Reading { id: field.definition.id, value, age_millis: now.saturating_sub(since) })
        };
        self.fields.iter().map(reading).collect()
    }
}

impl Field {
    fn evaluate(&mut self, bundle: &Bundle, watches: &Watches, content: Option<&Content>) -> FieldValue {
        let identity = self.object.as_ref().map_err(NoValue::clone)?;
        let (object, content) = bundle.objects.get(identity).zip(content).ok_or_else(unplanned)?;
        let live = current_object(identity, object, watches)?;
        let value = match (self.evaluated.take(), &self.expression) {
            (Some((seen, digest, value)), _) if Arc::ptr_eq(&seen, live) && digest == object.desired_digest => value,
            // After a secret has changed, the status may still have the old one, which is no longer recognized.
            (Some((.., Err(error))), _)
                if error.reason == FieldReason::Secret && !decrypted::paths(&[live]).is_empty() =>
            {
                Err(error)
            }
            (_, Ok(expression)) => {
                evaluate_masked(expression, live, desired_marks(content, object).unwrap_or_default())
            }
            (_, Err(error)) => Err(FieldReason::SpokeTooOld.because(format!("upgrade the spoke: `value` {error}"))),
        };
        self.evaluated = Some((Arc::clone(live), object.desired_digest, value.clone()));
        value
    }
}

fn unplanned() -> NoValue {
    FieldReason::Pending.because("the spoke does not know the bundle's objects yet; see `drover explain`")
}

fn find(bundle: &Bundle, target: &ObjectPattern) -> Result<Identity, NoValue> {
    let mut found = bundle.targets().map(|(identity, _)| identity).filter(|identity| target.matches(identity));
    match (found.next(), found.next()) {
        // Without a plan, the targets and their marks belong to other content.
        _ if bundle.desired().is_none() => Err(unplanned()),
        (Some(first), Some(second)) => {
            Err(FieldReason::SeveralObjects
                .because(format!("`target` must match one object, not {first} and {second}")))
        }
        (Some(only), None) if only.kind.is("", "Secret") => Err(FieldReason::Secret.because("Secrets are never read")),
        (Some(only), None) => Ok(only.clone()),
        (None, _) if bundle.has_unknown_kinds() => Err(unplanned()),
        (None, _) => Err(FieldReason::NoObject.because("`target` matches no object of the release in this cluster")),
    }
}

fn current_object<'a>(
    identity: &Identity,
    object: &'a ObjectState,
    watches: &Watches,
) -> Result<&'a Arc<Json>, NoValue> {
    let error = |reason: FieldReason, state: &str| reason.because(format!("{identity} {state}"));
    // A kind that may not be watched is polled.
    let is_watch_lost = watches.failure(&identity.kind).is_some_and(|failure| failure.reason != Reason::Forbidden);
    let has_failed_get = object.requests.retry.as_ref().is_some_and(|retry| retry.operation == Operation::Get);
    let is_own = object.exists_with_tracked_uid() && object.tracked.previous_owner.is_none();
    let is_foreign =
        object.is_preexisting || object.observed == LiveState::Foreign || object.live().is_some() && !is_own;
    match object.sample.as_ref().and_then(|sample| sample.object.as_ref()) {
        _ if object.observed == LiveState::Absent => Err(error(FieldReason::NoObject, "does not exist")),
        _ if is_foreign => Err(error(FieldReason::NoObject, "does not belong to the bundle")),
        _ if is_watch_lost || has_failed_get => {
            Err(error(FieldReason::Unreadable, "cannot be read; see `drover explain`"))
        }
        Some(live) if object.live().is_some() && !object.requests.needs_get() => Ok(live),
        _ => Err(error(FieldReason::Pending, "is waiting to be read")),
    }
}
