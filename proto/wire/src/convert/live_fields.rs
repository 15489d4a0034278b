//! Encodes and decodes the requests for live fields and their values, and enforces their limits.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto_model::live_fields::{FieldDefinition, FieldReason, FieldReport, FieldRequest, ObjectPattern, Reading};
use proto_model::name::check_full_bundle;

use super::{WireError, at_most, decode_strict};
use crate::{limits, sync as msg};

pub(crate) fn write_request(request: &FieldRequest) -> Bytes {
    let fields = request.fields.iter().cloned().map(|FieldDefinition { id, name, target, expression }| {
        let ObjectPattern { group, kind, namespace, name: object_name } = target;
        msg::FieldDefinition { id, name, kind, group, namespace, object_name, expression }
    });
    msg::FieldRequest { bundle: request.bundle.clone(), fields: fields.collect() }.encode_to_vec().into()
}

pub(crate) fn read_request(bytes: Bytes) -> Result<FieldRequest, WireError> {
    let msg::FieldRequest { bundle, fields } = decode_strict("field_request", bytes)?;
    check_full_bundle(&bundle)?;
    at_most("field_request.fields", fields.len(), limits::LIVE_FIELDS_PER_BUNDLE_MAX)?;
    let fields = fields.into_iter().map(|field| {
        let msg::FieldDefinition { id, name, kind, group, namespace, object_name, expression } = field;
        FieldDefinition { id, name, target: ObjectPattern { group, kind, namespace, name: object_name }, expression }
    });
    Ok(FieldRequest { bundle, fields: Arc::new(fields.collect()) })
}

#[must_use]
pub fn write_report(report: &FieldReport) -> Bytes {
    let readings = report.readings.iter().map(|Reading { id, value, age_millis }| {
        let (text, reason) = match value {
            Ok(text) => (text, ""),
            Err(error) => (&error.message, error.reason.as_str()),
        };
        msg::FieldReading { id: *id, text: text.to_string(), reason: reason.into(), age_millis: *age_millis }
    });
    msg::FieldReport { bundle: report.bundle.clone(), readings: readings.collect() }.encode_to_vec().into()
}

pub fn read_report(bytes: Bytes) -> Result<FieldReport, WireError> {
    let msg::FieldReport { bundle, readings } = decode_strict("fields", bytes)?;
    check_full_bundle(&bundle)?;
    at_most("fields.readings", readings.len(), limits::LIVE_FIELDS_PER_BUNDLE_MAX)?;
    Ok(FieldReport { bundle, readings: readings.into_iter().map(read_reading).collect::<Result<_, _>>()? })
}

fn read_reading(msg::FieldReading { id, text, reason, age_millis }: msg::FieldReading) -> Result<Reading, WireError> {
    at_most("fields.readings.text", text.len(), limits::LIVE_FIELD_BYTES_MAX)?;
    // A newer spoke may have more reasons.
    let known = FieldReason::ALL.iter().copied().find(|known| known.as_str() == reason);
    let value =
        if reason.is_empty() { Ok(text.into()) } else { Err(known.unwrap_or(FieldReason::Unreadable).because(text)) };
    Ok(Reading { id, value, age_millis })
}
