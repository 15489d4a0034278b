//! Streams the regions of a page that change, as server-sent events.
//!
//! A watch and a probe only signal that the page may have changed. It is then rendered again, with a pause that grows
//! with the cost of rendering, so a busy fleet neither floods the browser nor occupies the hub.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use proto_wire::status::WatchRequest;
use serde_json::json;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::client::{Client, Result};
use crate::location::Location;
use crate::page::{Page, Region};
use crate::{Session, assets, limits, routes};

type Sender = mpsc::Sender<Result<String, Infallible>>;

/// The pause after a rendering, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 2;
const KEEPALIVE: Duration = Duration::from_secs(limits::CONSOLE_LIVE_KEEPALIVE_SECS);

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
    let shown = Shown {
        versions: request.get("have").split('.').map(str::to_owned).collect(),
        sent_at: None,
        has_countdown: false,
    };
    let (out, events) = mpsc::channel(1);
    let (client, prober) = (Client::new(session.clone()), Client::new(session));
    let stream = Stream { client, prober, location: Location::parse(request.get("page")), out };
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

/// The version of the page that the browser shows.
struct Shown {
    /// The versions of the page's regions.
    versions: BTreeSet<String>,
    sent_at: Option<Instant>,
    has_countdown: bool,
}

struct Stream {
    client: Client,
    /// A client of its own, so that a probe does not take the page's note about a lost leader.
    prober: Client,
    location: Location,
    out: Sender,
}

impl Stream {
    /// Ends if the session ends or this replica cannot answer. The browser then keeps its data and reconnects.
    async fn run(&self, mut shown: Shown) -> Option<()> {
        let watch = self.update(&mut shown).await?.watch;
        let (changed, is_watching) = (Notify::new(), AtomicBool::new(watch.is_some()));
        let watching = async {
            if let Some(request) = watch
                && let Err(error) = self.signal_changes(request, &changed).await
                && matches!(error.code(), Code::Unavailable | Code::Unauthenticated)
            {
                return None;
            }
            is_watching.store(false, Ordering::Relaxed);
            std::future::pending().await
        };
        let probing = async {
            let mut last = self.probe().await?;
            loop {
                sleep(Duration::from_millis(limits::CONSOLE_LIVE_POLL_MILLIS)).await;
                let before = std::mem::replace(&mut last, self.probe().await?);
                if before != last || !is_watching.load(Ordering::Relaxed) {
                    changed.notify_one();
                }
            }
        };
        tokio::select! {
            ended = watching => ended,
            ended = probing => ended,
            ended = self.refresh(&mut shown, &changed) => ended,
        }
    }

    async fn refresh(&self, shown: &mut Shown, changed: &Notify) -> Option<()> {
        let mut start = Instant::now();
        loop {
            let is_due = timeout(KEEPALIVE, changed.notified()).await.is_ok() || shown.has_countdown;
            if !is_due && start.elapsed().as_secs() < limits::CONSOLE_LIVE_IDLE_SECS {
                self.send(shown, &json!({})).await?;
                continue;
            }
            start = Instant::now();
            self.update(shown).await?;
            let pause = Duration::from_millis(limits::CONSOLE_LIVE_PAUSE_MILLIS_MIN);
            sleep((start.elapsed() * PAUSE_FACTOR).clamp(pause, KEEPALIVE)).await;
        }
    }

    /// A cheap sample of what no watch reports: log entries such as actions, fetch errors, and the loss of the leader.
    async fn probe(&self) -> Option<(u64, Vec<String>, bool)> {
        let found = timeout(2 * KEEPALIVE, self.prober.sources()).await.ok()?.ok()?;
        let errors = found.sources.into_iter().map(|source| source.error).collect();
        Some((found.applied_index, errors, self.prober.take_leaderless()))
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
    async fn update(&self, shown: &mut Shown) -> Option<Page> {
        let (page, error) = routes::render(&self.client, &self.location).await;
        if error.is_some_and(|error| routes::is_transient(&error) || error.code() == Code::Unauthenticated) {
            return None;
        }
        shown.has_countdown = page.has_countdown;
        let versions: BTreeSet<String> = page.regions.iter().map(|region| region.version.clone()).collect();
        if versions != shown.versions {
            let region = |Region { id, slot, version, html }: &Region| {
                let html = (!shown.versions.contains(version)).then_some(&html.0);
                json!({"id": id, "slot": slot.id(), "html": html})
            };
            let regions: Vec<_> = page.regions.iter().map(region).collect();
            self.send(shown, &json!({"assets": *assets::VERSION, "regions": regions})).await?;
            shown.versions = versions;
        } else if shown.sent_at.is_none_or(|at| at.elapsed() >= KEEPALIVE) {
            self.send(shown, &json!({})).await?;
        }
        Some(page)
    }

    async fn send(&self, shown: &mut Shown, event: &serde_json::Value) -> Option<()> {
        shown.sent_at = Some(Instant::now());
        self.out.send(Ok(format!("data: {event}\n\n"))).await.ok()
    }
}
