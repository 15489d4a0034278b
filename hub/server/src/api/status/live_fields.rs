//! Checks the live fields that a request names, and converts their values to protobuf messages.

use hub_views::status::LiveField;
use hub_views::status::index::{FieldCondition, Filter, StatusIndex};
use proto_model::live_fields::check_name;
use proto_wire::{status as wire, timestamp};
use tonic::Status;

use crate::api::invalid::invalid_field;
use crate::limits;

pub(super) fn check(index: &StatusIndex, filter: &Filter, name: &str) -> Result<(), Status> {
    check_name(name).map_err(|cause| invalid_field("by_field", cause))?;
    index.check_field(filter, name).map_err(Status::not_found)
}

pub(super) fn add_conditions(index: &StatusIndex, mut filter: Filter, conditions: &[String]) -> Result<Filter, Status> {
    let invalid = |cause: String| invalid_field("filter.fields", format!("filter.fields: {cause}"));
    let max = limits::LIVE_FIELDS_PER_BUNDLE_MAX;
    if conditions.len() > max {
        return Err(invalid(format!("there are {} conditions, but the limit is {max}", conditions.len())));
    }
    for text in conditions {
        let condition: FieldCondition = text.parse().map_err(invalid)?;
        check(index, &filter, &condition.name)?;
        filter.fields.push(condition);
    }
    Ok(filter)
}

pub(super) fn to_wire(field: &LiveField) -> wire::LiveField {
    let error = field.value.as_ref().err();
    wire::LiveField {
        name: field.name.clone(),
        value: field.value.as_ref().ok().map(ToString::to_string),
        error: error.map(|error| error.message.to_string()).unwrap_or_default(),
        error_reason: error.map(|error| error.reason.to_string()).unwrap_or_default(),
        change_time: timestamp(field.changed_unix_millis),
        stale: field.stale_since_unix_millis.is_some(),
        last_seen_time: field.stale_since_unix_millis.and_then(timestamp),
    }
}
