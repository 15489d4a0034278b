//! Watches: a task per kind, which tells what it sees and begins anew when it is lost.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use kube::api::{Api, ApiResource, DynamicObject};
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{self, Error as WatchError, Event};
use proto_model::limits;
use serde_json::{Value as Json, json};
use spoke_core::port::{Depth, Failure, Kind, Live, OWNER_LABEL, Observation, Reason, Sink};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::cluster::Inner;
use crate::discovery::Resource;
use crate::failure::{self, Error, Subject, of_client, plain};

/// First wait after a watch was lost, in milliseconds; doubles each time.
const RETRY_MILLIS_MIN: u64 = 250;
/// How long a streamed list may be silent.
const SILENCE_MAX: Duration = Duration::from_millis(limits::STREAMED_LIST_SILENCE_MILLIS);
/// A page of a list is an answer like others.
const PAGE_TIME_MAX: Duration = Duration::from_secs(limits::API_REQUEST_SECS_MAX);
/// How often a watch goes on where it was although the server refuses it for now: about half a minute.
const STUMBLES_MAX: u32 = 7;
/// Retries of a paged list before it is reported. Few, because nothing is known about the kind meanwhile.
const LIST_RETRIES_MAX: u32 = 2;
/// How long a watch must last to reset the backoff. A server can allow every list and reject every watch.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// The watches that run.
pub(crate) struct Watches {
    running: Mutex<BTreeMap<Kind, Running>>,
    /// Whether the server streams initial lists; cleared by the first that does not.
    streaming: AtomicBool,
}

struct Running {
    depth: Depth,
    task: AbortHandle,
    /// Ends a wait between two tries.
    nudge: Arc<Notify>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Default for Watches {
    fn default() -> Self {
        Self { running: Mutex::default(), streaming: AtomicBool::new(true) }
    }
}

impl Watches {
    fn running(&self) -> MutexGuard<'_, BTreeMap<Kind, Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on these kinds, and no others, are watched.
    pub(crate) fn set(&self, inner: &Arc<Inner>, kinds: BTreeMap<Kind, Depth>, sink: &Sink) {
        let mut running = self.running();
        running.retain(|kind, watch| kinds.get(kind) == Some(&watch.depth));
        for (kind, depth) in kinds {
            running.entry(kind.clone()).or_insert_with(|| {
                let nudge = Arc::new(Notify::new());
                let (inner, sink, use_pages) = (inner.clone(), sink.clone(), AtomicBool::new(false));
                let watch = Watch { inner, kind, depth, sink, nudge: nudge.clone(), use_pages };
                let task = tokio::spawn(watch.run()).abort_handle();
                Running { depth, task, nudge }
            });
        }
    }

    /// The kind is there: a watch that waits to try again need not.
    pub(crate) fn nudge(&self, kind: &Kind) {
        if let Some(watch) = self.running().get(kind) {
            watch.nudge.notify_one();
        }
    }

    /// Ends all watches.
    pub(crate) fn stop(&self) {
        self.running().clear();
    }
}

/// The watch of one kind.
struct Watch {
    inner: Arc<Inner>,
    kind: Kind,
    depth: Depth,
    sink: Sink,
    nudge: Arc<Notify>,
    /// Set once a streamed list of this kind has failed. API servers on an old etcd answer with error 500, and some
    /// aggregated ones never send the bookmark that ends the list.
    use_pages: AtomicBool,
}

/// What a watch delivers: metadata, and the whole object where that was asked for.
type Item = (Json, Option<Arc<Json>>);

/// Why a watch ended.
enum End {
    /// It restarts without reporting a failure.
    Again,
    /// It was lost; whether all objects had been told before.
    Lost(Failure, bool),
}

impl Watch {
    async fn run(self) {
        let mut attempt = 0;
        let mut logged = None;
        loop {
            let started = Instant::now();
            // A watch that grew old begins anew: should it have lost something without a word, it is told now.
            let ended = tokio::time::timeout(age(), self.once()).await;
            let (failure, listed) = match ended.unwrap_or(End::Again) {
                End::Again => {
                    tokio::time::sleep(wait(0, limits::WATCH_RETRY_MILLIS_MAX, None)).await;
                    continue;
                }
                End::Lost(failure, listed) => (failure, listed),
            };
            let was_stable = listed && started.elapsed() >= STABLE_AFTER;
            attempt = if was_stable { 0 } else { attempt + 1 };
            if logged.replace(failure.reason) != Some(failure.reason) || was_stable {
                tracing::warn!(kind = %self.kind.kind, error = %failure.message, "watch failed; retrying with backoff");
            }
            // A right that is missing is given by somebody: it is not worth a request every few seconds until then.
            let most = match failure.reason {
                Reason::Forbidden => limits::WATCH_FORBIDDEN_MILLIS_MAX,
                _ => limits::WATCH_RETRY_MILLIS_MAX,
            };
            let wait = wait(attempt, most, failure.retry_after_millis);
            (self.sink)(Observation::Lost { kind: self.kind.clone(), failure });
            // Either is a reason to try again.
            let _ = tokio::time::timeout(wait, self.nudge.notified()).await;
        }
    }

    async fn once(&self) -> End {
        let resource = match self.inner.discovery.find_served(&self.inner.api, &self.kind).await {
            Ok(resource) => resource,
            Err(failure) => return End::Lost(failure, false),
        };
        let streaming = self.inner.watches.streaming.load(Ordering::Relaxed) && !self.use_pages.load(Ordering::Relaxed);
        let mut config = watcher::Config::default().labels(OWNER_LABEL).timeout(limits::WATCH_REQUEST_SECS);
        if streaming {
            config = config.streaming_lists();
        }
        let target = api_resource(&resource);
        let client = self.inner.api.client();
        match self.depth {
            Depth::Metadata => {
                let api: Api<PartialObjectMeta<DynamicObject>> = Api::all_with(client, &target);
                let stream = watcher::watcher(api, config);
                self.follow(&resource, streaming, stream, |object| (json!(object.metadata), None)).await
            }
            Depth::Whole => {
                let api: Api<DynamicObject> = Api::all_with(client, &target);
                let api_version = target.api_version.clone();
                let kind = target.kind.clone();
                let whole = move |object: DynamicObject| {
                    let metadata = json!(object.metadata);
                    let mut whole = object.data;
                    whole["apiVersion"] = api_version.as_str().into();
                    whole["kind"] = kind.as_str().into();
                    whole["metadata"] = metadata.clone();
                    (metadata, Some(Arc::new(whole)))
                };
                self.follow(&resource, streaming, watcher::watcher(api, config), whole).await
            }
        }
    }

    /// Tells what a stream brings until it is lost.
    async fn follow<K>(
        &self,
        resource: &Resource,
        streaming: bool,
        stream: impl Stream<Item = Result<Event<K>, WatchError>>,
        read: impl Fn(K) -> Item,
    ) -> End {
        let mut stream = pin!(stream);
        let (mut started, mut listed) = (false, false);
        let mut stumbles = 0;
        loop {
            let patience = match listed {
                true => Duration::MAX,
                false if streaming => SILENCE_MAX,
                false => PAGE_TIME_MAX,
            };
            let Ok(next) = tokio::time::timeout(patience, stream.next()).await else {
                if !streaming {
                    let why = format!("the list of {} had no answer in {} s", resource.named(), patience.as_secs());
                    return End::Lost(plain(Reason::Unreachable, why), listed);
                }
                return self.fall_back_to_pages("the server stopped sending before the end of the list");
            };
            let Some(event) = next else { break };
            let error = match event {
                // The watcher restarts a stream that closed early, without an error or a delay.
                Ok(Event::Init) if streaming && started => {
                    return self.fall_back_to_pages("the server closed the stream early");
                }
                Ok(event) => {
                    started = true;
                    // Each retry of a list repeats these events, so they are no sign of recovery.
                    if !matches!(event, Event::Init | Event::InitApply(_)) {
                        stumbles = 0;
                    }
                    listed |= matches!(event, Event::InitDone);
                    self.tell(event, &resource.kind, &read);
                    continue;
                }
                Err(error) => error,
            };
            if listed && is_expired(&error) {
                return End::Again;
            }
            let failure = self.failure(&error, resource);
            if streaming && !listed {
                if is_refused(&error) {
                    self.inner.watches.streaming.store(false, Ordering::Relaxed);
                }
                tokio::time::sleep(Duration::from_millis(failure.retry_after_millis.unwrap_or(0))).await;
                return self.fall_back_to_pages(&failure.message);
            }
            // Another version may be served in place of this one.
            if listed && failure.reason == Reason::NoSuchKind {
                return End::Again;
            }
            // It is taken up where it broke: a server that has too much to do is not asked for all objects anew.
            if stumbles >= retries_max(failure.reason, listed) {
                return End::Lost(failure, listed);
            }
            tokio::time::sleep(wait(stumbles, limits::WATCH_RETRY_MILLIS_MAX, failure.retry_after_millis)).await;
            stumbles += 1;
        }
        End::Lost(plain(Reason::Server, format!("the watch of {} ended", resource.named())), listed)
    }

    fn fall_back_to_pages(&self, cause: &str) -> End {
        tracing::info!(kind = %self.kind.kind, cause, "streamed list failed; using paged lists");
        self.use_pages.store(true, Ordering::Relaxed);
        End::Again
    }

    /// `served`: the kind at the version at which it is watched.
    fn tell<K>(&self, event: Event<K>, served: &Kind, read: &impl Fn(K) -> Item) {
        (self.sink)(match event {
            Event::Init => Observation::Restarted(self.kind.clone()),
            Event::InitDone => Observation::Listed(self.kind.clone()),
            Event::InitApply(object) | Event::Apply(object) => {
                let (metadata, whole) = read(object);
                Observation::Seen(Live::read(served, &metadata, whole))
            }
            Event::Delete(object) => {
                let live = Live::read(served, &read(object).0, None);
                Observation::Gone { identity: live.identity, uid: live.uid }
            }
        });
    }

    fn failure(&self, error: &WatchError, resource: &Resource) -> Failure {
        let error = match error {
            WatchError::InitialListFailed(error)
            | WatchError::WatchStartFailed(error)
            | WatchError::WatchFailed(error) => of_client(error),
            WatchError::WatchError(status) => {
                Error::Refused(failure::Refusal { code: status.code, status: json!(status), retry_after_secs: None })
            }
            WatchError::NoResourceVersion => Error::Failed(plain(Reason::Server, "the answer has no resourceVersion")),
        };
        let subject = Subject { verb: "watch", resource: resource.named(), ..Subject::default() };
        self.inner.failed(error, &subject, resource)
    }
}

/// Consecutive retries before a failure is reported.
fn retries_max(reason: Reason, listed: bool) -> u32 {
    match reason {
        Reason::Throttled | Reason::Server if listed => STUMBLES_MAX,
        Reason::Throttled | Reason::Server => LIST_RETRIES_MAX,
        Reason::Unreachable => 1,
        _ => 0,
    }
}

fn api_resource(resource: &Resource) -> ApiResource {
    let kind = &resource.kind;
    let group = &kind.kind.group;
    ApiResource {
        group: group.clone(),
        version: kind.version.clone(),
        api_version: resource.api_version(),
        kind: kind.kind.kind.clone(),
        plural: resource.plural.clone(),
    }
}

fn code(error: &WatchError) -> Option<u16> {
    match error {
        WatchError::WatchError(status) => Some(status.code),
        WatchError::InitialListFailed(kube::Error::Api(status))
        | WatchError::WatchStartFailed(kube::Error::Api(status))
        | WatchError::WatchFailed(kube::Error::Api(status)) => Some(status.code),
        _ => None,
    }
}

/// What the watch would go on from is too old.
fn is_expired(error: &WatchError) -> bool {
    matches!(error, WatchError::WatchError(status) if status.code == 410)
}

/// The server does not know how to stream an initial list.
fn is_refused(error: &WatchError) -> bool {
    matches!(code(error), Some(400 | 422))
}

/// How long a watch goes on: ten thousand spokes that start together are not told everything together.
fn age() -> Duration {
    Duration::from_millis(rand::random_range(limits::WATCH_AGE_MILLIS_MAX / 2..=limits::WATCH_AGE_MILLIS_MAX))
}

/// Exponential with full jitter, so that many watches do not come back at once.
fn wait(attempt: u32, most_millis: u64, asked_millis: Option<u64>) -> Duration {
    let most = RETRY_MILLIS_MIN.saturating_mul(1 << attempt.min(12)).min(most_millis);
    let jittered = rand::random_range(most / 2..=most);
    Duration::from_millis(jittered.max(asked_millis.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
    use std::convert::Infallible;
    use std::sync::atomic::AtomicUsize;

    use http::{Request, Response};
    use kube::Client;
    use kube::client::Body;
    use proto_model::GroupKind;
    use tokio::sync::mpsc;

    use super::*;

    fn kinds() -> Json {
        let kind = json!({"name": "configmaps", "kind": "ConfigMap", "namespaced": true});
        json!({"kind": "APIResourceList", "groupVersion": "v1", "resources": [kind]})
    }

    /// An API server with one kind, no objects of it and nothing to tell.
    async fn answer(request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let answer = match request.uri().query() {
            None => kinds(),
            Some(query) if query.contains("sendInitialEvents=true") => {
                assert!(query.contains(&format!("timeoutSeconds={}", limits::WATCH_REQUEST_SECS)), "{query}");
                let end = json!({"resourceVersion": "7", "annotations": {"k8s.io/initial-events-end": "true"}});
                json!({"type": "BOOKMARK", "object": {"apiVersion": "v1", "kind": "ConfigMap", "metadata": end}})
            }
            Some(_) => std::future::pending().await,
        };
        Ok(Response::new(Body::from(format!("{answer}\n").into_bytes())))
    }

    /// The same, which never says that a streamed list is whole; a page of a list is.
    async fn answer_without_end(request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let answer = match request.uri().query() {
            None => kinds(),
            Some(query) if !query.contains("watch=true") => {
                json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                    "metadata": {"resourceVersion": "7"}, "items": []})
            }
            Some(_) => std::future::pending().await,
        };
        Ok(Response::new(Body::from(answer.to_string().into_bytes())))
    }

    /// Watches ConfigMaps at a server; when was told what.
    fn watched(client: Client) -> (Arc<Inner>, Kind, mpsc::UnboundedReceiver<(Instant, Observation)>) {
        let inner = Arc::new(Inner::new(client, std::path::PathBuf::new()));
        let (sender, told) = mpsc::unbounded_channel();
        let sink: Sink = Arc::new(move |seen| drop(sender.send((Instant::now(), seen))));
        let maps = Kind { kind: GroupKind::of("v1", "ConfigMap"), version: "v1".into() };
        inner.watches.set(&inner, BTreeMap::from([(maps.clone(), Depth::Metadata)]), &sink);
        (inner, maps, told)
    }

    #[tokio::test(start_paused = true)]
    async fn a_streamed_list_without_an_end_is_asked_for_by_pages() {
        let start = Instant::now();
        let (inner, maps, mut told) = watched(Client::new(tower::service_fn(answer_without_end), "default"));
        loop {
            let (at, seen) = told.recv().await.unwrap();
            if seen == Observation::Listed(maps.clone()) {
                assert!(at.duration_since(start) < SILENCE_MAX * 2);
                break;
            }
            assert_eq!(seen, Observation::Restarted(maps.clone()));
        }
        inner.watches.stop();
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_that_is_never_answered_is_asked_for_again() {
        let lists = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&lists);
        let server = move |request: Request<Body>| {
            let counted = Arc::clone(&counted);
            async move {
                if request.uri().query().is_none() {
                    return Ok::<_, Infallible>(Response::new(Body::from(kinds().to_string().into_bytes())));
                }
                counted.fetch_add(1, Ordering::Relaxed);
                std::future::pending().await
            }
        };
        let (inner, _, _told) = watched(Client::new(tower::service_fn(server), "default"));
        inner.watches.streaming.store(false, Ordering::Relaxed);
        tokio::time::sleep(PAGE_TIME_MAX * 10).await;
        assert!(lists.load(Ordering::Relaxed) > 2);
        inner.watches.stop();
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_that_grew_old_begins_anew() {
        let start = Instant::now();
        let (inner, maps, mut told) = watched(Client::new(tower::service_fn(answer), "default"));
        for begun in 0..3 {
            let (at, seen) = told.recv().await.unwrap();
            assert_eq!(seen, Observation::Restarted(maps.clone()));
            assert_eq!(told.recv().await.unwrap().1, Observation::Listed(maps.clone()));
            let age = u64::try_from(at.duration_since(start).as_millis()).unwrap();
            let (least, most) = (limits::WATCH_AGE_MILLIS_MAX / 2, limits::WATCH_AGE_MILLIS_MAX + 1_000);
            assert!((begun * least..=begun * most).contains(&age), "{age}");
        }
        inner.watches.stop();
    }

    /// The same, which lets nobody watch.
    async fn refuse(request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let (code, answer) = match request.uri().query() {
            None => (200, kinds()),
            Some(_) => (403, json!({"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403})),
        };
        let mut response = Response::new(Body::from(answer.to_string().into_bytes()));
        *response.status_mut() = http::StatusCode::from_u16(code).unwrap();
        Ok(response)
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_without_the_right_is_tried_ever_more_slowly() {
        let (inner, _, mut told) = watched(Client::new(tower::service_fn(refuse), "default"));
        tokio::time::sleep(Duration::from_secs(4 * 3600)).await;
        let mut tries = 0;
        while let Ok((_, seen)) = told.try_recv() {
            tries +=
                u32::from(matches!(seen, Observation::Lost { failure, .. } if failure.reason == Reason::Forbidden));
        }
        assert!((24..=60).contains(&tries), "{tries} tries in four hours");
        inner.watches.stop();
    }

    fn status(code: u16) -> Json {
        json!({"kind": "Status", "status": "Failure", "message": "injected fault", "code": code})
    }

    /// Watches for ten minutes while queries that contain `pattern` get the given response. Returns the number of
    /// those requests, and all observations.
    async fn watch_with_fault(pattern: &'static str, code: u16, body: String) -> (usize, Vec<Observation>) {
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        let server = move |request: Request<Body>| {
            let (counter, body) = (Arc::clone(&counter), body.clone());
            async move {
                if !request.uri().query().is_some_and(|query| query.contains(pattern)) {
                    return answer_without_end(request).await;
                }
                counter.fetch_add(1, Ordering::Relaxed);
                // Lets the paused clock advance even if the watch retries without a delay.
                tokio::time::sleep(Duration::from_millis(50)).await;
                Ok(Response::builder().status(code).body(Body::from(body.into_bytes())).unwrap())
            }
        };
        let (inner, _, mut told) = watched(Client::new(tower::service_fn(server), "default"));
        tokio::time::sleep(Duration::from_secs(600)).await;
        inner.watches.stop();
        let observations = std::iter::from_fn(|| told.try_recv().ok()).map(|(_, seen)| seen).collect();
        (requests.load(Ordering::Relaxed), observations)
    }

    #[tokio::test(start_paused = true)]
    async fn any_failure_of_a_streamed_list_falls_back_to_pages() {
        let event = |code| (200, format!("{}\n", json!({"type": "ERROR", "object": status(code)})));
        let closed_early = (200, String::new());
        for (code, body) in [event(500), event(410), (500, status(500).to_string()), closed_early] {
            let (requests, seen) = watch_with_fault("sendInitialEvents", code, body.clone()).await;
            // An early close shows only when the watcher has sent its second request.
            assert_eq!(requests, if body.is_empty() { 2 } else { 1 }, "{body}");
            assert!(matches!(seen.last(), Some(Observation::Listed(_))), "{body}: {seen:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn persistent_failures_are_reported_and_back_off() {
        for (pattern, code, requests_max) in [("labelSelector", 500, 140), ("watch=true", 403, 20)] {
            let (requests, seen) = watch_with_fault(pattern, code, status(code).to_string()).await;
            assert!((5..requests_max).contains(&requests), "{code}: {requests} requests");
            assert!(seen.iter().any(|one| matches!(one, Observation::Lost { .. })), "{code}: {seen:?}");
        }
    }
}
