//! Serves the operator-facing gRPC services as JSON, at `/api/<package.Service>/<Method>`.
//!
//! Only the `Authorization` header authenticates a call. Cookies are ignored, so another site cannot forge one.

pub(crate) mod codec;
mod error;
mod openapi;
mod query;

use std::sync::OnceLock;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use http::uri::PathAndQuery;
use http::{HeaderValue, Method, header};
use hub_console::Api;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use proto_model::limits;
use proto_wire::LEADERLESS;
use serde_json::Value as Json;
use tonic::{Code, Status, Streaming};

use crate::body;
use codec::Passthrough;
use error::Error;

/// The protocols of spokes and replicas are not served.
const PACKAGES: [&str; 3] = ["drover.access.v1", "drover.control.v1", "drover.status.v1"];
/// Methods whose names start with one of these change nothing, so they also accept GET.
const READS: [&str; 6] = ["Get", "List", "Watch", "Status", "Explain", "Diff"];

pub(crate) struct JsonApi {
    descriptors: DescriptorPool,
    openapi: OnceLock<Bytes>,
}

impl JsonApi {
    pub(crate) fn new() -> anyhow::Result<Self> {
        Ok(Self { descriptors: DescriptorPool::decode(proto_wire::DESCRIPTORS)?, openapi: OnceLock::new() })
    }

    /// The document is the same on every hub of a version, so it needs no token.
    pub(crate) fn openapi(&self) -> Response {
        let methods = self.methods().map(|method| (method.clone(), is_read(&method)));
        let document = self.openapi.get_or_init(|| openapi::document(methods).to_string().into());
        ([(header::CONTENT_TYPE, "application/json")], document.clone()).into_response()
    }

    /// `api` must carry the caller's token.
    pub(crate) async fn handle(&self, api: Api, request: Request) -> Response {
        self.call(api, request).await.unwrap_or_else(|error| error.into_response())
    }

    fn methods(&self) -> impl Iterator<Item = MethodDescriptor> {
        let services = self.descriptors.services().filter(|service| PACKAGES.contains(&service.package_name()));
        services
            .flat_map(|service| service.methods().collect::<Vec<_>>())
            .filter(|method| !method.is_client_streaming())
    }

    fn method(&self, path: &str) -> Option<MethodDescriptor> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        self.methods().find(|method| method.parent_service().full_name() == service && method.name() == name)
    }

    async fn call(&self, api: Api, request: Request) -> Result<Response, Error> {
        let path = request.uri().path().strip_prefix("/api").unwrap_or_default();
        let (method, path) = self.method(path).zip(PathAndQuery::try_from(path).ok()).ok_or_else(|| {
            Status::not_found("unknown method; use a path such as /api/drover.status.v1.StatusService/GetSummary")
        })?;
        let message = tonic::Request::new(input(&method, request).await?.encode_to_vec());
        let mut client = tonic::client::Grpc::new(api).max_decoding_message_size(limits::CONTROL_RESPONSE_BYTES_MAX);
        client.ready().await.unwrap_or_else(|never| match never {});
        let (metadata, kind, body) = if method.is_server_streaming() {
            let (metadata, messages, _) = client.server_streaming(message, path, Passthrough).await?.into_parts();
            (metadata, "application/x-ndjson", lines(method.output(), messages))
        } else {
            let (metadata, message, _) = client.unary(message, path, Passthrough).await?.into_parts();
            (metadata, "application/json", line(method.output(), message).await?.into())
        };
        let mut response = ([(header::CONTENT_TYPE, kind)], body).into_response();
        if metadata.contains_key(LEADERLESS) {
            response.headers_mut().insert(LEADERLESS, HeaderValue::from_static("true"));
        }
        if method.is_server_streaming() {
            // Tells nginx to pass on each line at once.
            response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        }
        Ok(response)
    }
}

fn is_read(method: &MethodDescriptor) -> bool {
    READS.iter().any(|prefix| method.name().starts_with(prefix))
}

/// The request message, from the query string of a GET or the body of a POST.
async fn input(method: &MethodDescriptor, request: Request) -> Result<DynamicMessage, Error> {
    let invalid = |cause: String| Status::invalid_argument(format!("invalid {}: {cause}", method.input().name()));
    let is_read = is_read(method);
    let query = request.uri().query().unwrap_or_default();
    let json = match *request.method() {
        Method::GET if is_read => query::to_json(&method.input(), query).map_err(invalid)?,
        Method::POST if !query.is_empty() => {
            return Err(invalid("a POST takes its fields in a JSON body, not in the query string".into()).into());
        }
        Method::POST => {
            let body = body::read(request.into_body()).await;
            let body = body.map_err(|(status, message)| Error::new(status, Code::InvalidArgument, message))?;
            match body.trim_ascii() {
                [] => Json::Object(serde_json::Map::new()),
                text => serde_json::from_slice(text).map_err(|error| invalid(format!("not JSON: {error}")))?,
            }
        }
        _ => return Err(Error::method_not_allowed(method.name(), if is_read { "GET, POST" } else { "POST" })),
    };
    let mut track = serde_path_to_error::Track::new();
    let message = DynamicMessage::deserialize(method.input(), serde_path_to_error::Deserializer::new(json, &mut track));
    Ok(message.map_err(|error| {
        let path = track.path();
        let expected = enum_values(method, &path).map(|values| format!("; expected one of {values}"));
        invalid(serde_path_to_error::Error::new(path, error).to_string() + &expected.unwrap_or_default())
    })?)
}

/// The values of the request's field at `path`, if it is an enum.
fn enum_values(method: &MethodDescriptor, path: &serde_path_to_error::Path) -> Option<String> {
    let mut kind = prost_reflect::Kind::Message(method.input());
    for segment in path {
        if let serde_path_to_error::Segment::Map { key } = segment {
            let message = kind.as_message()?;
            kind = message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key))?.kind();
        }
    }
    let values = kind.as_enum()?.values().filter(|value| value.number() != 0);
    Some(values.map(|value| value.name().to_owned()).collect::<Vec<_>>().join(", "))
}

/// One message as a line of JSON. The status of a whole fleet is too large to convert on an async thread.
async fn line(descriptor: MessageDescriptor, encoded: Bytes) -> Result<Vec<u8>, Status> {
    let convert = move || {
        let mut line = serde_json::to_vec(&DynamicMessage::decode(descriptor, encoded)?)?;
        line.push(b'\n');
        anyhow::Ok(line)
    };
    let converted = tokio::task::spawn_blocking(convert).await.unwrap_or_else(|error| Err(error.into()));
    converted.map_err(|error| Status::internal(format!("cannot convert the response to JSON: {error}; use gRPC")))
}

/// The HTTP status is already sent when a stream fails, so the error becomes the last line.
fn lines(descriptor: MessageDescriptor, messages: Streaming<Bytes>) -> Body {
    let lines = futures::stream::unfold(Some((descriptor, messages)), |open| async move {
        let (descriptor, mut messages) = open?;
        let converted = match messages.next().await? {
            Ok(message) => line(descriptor.clone(), message).await,
            Err(status) => Err(status),
        };
        Some(match converted {
            Ok(line) => (line, Some((descriptor, messages))),
            Err(status) => (Error::from(status).line().into_bytes(), None),
        })
    });
    Body::from_stream(lines.map(Ok::<_, std::convert::Infallible>))
}
