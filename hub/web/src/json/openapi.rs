//! Describes the JSON API as an OpenAPI 3.0 document, from the descriptors and comments of the protobuf files.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value as Json, json};

const TIMESTAMP: &str = "google.protobuf.Timestamp";

/// `methods` pairs each method with whether it accepts GET.
pub(super) fn document(methods: impl Iterator<Item = (MethodDescriptor, bool)>) -> Json {
    let (mut schemas, mut paths) = (Schemas::default(), Map::new());
    for (method, is_read) in methods {
        let path = format!("/api/{}/{}", method.parent_service().full_name(), method.name());
        paths.insert(path, schemas.operations(&method, is_read));
    }
    let text = json!({"type": "string"});
    let list = |properties: Json| json!({"type": "array", "items": {"type": "object", "properties": properties}});
    let violations = list(json!({"field": text, "description": text}));
    let details = list(json!({"@type": text, "fieldViolations": violations}));
    let error = json!({"type": "object", "properties": {"code": text, "message": text, "details": details}});
    schemas.0.insert("Error".into(), json!({"type": "object", "properties": {"error": error}}));
    json!({
        "openapi": "3.0.3",
        "info": {"title": "Drover", "version": env!("CARGO_PKG_VERSION")},
        "paths": paths,
        "security": [{"token": []}],
        "components": {"schemas": schemas.0, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
    })
}

/// The messages and enums that have been referred to, by full name.
#[derive(Default)]
struct Schemas(Map<String, Json>);

impl Schemas {
    fn operations(&mut self, method: &MethodDescriptor, is_read: bool) -> Json {
        let service = method.parent_service().name();
        let media = if method.is_server_streaming() { "application/x-ndjson" } else { "application/json" };
        let mut post = json!({
            "operationId": format!("{service}_{}", method.name()),
            "tags": [service],
            "description": comment(&method.parent_file(), method.path()),
            "responses": {
                "200": {"description": "One message per line", "content": {media: {"schema": self.message(&method.output())}}},
                "default": {"description": "A gRPC error", "content": {"application/json": {"schema": reference("Error")}}},
            },
        });
        let mut get = post.clone();
        post["requestBody"] = json!({"content": {"application/json": {"schema": self.message(&method.input())}}});
        if !is_read {
            return json!({"post": post});
        }
        get["operationId"] = format!("{service}_{}_query", method.name()).into();
        get["parameters"] = self.parameters(&method.input(), "").into();
        json!({"get": get, "post": post})
    }

    /// The fields that a query string can set to a value.
    fn parameters(&mut self, message: &MessageDescriptor, prefix: &str) -> Vec<Json> {
        let of_field = |field: FieldDescriptor| {
            let name = format!("{prefix}{}", field.json_name());
            match field.kind().as_message().filter(|inner| inner.full_name() != TIMESTAMP) {
                Some(_) if field.is_list() || field.is_map() => Vec::new(),
                Some(inner) => self.parameters(inner, &format!("{name}.")),
                None => vec![json!({"name": name, "in": "query", "schema": self.field(&field)})],
            }
        };
        message.fields().flat_map(of_field).collect()
    }

    fn message(&mut self, message: &MessageDescriptor) -> Json {
        let name = message.full_name();
        if !self.0.contains_key(name) {
            // The placeholder ends the recursion for a message that contains itself.
            self.0.insert(name.into(), Json::Null);
            let properties: Json =
                message.fields().map(|field| (field.json_name().to_owned(), self.field(&field))).collect();
            let description = comment(&message.parent_file(), message.path());
            self.0[name] = json!({"type": "object", "description": description, "properties": properties});
        }
        reference(name)
    }

    fn field(&mut self, field: &FieldDescriptor) -> Json {
        let mut schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                json!({"type": "object", "additionalProperties": self.kind(entry.map_entry_value_field().kind())})
            }
            kind if field.is_list() => json!({"type": "array", "items": self.kind(kind)}),
            kind => self.kind(kind),
        };
        // OpenAPI 3.0 ignores the siblings of a reference.
        if schema.get("$ref").is_some() {
            schema = json!({"allOf": [schema]});
        }
        let oneof = field.containing_oneof().filter(|oneof| oneof.fields().len() > 1);
        let choice = oneof.map(|oneof| format!("Only one field of the group `{}` is set.", oneof.name()));
        let description = format!("{} {}", comment(&field.parent_file(), field.path()), choice.unwrap_or_default());
        schema["description"] = description.trim().into();
        schema
    }

    /// Follows the proto3 JSON mapping, in which 64-bit integers are strings.
    fn kind(&mut self, kind: Kind) -> Json {
        let (name, format) = match kind {
            Kind::Message(message) if message.full_name() == TIMESTAMP => ("string", "date-time"),
            Kind::Message(message) => return self.message(&message),
            Kind::Enum(values) => {
                let names: Json = values.values().map(|value| value.name().to_owned()).collect();
                let description = comment(&values.parent_file(), values.path());
                self.0.insert(
                    values.full_name().into(),
                    json!({"type": "string", "description": description, "enum": names}),
                );
                return reference(values.full_name());
            }
            Kind::Bool => return json!({"type": "boolean"}),
            Kind::String => return json!({"type": "string"}),
            Kind::Bytes => ("string", "byte"),
            Kind::Float | Kind::Double => ("number", "double"),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Uint32 | Kind::Fixed32 => ("integer", "int64"),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => ("string", "int64"),
            Kind::Uint64 | Kind::Fixed64 => ("string", "uint64"),
        };
        json!({"type": name, "format": format})
    }
}

fn reference(name: &str) -> Json {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// The comments before and after a definition, as one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let found = locations.find(|location| location.path == path).into_iter();
    let comments = found.flat_map(|location| [location.leading_comments(), location.trailing_comments()]);
    comments.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}
