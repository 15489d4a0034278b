//! Streams the regions of a page that change, as server-sent events.
//!
//! A watch only signals that the page may have changed. The page is then rendered again, with a pause that grows with
//! the cost of rendering, so a busy fleet neither floods the browser nor occupies the hub.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use proto_model::limits;
use proto_wire::status::WatchRequest;
use serde_json::json;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::client::{Client, Result};
use crate::location::Location;
use crate::page::{Page, Region};
use crate::{Session, assets, routes};

type Sender = mpsc::Sender<Result<String, Infallible>>;

/// The pause after a rendering, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 2;

#[derive(Clone)]
pub(crate) struct Streams(Arc<Semaphore>);

impl Streams {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(limits::CONSOLE_LIVE_STREAMS_MAX)))
    }
}

/// The parameter `page` is the page's path and query, and `have` lists the versions of the regions that it shows.
pub(crate) async fn serve(
    State(Streams(streams)): State<Streams>,
    Extension(session): Extension<Session>,
    RawQuery(query): RawQuery,
) -> Response {
    let Ok(permit) = streams.try_acquire_owned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many live pages are open on this replica").into_response();
    };
    let request = Location::default().with_form(query.unwrap_or_default().as_bytes());
    let shown = request.get("have").split('.').map(str::to_owned).collect();
    let (out, events) = mpsc::channel(1);
    let stream = Stream { client: Client::new(session), location: Location::parse(request.get("page")), out };
    tokio::spawn(async move {
        tokio::select! {
            _ = stream.run(shown) => {}
            () = stream.out.closed() => {}
        }
        drop(permit);
    });
    // The second header keeps nginx from buffering the events.
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(ReceiverStream::new(events))).into_response()
}

struct Stream {
    client: Client,
    location: Location,
    out: Sender,
}

impl Stream {
    /// Ends if the session ends or this replica cannot answer. The browser then keeps its data and reconnects.
    async fn run(&self, mut shown: BTreeSet<String>) -> Option<()> {
        let mut sent_at = None;
        let watch = self.update(&mut shown, &mut sent_at).await?.watch;
        let poll = Duration::from_millis(limits::CONSOLE_LIVE_POLL_MILLIS);
        let (changed, idle) = (Notify::new(), Duration::from_secs(limits::CONSOLE_LIVE_IDLE_SECS));
        let signal = async {
            if let Some(request) = watch
                && let Err(error) = self.signal_changes(request, &changed).await
                && matches!(error.code(), Code::Unavailable | Code::Unauthenticated)
            {
                return None;
            }
            loop {
                sleep(poll).await;
                changed.notify_one();
            }
        };
        let refresh = async {
            loop {
                let _ = timeout(idle, changed.notified()).await;
                let start = Instant::now();
                self.update(&mut shown, &mut sent_at).await?;
                let pause = Duration::from_millis(limits::CONSOLE_LIVE_PAUSE_MILLIS_MIN);
                sleep((start.elapsed() * PAUSE_FACTOR).clamp(pause, idle)).await;
            }
        };
        tokio::select! {
            ended = signal => ended,
            ended = refresh => ended,
        }
    }

    async fn signal_changes(&self, request: WatchRequest, changed: &Notify) -> Result<()> {
        let mut messages = self.client.status_service().watch(request).await?.into_inner();
        while let Some(message) = messages.message().await? {
            let rows = message.clusters.len() + message.deployments.len() + message.rollouts.len();
            // A snapshot counts once, at its end, for the changes that happened while it was sent.
            if message.synced || (!message.resume_token.is_empty() && rows + message.removed.len() > 0) {
                changed.notify_one();
            }
        }
        Ok(())
    }

    /// Renders the page and sends what differs from `shown`, or a keepalive if one is due.
    async fn update(&self, shown: &mut BTreeSet<String>, sent_at: &mut Option<Instant>) -> Option<Page> {
        let (page, error) = routes::render(&self.client, &self.location).await;
        if error.is_some_and(|error| routes::is_transient(&error) || error.code() == Code::Unauthenticated) {
            return None;
        }
        let versions: BTreeSet<String> = page.regions.iter().map(|region| region.version.clone()).collect();
        let event = if versions != *shown {
            let region = |Region { id, slot, version, html }: &Region| json!({"id": id, "slot": slot.id(), "html": (!shown.contains(version)).then_some(&html.0)});
            json!({"assets": *assets::VERSION, "regions": page.regions.iter().map(region).collect::<Vec<_>>()})
        } else if sent_at.is_none_or(|at| at.elapsed().as_secs() >= limits::CONSOLE_LIVE_IDLE_SECS) {
            json!({})
        } else {
            return Some(page);
        };
        self.out.send(Ok(format!("data: {event}\n\n"))).await.ok()?;
        (*shown, *sent_at) = (versions, Some(Instant::now()));
        Some(page)
    }
}
