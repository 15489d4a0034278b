//! Keeps the denials of a starting API server from every caller, including watches.
//!
//! Until it has loaded its roles, kube-apiserver answers 403 to requests that RBAC allows. Such a denial is believed
//! only if it repeats after `/readyz` has passed. Until then callers get 503, which they retry. A denied request has no
//! effect, so repeating it is safe.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use crate::limits;

type Answer = Result<Response<Body>, kube::Error>;

/// The authorizer, the check against escalation, and an admission plugin whose cache is still empty. Policies, webhooks
/// and quotas have other messages.
const DENIALS_AT_START: [&str; 3] = ["\" cannot ", "not currently held", "not yet ready to handle request"];

struct Guard {
    client: Client,
    unready: Mutex<Option<Unready>>,
}

/// A series of denials during which `/readyz` did not pass.
#[derive(Clone, Copy)]
struct Unready {
    first_at: Instant,
    last_at: Instant,
}

pub(crate) fn guarded(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let guard = Arc::new(Guard { client, unready: Mutex::default() });
    Client::new(tower::service_fn(move |request| Arc::clone(&guard).send(request)), namespace)
}

impl Guard {
    async fn send(self: Arc<Self>, request: Request<Body>) -> Answer {
        let (head, body) = request.into_parts();
        let copy = body.try_clone().map(|body| Request::from_parts(head.clone(), body));
        let response = self.exchange(Request::from_parts(head, body)).await?;
        match copy {
            Some(copy) if response.status() == StatusCode::FORBIDDEN => Box::pin(self.confirm(response, copy)).await,
            _ => Ok(response),
        }
    }

    async fn exchange(&self, request: Request<Body>) -> Answer {
        let answer = self.client.send(request).await;
        if answer.is_err() {
            // The server may be restarting, and each start gets the whole time.
            *self.unready.lock() = None;
        }
        answer
    }

    async fn confirm(&self, denial: Response<Body>, request: Request<Body>) -> Answer {
        let (head, body) = denial.into_parts();
        let body = Limited::new(body, limits::API_RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(kube::Error::Service)?.to_bytes();
        let status: Json = serde_json::from_slice(&body).unwrap_or_default();
        let denial = Response::from_parts(head, Body::from(body));
        let message = status["message"].as_str().unwrap_or_default();
        if !DENIALS_AT_START.iter().any(|phrase| message.contains(phrase)) {
            return Ok(denial);
        }
        if self.is_ready().await? {
            *self.unready.lock() = None;
            // The server may have become ready just after the denial.
            return self.exchange(request).await;
        }
        Ok(if self.may_be_starting(Instant::now()) { starting() } else { denial })
    }

    async fn is_ready(&self) -> Result<bool, kube::Error> {
        let request = Request::get("/readyz").body(Body::empty()).map_err(kube::Error::HttpError)?;
        let (head, body) = self.exchange(request).await?.into_parts();
        // Only a connection whose response was read is used again.
        let _ = Limited::new(body, limits::API_RESPONSE_BYTES_MAX).collect().await;
        Ok(head.status.is_success())
    }

    /// A proxy may hide `/readyz`, or one of its checks may fail for good. That must not hide a denial for good.
    fn may_be_starting(&self, now: Instant) -> bool {
        let mut unready = self.unready.lock();
        let gap_max = Duration::from_secs(limits::API_START_GAP_SECS_MAX);
        let first_at = unready.filter(|series| now - series.last_at <= gap_max).map_or(now, |series| series.first_at);
        *unready = Some(Unready { first_at, last_at: now });
        now - first_at < Duration::from_secs(limits::API_START_SECS_MAX)
    }
}

fn starting() -> Response<Body> {
    let message = "the API server denied the request while its /readyz does not pass; it may still be starting";
    let status = json!({"kind": "Status", "status": "Failure", "code": 503, "message": message});
    let mut response = Response::new(Body::from(status.to_string().into_bytes()));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::VecDeque;

    use http::Method;
    use spoke_core::port::Reason;

    use super::*;
    use crate::api::{APPLY, Api, Call};
    use crate::failure::Subject;

    const RBAC: &str = "configmaps \"x\" is forbidden: User \"u\" cannot patch resource \"configmaps\"";
    /// A status code that stands for a lost connection.
    const DOWN: u16 = 0;

    /// Answers with the queued codes in turn.
    struct Server {
        api: Api,
        codes: Arc<Mutex<VecDeque<u16>>>,
    }

    impl Server {
        fn new(message: &'static str) -> Self {
            let codes = Arc::new(Mutex::new(VecDeque::new()));
            let queue = Arc::clone(&codes);
            let exchange = move |request: Request<Body>| {
                let code = queue.lock().pop_front().unwrap();
                async move {
                    let is_probe = request.uri() == "/readyz";
                    let body = request.into_body().collect_bytes().await.unwrap();
                    assert_eq!(&body[..], if is_probe { &b""[..] } else { b"{}" });
                    let body = Body::from(json!({"message": message}).to_string().into_bytes());
                    Response::builder().status(code).body(body)
                }
            };
            Self { api: Api::new(guarded(Client::new(tower::service_fn(exchange), "default"))), codes }
        }

        /// Sends one apply, which must use up the codes, and returns why it failed.
        async fn apply(&self, codes: &[u16]) -> Option<Reason> {
            self.codes.lock().extend(codes);
            let result = self.api.call(Call::with(Method::PATCH, "/x".into(), APPLY, &json!({}))).await;
            assert!(self.codes.lock().is_empty());
            result.err().map(|error| error.failure(&Subject::default()).reason)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn denial_counts_once_a_ready_server_repeats_it() {
        let escalation = "user \"u\" is attempting to grant RBAC permissions not currently held";
        for message in [RBAC, escalation, "pods \"x\" is forbidden: not yet ready to handle request"] {
            let server = Server::new(message);
            assert_eq!(server.apply(&[403, 403]).await, Some(Reason::Server));
            assert_eq!(server.apply(&[403, 500]).await, Some(Reason::Server));
            assert_eq!(server.apply(&[403, DOWN]).await, Some(Reason::Unreachable));
            assert_eq!(server.apply(&[403, 200, 200]).await, None);
            assert_eq!(server.apply(&[403, 200, 403]).await, Some(Reason::Forbidden));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn policy_denial_counts_at_once() {
        let server = Server::new("admission webhook \"w\" denied the request: images cannot be latest");
        assert_eq!(server.apply(&[403]).await, Some(Reason::Forbidden));
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_denial_counts_without_readyz_until_the_next_restart() {
        let server = Server::new(RBAC);
        let denied_after = async |secs| {
            tokio::time::advance(Duration::from_secs(secs)).await;
            server.apply(&[403, 403]).await
        };
        assert_eq!(denied_after(0).await, Some(Reason::Server));
        assert_eq!(denied_after(limits::API_START_SECS_MAX - 1).await, Some(Reason::Server));
        assert_eq!(denied_after(1).await, Some(Reason::Forbidden));
        assert_eq!(denied_after(limits::API_START_GAP_SECS_MAX).await, Some(Reason::Forbidden));
        assert_eq!(server.apply(&[DOWN]).await, Some(Reason::Unreachable));
        assert_eq!(denied_after(0).await, Some(Reason::Server));
        assert_eq!(denied_after(limits::API_START_GAP_SECS_MAX + 1).await, Some(Reason::Server));
    }
}
