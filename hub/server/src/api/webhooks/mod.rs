//! Accepts push webhooks from Git servers and fetches the matching sources without waiting for the next poll. Those
//! of container registries trigger a poll of the pushed image repository in the same way.
//!
//! **Invariant:** a webhook is authenticated before its payload is parsed, and only triggers a fetch. The payload is
//! never taken as Git content, so a duplicate, late or replayed webhook costs at most one fetch, and fetches are
//! rate-limited (`limits::HOOK_FETCH_MILLIS_MIN`).

mod decide;
mod dispatch;
mod payload;
mod registry;
mod repository;
mod secret;
mod verify;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, Full};
use hub_listener::{Listener, Origin, Pool};
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tracing::{debug, info};

use super::tls_files;
use crate::args::TlsFiles;
use crate::limits;
use crate::metrics::Metrics;
use crate::rate_limit::RateLimiter;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, spawn};
use crate::sources::Triggers;

use decide::{Outcome, Reply};
use verify::{Provider, Signature};

pub(super) use dispatch::handle_forwarded;

/// The path prefix before the provider's name.
const PREFIX: &str = "/hooks/";

pub(crate) struct WebhookServer {
    triggers: Arc<Triggers>,
    replicas: Replicas,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    rate: RateLimiter,
    /// Limits how many large bodies are in memory.
    large: Arc<Semaphore>,
    tls: Option<TlsAcceptor>,
}

impl WebhookServer {
    pub(crate) fn new(triggers: Arc<Triggers>, replicas: Replicas, metrics: Arc<Metrics>, stop: StopSignal) -> Self {
        let rate = RateLimiter::new(limits::WEBHOOKS_PER_SEC_MAX, Instant::now());
        let large = Arc::new(Semaphore::new(limits::LARGE_WEBHOOKS_MAX));
        Self { triggers, replicas, metrics, stop, rate, large, tls: None }
    }

    /// Serves webhooks until the hub stops, and returns the bound address. Without `tls` it serves plain HTTP, for use
    /// behind a proxy.
    pub(crate) async fn serve(mut self, address: SocketAddr, tls: Option<TlsFiles>) -> anyhow::Result<SocketAddr> {
        let listener = hub_listener::bind(address).with_context(|| format!("serve webhooks on {address}"))?;
        let bound = listener.local_addr()?;
        self.tls = match tls {
            Some(files) => Some(tls_files::acceptor("--hooks-tls", files, &["http/1.1"], self.stop.clone()).await?),
            None => None,
        };
        info!(address = %bound, tls = self.tls.is_some(), "serving webhooks");
        spawn(accept(Arc::new(self), listener));
        Ok(bound)
    }
}

async fn accept(server: Arc<WebhookServer>, listener: TcpListener) {
    let pool = Pool::new(limits::WEBHOOK_CONNECTIONS_MAX, Duration::from_millis(limits::WEBHOOK_GRACE_MILLIS));
    let mut listener = Listener::new(listener, pool);
    let mut stop = server.stop.clone();
    loop {
        let (socket, _, slot) = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let server = Arc::clone(&server);
        spawn(async move {
            let limit = Duration::from_secs(limits::WEBHOOK_SECS_MAX);
            match slot.run(timeout(limit, Box::pin(connection(Arc::clone(&server), slot.origin(), socket)))).await {
                Some(Ok(())) => {}
                Some(Err(_)) => debug!("webhook connection timed out"),
                None => server.count(None, Outcome::TooMany),
            }
        });
    }
}

async fn connection(server: Arc<WebhookServer>, origin: Origin, socket: TcpStream) {
    match server.tls.clone() {
        Some(acceptor) => match acceptor.accept(socket).await {
            Ok(stream) => http(server, origin, stream).await,
            Err(error) => debug!(%error, "webhook TLS handshake failed"),
        },
        None => http(server, origin, socket).await,
    }
}

async fn http(server: Arc<WebhookServer>, origin: Origin, stream: impl AsyncRead + AsyncWrite + Unpin) {
    let service = service_fn(move |request: Request<Incoming>| {
        let server = Arc::clone(&server);
        async move {
            Ok::<_, Infallible>(match request.uri().path() {
                "/healthz" => Response::new(Full::from("ok\n")),
                _ => respond(&server.handle(origin, request).await),
            })
        }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(Duration::from_secs(limits::WEBHOOK_HEADER_SECS_MAX))
        .max_buf_size(limits::WEBHOOK_HEADER_BYTES_MAX)
        .keep_alive(false);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "webhook connection failed");
    }
}

fn respond(reply: &Reply) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(reply.text())));
    *response.status_mut() = reply.status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    match reply.status {
        StatusCode::METHOD_NOT_ALLOWED => {
            headers.insert(header::ALLOW, header::HeaderValue::from_static("POST"));
        }
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
            headers.insert(header::RETRY_AFTER, header::HeaderValue::from_static("1"));
        }
        _ => {}
    }
    response
}

impl WebhookServer {
    async fn handle(&self, origin: Origin, mut request: Request<Incoming>) -> Reply {
        let provider = request.uri().path().strip_prefix(PREFIX).and_then(Provider::of);
        if provider == Some(Provider::Registry) {
            registry::move_token_to_header(&mut request);
        }
        let reply = match provider {
            Some(provider) => self.hook(origin, provider, request).await.unwrap_or_else(|refusal| refusal),
            None => {
                let message = "unknown path; use /hooks/github, /hooks/gitlab, /hooks/gitea, /hooks/bitbucket, \
                     /hooks/azure-devops or /hooks/registry";
                Reply::new(StatusCode::NOT_FOUND, Outcome::Invalid, message)
            }
        };
        self.count(provider, reply.outcome);
        debug!(?provider, outcome = reply.outcome.name(), "received a webhook");
        reply
    }

    fn count(&self, provider: Option<Provider>, outcome: Outcome) {
        self.metrics.hook(provider.map_or("none", Provider::name), outcome.name());
    }

    /// `Err` is the response to a request that was rejected before verification.
    async fn hook(&self, origin: Origin, provider: Provider, request: Request<Incoming>) -> Result<Reply, Reply> {
        if request.method() != Method::POST {
            let message = "webhooks must use POST";
            return Err(Reply::new(StatusCode::METHOD_NOT_ALLOWED, Outcome::Invalid, message));
        }
        if is_form(request.headers()) {
            let message = "form-encoded bodies are not supported; set the webhook's content type to application/json";
            return Err(Reply::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Outcome::Invalid, message));
        }
        // Do not read the body of a request without a signature header.
        if Signature::of(provider, request.headers()).is_none() {
            return Err(decide::unsigned(provider, request.headers()));
        }
        // Only requests with a signature count against the rate limit, so that junk traffic does not block real
        // webhooks.
        if !self.rate.take(origin, Instant::now()) {
            let message = "too many webhooks; try again";
            return Err(Reply::new(StatusCode::TOO_MANY_REQUESTS, Outcome::TooMany, message));
        }
        let (head, body) = request.into_parts();
        let limit = Duration::from_secs(limits::WEBHOOK_BODY_SECS_MAX);
        let (body, memory) = timeout(limit, self.read(body)).await.map_err(|_| {
            let message = format!("the body did not arrive within {} seconds", limits::WEBHOOK_BODY_SECS_MAX);
            Reply::new(StatusCode::REQUEST_TIMEOUT, Outcome::TooSlow, message)
        })??;
        if self.replicas.is_leader() {
            return Ok(dispatch::handle(&self.triggers, provider, head.headers, body.freeze(), memory).await);
        }
        Ok(dispatch::forward(&self.replicas, provider, &head.headers, body.freeze()).await)
    }

    /// Reads the body. A large one comes with its memory permit.
    async fn read(&self, mut body: Incoming) -> Result<(BytesMut, Option<OwnedSemaphorePermit>), Reply> {
        let too_large = || {
            let message = format!("the body is larger than {} bytes", limits::WEBHOOK_BYTES_MAX);
            Reply::new(StatusCode::PAYLOAD_TOO_LARGE, Outcome::TooLarge, message)
        };
        if body.size_hint().lower() > limits::WEBHOOK_BYTES_MAX as u64 {
            return Err(too_large());
        }
        let (mut read, mut memory) = (BytesMut::new(), None);
        while let Some(frame) = body.frame().await {
            let frame =
                frame.map_err(|_| Reply::new(StatusCode::BAD_REQUEST, Outcome::Invalid, "the body is truncated"))?;
            let Some(data) = frame.data_ref() else { continue };
            if read.len() + data.len() > limits::WEBHOOK_BYTES_MAX {
                return Err(too_large());
            }
            read.extend_from_slice(data);
            if read.len() > limits::WEBHOOK_SMALL_BYTES_MAX && memory.is_none() {
                memory = Some(Arc::clone(&self.large).try_acquire_owned().map_err(|_| {
                    let message = "too many large webhooks are in progress; try again";
                    Reply::new(StatusCode::SERVICE_UNAVAILABLE, Outcome::TooMany, message)
                })?);
            }
        }
        Ok((read, memory))
    }
}

fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    kind.is_some_and(|kind| kind.to_ascii_lowercase().starts_with("application/x-www-form-urlencoded"))
}
