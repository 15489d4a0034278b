//! Reads responses within limits, and turns failures into errors.

use std::time::{Duration, SystemTime};

use hub_desired::source::catalog::sanitize;
use reqwest::header::{HeaderMap, HeaderName};
use reqwest::{Response, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::{Error, limits};

/// The part of an error's body that is read.
const ERROR_BYTES_MAX: usize = 16 * 1024;

pub(crate) fn host(url: &Url) -> String {
    let name = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| name.to_owned(), |port| format!("{name}:{port}"))
}

pub(crate) fn invalid(url: &Url, problem: impl Into<String>) -> Error {
    Error::Response { host: host(url), problem: problem.into() }
}

pub(crate) fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn unreachable(url: &Url, error: reqwest::Error) -> Error {
    if error.is_timeout() {
        let cause = format!("no answer within {} s", limits::REGISTRY_REQUEST_SECS_MAX);
        return Error::Unreachable { host: host(url), cause };
    }
    let mut cause = hub_http::root_cause(error);
    if cause.contains("UnknownIssuer") || cause.contains("BadSignature") {
        cause.push_str("; put its CA in the file ca.pem of its credentials");
    } else if cause.contains("InvalidContentType") {
        cause.push_str("; if the registry has no TLS, an ImagePolicy can set plainHttp");
    }
    Error::Unreachable { host: host(url), cause }
}

pub(crate) async fn bytes(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let body =
        hub_http::read_body(&mut response, bytes_max).await.map_err(|error| unreachable(response.url(), error))?;
    body.ok_or_else(|| invalid(response.url(), format!("sent a response of more than {} KiB", bytes_max >> 10)))
}

/// The parser's message is left out, because it may quote a token.
pub(crate) async fn json<T: DeserializeOwned>(response: Response, bytes_max: usize, kind: &str) -> Result<T, Error> {
    let url = response.url().clone();
    serde_json::from_slice(&bytes(response, bytes_max).await?)
        .map_err(|_| invalid(&url, format!("sent something other than {kind}; check that it is a container registry")))
}

/// The error for a response that is not a success. `advice` is the next step if access was denied.
pub(crate) async fn failure(response: Response, advice: String) -> Error {
    let (host, status) = (host(response.url()), response.status());
    let asked = hub_http::retry_after_secs(response.headers(), SystemTime::now());
    if status == StatusCode::TOO_MANY_REQUESTS || (status.is_server_error() && asked.is_some()) {
        let secs = asked.unwrap_or(limits::REGISTRY_RETRY_AFTER_SECS_DEFAULT);
        let retry_after = Duration::from_secs(secs.clamp(1, limits::REGISTRY_RETRY_AFTER_SECS_MAX));
        return Error::Throttled { host, status: status.as_u16(), retry_after };
    }
    // Only the code is quoted. A message is free text, in which a server may repeat the request's headers.
    let body: Json = json(response, ERROR_BYTES_MAX, "an error").await.unwrap_or_default();
    let code = body["errors"][0]["code"].as_str();
    let code = code.filter(|code| code.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'));
    let code = code.map(|code| format!(", {}", sanitize(code, 40))).unwrap_or_default();
    let detail = format!("status {}{code}", status.as_u16());
    if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return Error::Response { host, problem: format!("answered with {detail}") };
    }
    Error::Denied { host, detail, advice }
}
