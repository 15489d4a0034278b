//! Serves Prometheus metrics and health probes over plain HTTP, on a listener of its own.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hub_listener::{Listener, Pool};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tracing::debug;

use crate::limits;
use crate::metrics::Metrics;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, spawn};
use crate::storage::LogReader;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

struct Endpoints {
    metrics: Arc<Metrics>,
    log: LogReader,
    replicas: Replicas,
}

/// Serves `/metrics`, `/healthz` and `/readyz` until the replica has stopped, and returns the bound address.
pub(crate) fn serve(
    address: SocketAddr,
    metrics: Arc<Metrics>,
    replicas: Replicas,
    stop: StopSignal,
) -> io::Result<SocketAddr> {
    let listener = hub_listener::bind(address)?;
    let bound = listener.local_addr()?;
    let log = replicas.log();
    spawn(accept(Arc::new(Endpoints { metrics, log, replicas }), listener, stop));
    Ok(bound)
}

async fn accept(endpoints: Arc<Endpoints>, listener: TcpListener, mut stop: StopSignal) {
    let pool = Pool::new(limits::METRICS_CONNECTIONS_MAX, Duration::from_millis(limits::METRICS_GRACE_MILLIS));
    let mut listener = Listener::new(listener, pool);
    loop {
        let (socket, _, slot) = tokio::select! {
            accepted = listener.accept() => accepted,
            // Probes are answered while the replica drains, until the signal's sender is dropped.
            _ = stop.wait_for(|_| false) => return,
        };
        let endpoints = Arc::clone(&endpoints);
        spawn(async move {
            let service = service_fn(move |request| {
                let response = endpoints.respond(&request);
                async move { Ok::<_, Infallible>(response) }
            });
            let mut http = hyper::server::conn::http1::Builder::new();
            http.timer(TokioTimer::new()).keep_alive(false).max_buf_size(limits::METRICS_REQUEST_BYTES_MAX);
            let served = http.serve_connection(TokioIo::new(socket), service);
            if let Some(Ok(Err(error))) = slot.run(timeout(Duration::from_secs(limits::METRICS_SECS_MAX), served)).await
            {
                debug!(%error, "metrics connection ended");
            }
        });
    }
}

impl Endpoints {
    fn respond(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let (status, content_type, text) = match request.uri().path() {
            "/metrics" => (StatusCode::OK, OPENMETRICS, self.scrape(request.uri().query().unwrap_or_default())),
            // A replica that cannot continue exits by itself. Restarting one that lacks a quorum would not help.
            "/healthz" => (StatusCode::OK, PLAIN_TEXT, "ok\n".to_owned()),
            "/readyz" => match self.replicas.readiness() {
                Ok(()) => (StatusCode::OK, PLAIN_TEXT, "ok\n".to_owned()),
                Err(_) if self.replicas.awaits_upgrade_of_others() => {
                    (StatusCode::OK, PLAIN_TEXT, "ok: upgraded, and waiting for the next replica\n".to_owned())
                }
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
