//! Serves Prometheus metrics and health probes over plain HTTP, on a listener of its own.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tracing::debug;

use super::readiness::{self, Readiness};
use crate::metrics::Metrics;
use crate::replicas::{BodySync, Replicas};
use crate::runtime::StopSignal;
use crate::storage::LogReader;

/// Scrapes and probes share these, so a few slow scrapers must not use them up.
const CONNECTIONS_MAX: usize = 64;

const SCRAPE_SECS_MAX: u64 = 10;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

struct Endpoints {
    metrics: Arc<Metrics>,
    log: LogReader,
    readiness: Readiness,
}

/// Serves `/metrics`, `/healthz` and `/readyz` until the replica has stopped, and returns the bound address.
pub(crate) async fn serve(
    address: SocketAddr,
    metrics: Arc<Metrics>,
    replicas: Replicas,
    body_sync: BodySync,
    stop: StopSignal,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(address).await?;
    let bound = listener.local_addr()?;
    let log = replicas.log();
    let readiness = readiness::track(replicas, body_sync, Arc::clone(&metrics), stop.clone());
    tokio::spawn(accept(Arc::new(Endpoints { metrics, log, readiness }), listener, stop));
    Ok(bound)
}

async fn accept(endpoints: Arc<Endpoints>, listener: TcpListener, mut stop: StopSignal) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            // Probes are answered while the replica drains, until the signal's sender is dropped.
            _ = stop.wait_for(|_| false) => return,
        };
        let (Ok((socket, _)), Ok(permit)) = (accepted, Arc::clone(&permits).try_acquire_owned()) else {
            tokio::task::yield_now().await;
            continue;
        };
        let endpoints = Arc::clone(&endpoints);
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let response = endpoints.respond(&request);
                async move { Ok::<_, Infallible>(response) }
            });
            let mut http = hyper::server::conn::http1::Builder::new();
            http.timer(TokioTimer::new()).keep_alive(false);
            let served = http.serve_connection(TokioIo::new(socket), service);
            let limit = std::time::Duration::from_secs(SCRAPE_SECS_MAX);
            if let Ok(Err(error)) = tokio::time::timeout(limit, served).await {
                debug!(%error, "metrics connection ended");
            }
            drop(permit);
        });
    }
}

impl Endpoints {
    fn respond(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let (status, content_type, text) = match request.uri().path() {
            "/metrics" => (StatusCode::OK, OPENMETRICS, self.scrape(request.uri().query().unwrap_or_default())),
            // A replica that cannot continue exits by itself. Restarting one that lacks a quorum would not help.
            "/healthz" => (StatusCode::OK, PLAIN_TEXT, "ok\n".to_owned()),
            "/readyz" => match *self.readiness.borrow() {
                Ok(()) => (StatusCode::OK, PLAIN_TEXT, "ok\n".to_owned()),
                Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, PLAIN_TEXT, format!("not ready: {reason}\n")),
            },
            _ => (StatusCode::NOT_FOUND, PLAIN_TEXT, "not found; use /metrics, /healthz or /readyz\n".to_owned()),
        };
        let mut response = Response::new(Full::new(Bytes::from(text)));
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(content_type));
        response
    }

    fn scrape(&self, query: &str) -> String {
        // A restarted replica of an idle hub applies no new entry, and would look as if it were far behind.
        self.metrics.applied_index.set(i64::try_from(self.log.state().index).unwrap_or(i64::MAX));
        match query.split('&').any(|parameter| parameter == "fleet=false") {
            true => self.metrics.replica_text(),
            false => self.metrics.text(),
        }
    }
}
