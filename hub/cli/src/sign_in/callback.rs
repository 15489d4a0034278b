//! The loopback listener to which the browser brings the code for `drover login`.

use std::convert::Infallible;
use std::sync::OnceLock;

use anyhow::{Context as _, Result, bail};
use http::{Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

enum Decision {
    Code(String),
    Cancelled,
}

/// Waits for a request with this `state`, and returns its code. Other requests are refused and change nothing.
pub(super) async fn receive(listener: TcpListener, state: &str) -> Result<String> {
    // Browsers open spare connections that stay silent, so they are served concurrently.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (socket, _) = accepted.context("cannot accept the browser's connection")?;
                connections.spawn(serve(socket, state.to_owned()));
            }
            Some(served) = connections.join_next() => match served.ok().flatten() {
                Some(Decision::Code(code)) => return Ok(code),
                Some(Decision::Cancelled) => bail!("the sign-in was cancelled in the browser"),
                None => {}
            },
        }
    }
}

/// Answers one request.
async fn serve(socket: TcpStream, state: String) -> Option<Decision> {
    let decision = OnceLock::new();
    let service = service_fn(|request: Request<Incoming>| {
        let query = request.uri().query().unwrap_or_default().as_bytes();
        let field = |name| url::form_urlencoded::parse(query).find(|(key, _)| key == name).map(|(_, value)| value);
        let decide = || field("code").map_or(Decision::Cancelled, |code| Decision::Code(code.into_owned()));
        let is_expected = field("state").is_some_and(|sent| sent == state);
        let response = respond(is_expected.then(|| decision.get_or_init(decide)));
        async { Ok::<_, Infallible>(response) }
    });
    let mut http = http1::Builder::new();
    // The decision counts even if the browser does not read the response.
    let _ = http.timer(TokioTimer::new()).keep_alive(false).serve_connection(TokioIo::new(socket), service).await;
    decision.into_inner()
}

fn respond(decision: Option<&Decision>) -> Response<String> {
    let (status, text) = match decision {
        Some(Decision::Code(_)) => (StatusCode::OK, "Close this tab and return to the terminal.\n"),
        Some(Decision::Cancelled) => (StatusCode::OK, "The sign-in was cancelled. You can close this tab.\n"),
        None => (StatusCode::BAD_REQUEST, "This is not the sign-in that `drover login` is waiting for.\n"),
    };
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = status;
    for (name, value) in [(header::CONTENT_TYPE, "text/plain"), (header::CACHE_CONTROL, "no-store")] {
        response.headers_mut().insert(name, header::HeaderValue::from_static(value));
    }
    response
}
