//! Sends requests to the API server, with limits on concurrency, duration and response size.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method, Request, Response, header};
use http_body_util::{BodyExt as _, Limited};
use kube::Client;
use kube::client::Body;
use proto_model::variant::ServiceAccount;
use serde_json::Value as Json;
use spoke_core::port::{Failure, Reason};
use tokio::sync::Semaphore;

use crate::failure::{Error, Refusal, from_kube, new_failure, unreachable};
use crate::limits;

/// Content type of server-side apply.
pub(crate) const APPLY: &str = "application/apply-patch+yaml";
pub(crate) const MERGE: &str = "application/merge-patch+json";
pub(crate) const JSON: &str = "application/json";
/// Accept header for metadata-only lists.
pub(crate) const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
/// Accept header for aggregated discovery.
pub(crate) const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

type Decode<T> = fn(&[u8]) -> Result<T, serde_json::Error>;

pub(crate) struct Api {
    client: Client,
    permits: Arc<Semaphore>,
    /// The user to impersonate, if any.
    user: Option<HeaderValue>,
}

pub(crate) struct Call<'a> {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) path: String,
    pub(crate) accept: &'static str,
    /// Content type and body.
    pub(crate) body: Option<(&'static str, &'a Json)>,
}

impl<'a> Call<'a> {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self { method: Method::GET, path: path.into(), accept: JSON, body: None }
    }

    /// A request with a body.
    pub(crate) fn with(method: Method, path: String, content_type: &'static str, body: &'a Json) -> Self {
        Self { method, path, accept: JSON, body: Some((content_type, body)) }
    }
}

impl Api {
    pub(crate) fn new(client: Client) -> Self {
        let permits = Arc::new(Semaphore::new(limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE));
        Self { client, permits, user: None }
    }

    /// A client with a separate concurrency limit, for requests that must not queue behind others.
    pub(crate) fn with_own_limit(&self) -> Self {
        Self::new(self.client.clone())
    }

    /// A client that impersonates a service account, for both RBAC and audit logs. It shares this concurrency limit.
    pub(crate) fn impersonating(&self, account: &ServiceAccount) -> Result<Self, Failure> {
        let ServiceAccount { namespace, name } = account;
        let user = HeaderValue::try_from(format!("system:serviceaccount:{namespace}:{name}")).map_err(|_| {
            new_failure(Reason::Invalid, format!("{namespace:?}/{name:?} is not a valid service account name"))
        })?;
        Ok(Self { client: self.client.clone(), permits: Arc::clone(&self.permits), user: Some(user) })
    }

    /// The underlying client, for watches.
    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    /// Sends a request and parses the response. Time spent queueing counts towards the timeout.
    pub(crate) async fn call(&self, call: Call<'_>) -> Result<Json, Error> {
        self.call_with(call, |body| serde_json::from_slice(body)).await
    }

    /// Like [`Self::call`], for a response that is decoded into its own type.
    pub(crate) async fn call_with<T>(&self, call: Call<'_>, decode: Decode<T>) -> Result<T, Error> {
        let request = request(&call, self.user.as_ref())?;
        let secs = limits::API_REQUEST_SECS_MAX;
        let mut has_permit = false;
        let exchange = async {
            let _permit = self.permits.acquire().await.map_err(|closed| unreachable(&closed))?;
            has_permit = true;
            self.send(request, decode).await
        };
        match tokio::time::timeout(Duration::from_secs(secs), exchange).await {
            Ok(exchange) => exchange,
            Err(_) if has_permit => Err(unreachable(&format_args!("no response within {secs} s"))),
            Err(_) => Err(unreachable(&format_args!("queued for {secs} s behind requests that got no response"))),
        }
    }

    /// Returns the body unread. It takes no permit and has no time limit, because a followed log does not end.
    pub(crate) async fn stream(&self, call: Call<'_>) -> Result<Body, Error> {
        let response =
            self.client.send(request(&call, self.user.as_ref())?).await.map_err(|error| from_kube(&error))?;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Self::read(response, |_| Ok(Body::empty())).await
        }
    }

    async fn send<T>(&self, request: Request<Body>, decode: Decode<T>) -> Result<T, Error> {
        Self::read(self.client.send(request).await.map_err(|error| from_kube(&error))?, decode).await
    }

    async fn read<T>(response: Response<Body>, decode: Decode<T>) -> Result<T, Error> {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, limits::API_RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| unreachable(&format_args!("cannot read the response: {error}")))?.to_bytes();
        if head.status.is_success() {
            return decode(&body).map_err(|error| {
                // Report only the position, never the content.
                let at = format!("line {} column {}", error.line(), error.column());
                Error::Failed(new_failure(Reason::Server, format!("the API server's response is invalid JSON at {at}")))
            });
        }
        let retry_after = head.headers.get(header::RETRY_AFTER);
        Err(Error::Refused(Refusal {
            code: head.status.as_u16(),
            status: serde_json::from_slice(&body).unwrap_or_default(),
            retry_after_secs: retry_after.and_then(|secs| secs.to_str().ok()?.parse().ok()),
        }))
    }
}

fn request(call: &Call<'_>, user: Option<&HeaderValue>) -> Result<Request<Body>, Error> {
    let mut request = Request::builder().method(&call.method).uri(&call.path).header(header::ACCEPT, call.accept);
    if let Some(user) = user {
        request = request.header("Impersonate-User", user);
    }
    let body = match call.body {
        Some((content_type, json)) => {
            request = request.header(header::CONTENT_TYPE, content_type);
            escape_for_yaml(json.to_string()).into_bytes()
        }
        None => Vec::new(),
    };
    request
        .body(Body::from(body))
        .map_err(|error| Error::Failed(new_failure(Reason::Invalid, format!("cannot build the request: {error}"))))
}

/// Escapes characters that are legal in JSON but that YAML rejects or folds as line breaks. The API server parses apply
/// bodies as YAML. These characters can only occur inside strings.
fn escape_for_yaml(json: String) -> String {
    let is_special = |c: char| matches!(c, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}');
    if !json.contains(is_special) {
        return json;
    }
    let mut out = String::with_capacity(json.len() + 16);
    for c in json.chars() {
        match is_special(c) {
            true => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => out.push(c),
        }
    }
    out
}

/// The path of the page after `page` in the list at `base`; `None` if `page` is the last.
pub(crate) fn next_page(base: &str, page: &Json) -> Option<String> {
    let token = page["metadata"]["continue"].as_str().filter(|token| !token.is_empty())?;
    Some(format!("{base}&continue={}", escaped(token)))
}

/// The items of a JSON array; empty for any other value.
pub(crate) fn list(value: &Json) -> std::slice::Iter<'_, Json> {
    value.as_array().map(Vec::as_slice).unwrap_or_default().iter()
}

/// Percent-encodes a path segment or query value.
pub(crate) fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An API server that never responds to a PATCH and responds to everything else immediately.
    pub(crate) fn hangs_on_patch() -> Client {
        let exchange = |request: Request<Body>| async move {
            if request.method() == Method::PATCH {
                std::future::pending::<()>().await;
            }
            let found = serde_json::json!({"metadata": {"name": "x", "resourceVersion": "1"}, "spec": {}});
            Ok::<_, std::convert::Infallible>(Response::new(Body::from(found.to_string().into_bytes())))
        };
        Client::new(tower::service_fn(exchange), "default")
    }

    #[tokio::test(start_paused = true)]
    async fn queued_request_times_out() {
        let api = Api::new(hangs_on_patch());
        let body = Json::Null;
        let hangs = || api.call(Call::with(Method::PATCH, "/x".into(), APPLY, &body));
        let start = tokio::time::Instant::now();
        let all =
            futures::future::join_all((0..=limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE).map(|_| hangs()))
                .await;
        assert_eq!(start.elapsed().as_secs(), limits::API_REQUEST_SECS_MAX);
        assert!(all.iter().all(Result::is_err));
    }

    #[test]
    fn escapes_characters_that_yaml_would_fold_or_reject() {
        let text = "a \u{2028} b\u{85}c\u{7f}\u{ffff}\u{2029}";
        let json = serde_json::json!({"data": {text: text, "plain": "\u{1f600} é \\u2028"}});
        let sent = escape_for_yaml(json.to_string());
        assert!(sent.contains(r#""a \u2028 b\u0085c\u007f\uffff\u2029""#), "{sent}");
        assert_eq!(serde_json::from_str::<Json>(&sent).ok(), Some(json));
    }

    #[test]
    fn percent_encodes_path_separators() {
        assert_eq!(escaped("system:a/b?c"), "system%3Aa%2Fb%3Fc");
    }
}
