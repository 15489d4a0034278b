//! Serves Prometheus metrics over plain HTTP, on a listener of its own.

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

use crate::metrics::Metrics;
use crate::runtime::StopSignal;

const SCRAPES_MAX: usize = 8;

const SCRAPE_SECS_MAX: u64 = 10;

/// Serves `GET /metrics` until `stop` becomes true, and returns the bound address.
pub(crate) async fn serve(metrics: Arc<Metrics>, address: SocketAddr, stop: StopSignal) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(address).await?;
    let bound = listener.local_addr()?;
    tokio::spawn(accept(metrics, listener, stop));
    Ok(bound)
}

async fn accept(metrics: Arc<Metrics>, listener: TcpListener, mut stop: StopSignal) {
    let permits = Arc::new(Semaphore::new(SCRAPES_MAX));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let (Ok((socket, _)), Ok(permit)) = (accepted, Arc::clone(&permits).try_acquire_owned()) else {
            tokio::task::yield_now().await;
            continue;
        };
        let metrics = Arc::clone(&metrics);
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let response = respond(&metrics, &request);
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

fn respond(metrics: &Metrics, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let (status, text) = match request.uri().path() {
        "/metrics" => (StatusCode::OK, metrics.text()),
        _ => (StatusCode::NOT_FOUND, "metrics are at /metrics\n".to_owned()),
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        header::HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8"),
    );
    response
}
