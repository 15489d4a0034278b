//! Turns a query string such as `filter.bundles=a&filter.bundles=b&pageSize=5` into the JSON form of a message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value as Json};

pub(super) fn to_json(message: &MessageDescriptor, query: &str) -> Result<Json, String> {
    let mut object = Map::new();
    for (path, value) in url::form_urlencoded::parse(query.as_bytes()) {
        insert(&mut object, message, &path, &value).map_err(|cause| format!("parameter `{path}`: {cause}"))?;
    }
    Ok(object.into())
}

fn insert(object: &mut Map<String, Json>, message: &MessageDescriptor, path: &str, text: &str) -> Result<(), String> {
    let (name, rest) = path.split_once('.').map_or((path, None), |(name, rest)| (name, Some(rest)));
    let field = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name)).ok_or_else(|| {
        let names: Vec<String> = message.fields().map(|field| field.json_name().to_owned()).collect();
        format!("{} has no field `{name}`; its fields are [{}]", message.name(), names.join(", "))
    })?;
    let slot = object.entry(field.json_name()).or_insert(Json::Null);
    match (rest, field.kind()) {
        (Some(rest), Kind::Message(inner)) if !field.is_list() && !field.is_map() => {
            if slot.is_null() {
                *slot = Map::new().into();
            }
            insert(slot.as_object_mut().ok_or("the field is set twice")?, &inner, rest, text)?;
        }
        (Some(_), _) => return Err(format!("`{name}` has no fields that a query string can set")),
        (None, _) => match slot {
            Json::Array(items) => items.push(value(&field, text)?),
            Json::Null if field.is_list() => *slot = vec![value(&field, text)?].into(),
            Json::Null => *slot = value(&field, text)?,
            _ => return Err("the field is set twice".into()),
        },
    }
    Ok(())
}

/// Proto3 JSON accepts strings for numbers, enums, bytes and times.
fn value(field: &FieldDescriptor, text: &str) -> Result<Json, String> {
    match field.kind() {
        Kind::Bool => text.parse().map(Json::Bool).map_err(|_| "expected `true` or `false`".into()),
        // An empty message selects a member of a oneof, as in `Get?clusters`.
        Kind::Message(_) if text.is_empty() => Ok(Map::new().into()),
        _ => Ok(text.into()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use prost_reflect::DescriptorPool;
    use serde_json::json;

    use super::*;

    fn parse(message: &str, query: &str) -> Result<Json, String> {
        to_json(&DescriptorPool::decode(proto_wire::DESCRIPTORS).unwrap().get_message_by_name(message).unwrap(), query)
    }

    #[test]
    fn sets_nested_repeated_and_empty_fields() {
        let query = "filter.bundles=a&page_size=5&filter.bundles=b&filter.unhealthy=true&filter.selector=a%3Db";
        let expected =
            json!({"filter": {"bundles": ["a", "b"], "unhealthy": true, "selector": "a=b"}, "pageSize": "5"});
        assert_eq!(parse("drover.status.v1.ListClustersRequest", query), Ok(expected));
        assert_eq!(parse("drover.control.v1.ExecuteRequest", "resume_hub"), Ok(json!({"resumeHub": {}})));
    }

    #[test]
    fn names_the_invalid_parameter() {
        for (query, cause) in [
            ("filter.colour=red", "Filter has no field `colour`"),
            ("pageSize=1&page_size=2", "set twice"),
            ("pageSize.a=1", "has no fields"),
            ("filter.unhealthy=yes", "expected `true` or `false`"),
        ] {
            let error = parse("drover.status.v1.ListClustersRequest", query).unwrap_err();
            assert!(error.starts_with("parameter `") && error.contains(cause), "{error}");
        }
    }
}
