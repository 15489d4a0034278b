//! Converts a live diff to and from protobuf.

use proto_model::limits;
use proto_model::live_diff::{BundleDiff, Change, FieldDiff, ObjectDiff};

use super::report::{read_identity, write_identity};
use super::{WireError, at_most, optional_bytes, optional_digest, required, required_text};
use crate::sync as msg;
use crate::sync::object_diff::Change as Kind;

pub(super) fn write_diff(diff: &BundleDiff) -> msg::BundleDiff {
    let objects = diff.objects.iter().map(|object| msg::ObjectDiff {
        object: Some(write_identity(&object.object)),
        change: Some(match &object.change {
            Change::Missing => Kind::Missing(msg::Missing {}),
            Change::Unwanted => Kind::Unwanted(msg::Unwanted {}),
            Change::Unknown(reason) => Kind::Unknown(reason.clone()),
            Change::Fields { fields, more } => {
                let fields = fields.iter().map(write_field);
                Kind::Fields(msg::Fields { fields: fields.collect(), more: *more })
            }
        }),
    });
    msg::BundleDiff {
        generation: diff.generation,
        variant: optional_bytes(diff.variant.as_ref()),
        objects: objects.collect(),
        same: diff.unchanged,
        unseen: diff.skipped,
    }
}

pub(super) fn read_diff(diff: msg::BundleDiff) -> Result<BundleDiff, WireError> {
    at_most("answer.objects", diff.objects.len(), limits::LIVE_DIFF_OBJECTS_MAX)?;
    Ok(BundleDiff {
        generation: diff.generation,
        variant: optional_digest("answer.variant", &diff.variant)?,
        objects: diff.objects.into_iter().map(read_object).collect::<Result<_, _>>()?,
        unchanged: diff.same,
        skipped: diff.unseen,
    })
}

fn read_object(object: msg::ObjectDiff) -> Result<ObjectDiff, WireError> {
    let change = match required("object.change", object.change)? {
        Kind::Missing(_) => Change::Missing,
        Kind::Unwanted(_) => Change::Unwanted,
        Kind::Unknown(reason) => Change::Unknown(required_text("object.unknown", reason, limits::FAILURE_BYTES_MAX)?),
        Kind::Fields(msg::Fields { fields, more }) => {
            at_most("object.fields", fields.len(), limits::LIVE_DIFF_FIELDS_MAX)?;
            Change::Fields { fields: fields.into_iter().map(read_field).collect::<Result<_, _>>()?, more }
        }
    };
    Ok(ObjectDiff { object: read_identity(required("object.object", object.object)?)?, change })
}

pub(super) fn write_field(field: &FieldDiff) -> msg::FieldDiff {
    msg::FieldDiff { pointer: field.pointer.clone(), live: field.live.clone(), bound: field.bound.clone() }
}

pub(super) fn read_field(field: msg::FieldDiff) -> Result<FieldDiff, WireError> {
    at_most("field.pointer", field.pointer.len(), limits::LIVE_DIFF_POINTER_BYTES_MAX)?;
    for value in [&field.live, &field.bound].into_iter().flatten() {
        at_most("field.value", value.len(), limits::LIVE_DIFF_VALUE_BYTES_MAX)?;
    }
    Ok(FieldDiff { pointer: field.pointer, live: field.live, bound: field.bound })
}
