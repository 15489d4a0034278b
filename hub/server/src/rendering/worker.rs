//! Renders the inputs of bundles concurrently and stores the results.
//!
//! A hanging rendering must not block other bundles, so each bundle starts with a single input, and slow renderings
//! give up their slot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::join_all;
use hub_core::desired::lock::{LOCK_FILE, Origin};
use hub_core::desired::{RenderInput, Rendering};
use hub_core::source::catalog::Defect;
use hub_core::source::tree::Snapshot;
use hub_render::{Rendered, Unrendered};
use hub_store::Kind;
use proto_model::{Digest, Object};
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
use tokio::task::spawn_blocking;

use super::jobs::{Teller, Wanted};
use super::scheduler::Turns;
use crate::app::Hub;
use crate::fetch_limiter::Room;
use crate::storage::body_cache::Bodies;

pub(super) enum Became {
    /// Success, with notes.
    Rendered(Rendering, Vec<Defect>),
    /// A permanent error in the input.
    Defective(Vec<Defect>),
    /// An error that may go away on retry. The list is empty if the rendering was not started.
    Passing(Vec<Defect>),
}

impl From<Unrendered> for Became {
    fn from(unrendered: Unrendered) -> Self {
        let Unrendered { defects, passes } = unrendered;
        if passes { Self::Passing(defects) } else { Self::Defective(defects) }
    }
}

type Fetched = Result<(), String>;

/// A remote chart: its origin, the name of its credentials and its expected digest.
type Fetch = (Origin, Option<String>, Digest);

/// State shared by all batches of one job.
#[derive(Default)]
pub(super) struct Round {
    /// Bundles in which an input ran out of time or memory, or lacked its chart. Their other inputs would fail too.
    stuck: Mutex<BTreeSet<String>>,
    /// Each remote chart is fetched once per job, even if that fails.
    charts: Mutex<BTreeMap<Vec<Fetch>, Arc<OnceCell<Fetched>>>>,
}

type Act<T> = Box<dyn Fn(&RenderInput) -> T + Send + Sync>;

/// The blocking steps of a rendering; tests replace them.
pub(super) struct Means {
    /// Whether the input's charts are already cached.
    pub(super) is_here: Act<bool>,
    /// Downloads its charts.
    pub(super) fetch: Act<Fetched>,
    /// Returns `None` if the rendering was cancelled.
    pub(super) render: Act<Option<Became>>,
}

impl Means {
    pub(super) fn of(hub: Arc<Hub>, files: Snapshot, wanted: Wanted) -> Self {
        let (fetcher, checker) = (Arc::clone(&hub), Arc::clone(&hub));
        let render = move |input: &RenderInput| {
            let is_wanted = || wanted.has(&input.digest) && !*hub.stop.borrow();
            if !is_wanted() {
                return None;
            }
            let run = || {
                hub.metrics.renderings.inc();
                hub.renderer.render(input, |path| files.read(path).cloned(), &is_wanted)
            };
            let rendered = match input.instance.as_ref().map(|instance| super::instances::load(instance, &hub.bodies)) {
                None => run(),
                Some(Some((template, previous))) => {
                    hub_render::instantiate(input, &template, &previous, || Ok(run()?.generated))
                }
                Some(None) => {
                    return Some(broke(input, "this replica is still fetching the cluster's generated values".into()));
                }
            };
            let became = match rendered {
                Ok(mut rendered) => {
                    let notes = std::mem::take(&mut rendered.notes);
                    let stored = store(rendered, &hub.bodies);
                    stored.map_or_else(|reason| broke(input, reason), |rendering| Became::Rendered(rendering, notes))
                }
                Err(unrendered) => unrendered.into(),
            };
            // A transient failure may be the result of the cancellation itself.
            (is_wanted() || !matches!(became, Became::Passing(_))).then_some(became)
        };
        Self {
            is_here: Box::new(move |input| checker.renderer.is_here(input)),
            fetch: Box::new(move |input| fetcher.renderer.fetch(input)),
            render: Box::new(render),
        }
    }
}

/// A batch whose files are in memory.
pub(super) struct Part {
    pub(super) round: Arc<Round>,
    pub(super) means: Means,
    pub(super) turns: Arc<Turns>,
    /// Limits chart downloads.
    pub(super) fetches: Arc<Room>,
    pub(super) teller: Arc<Teller<Became>>,
    /// The source's and the hub's memory permits for the files.
    pub(super) _room: [Option<OwnedSemaphorePermit>; 2],
}

/// Renders a bundle's first input, and then the others concurrently.
pub(super) async fn bundle(part: Arc<Part>, inputs: Vec<RenderInput>) {
    let mut inputs = inputs.into_iter();
    if let Some(first) = inputs.next() {
        one(&part, first).await;
    }
    join_all(inputs.map(|input| one(&part, input))).await;
}

async fn one(part: &Arc<Part>, input: RenderInput) {
    match part.fetched(&input).await {
        None => return part.teller.skip(input.digest),
        Some(Err(message)) => return part.tell(input, Became::Passing(vec![at(LOCK_FILE, message)])),
        Some(Ok(())) => {}
    }
    let slot = part.turns.begin(&input.bundle).await;
    if !part.is_wanted(&input) {
        return part.teller.skip(input.digest);
    }
    if lock(&part.round.stuck).contains(&input.bundle) {
        return part.tell(input, Became::Passing(Vec::new()));
    }
    let (means, rendered) = (Arc::clone(part), input.clone());
    match slot.over(spawn_blocking(move || (means.means.render)(&rendered))).await {
        Ok(Some(became)) => part.tell(input, became),
        Ok(None) => part.teller.skip(input.digest),
        Err(_) => {
            let became = broke(&input, crate::sources::panicked("rendering"));
            part.tell(input, became);
        }
    }
}

/// A failure caused by this hub instead of the input.
pub(super) fn broke(input: &RenderInput, reason: String) -> Became {
    Became::Passing(vec![at(&input.path, reason)])
}

fn at(file: &str, message: String) -> Defect {
    Defect { file: file.to_owned(), line: 0, message, bundle: None, note: false }.shown()
}

impl Part {
    fn is_wanted(&self, input: &RenderInput) -> bool {
        self.teller.wanted.has(&input.digest)
    }

    fn tell(&self, input: RenderInput, became: Became) {
        if matches!(became, Became::Passing(_)) {
            lock(&self.round.stuck).insert(input.bundle.clone());
        }
        self.teller.tell(input, became);
    }

    /// Downloads an input's charts if needed; `None` if it was cancelled. Other inputs that need the same charts wait
    /// without taking a render slot.
    async fn fetched(self: &Arc<Self>, input: &RenderInput) -> Option<Fetched> {
        let archives = input.archives();
        let Some((origin, ..)) = archives.first() else { return Some(Ok(())) };
        let (run, one) = (Arc::clone(self), input.clone());
        // If the check panics, download.
        if spawn_blocking(move || (run.means.is_here)(&one)).await.unwrap_or(false) {
            return Some(Ok(()));
        }
        let chart =
            archives.iter().map(|&(origin, name, digest)| (origin.clone(), name.map(str::to_owned), digest)).collect();
        let slot = Arc::clone(lock(&self.round.charts).entry(chart).or_default());
        let fetch = || async {
            let _permit = self.fetches.enter(&origin.host()).await;
            if !self.is_wanted(input) {
                return Err(());
            }
            let (part, input) = (Arc::clone(self), input.clone());
            let fetching = spawn_blocking(move || (part.means.fetch)(&input));
            Ok(fetching.await.unwrap_or_else(|_| Err(crate::sources::panicked("fetching a chart"))))
        };
        slot.get_or_try_init(fetch).await.ok().cloned()
    }
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

fn store(rendered: Rendered, bodies: &Bodies) -> Result<Rendering, String> {
    let list = rendered.variant.encode();
    let variant = Digest::of(&list);
    let mut put: Vec<(Digest, Kind, &[u8])> = rendered
        .objects
        .iter()
        .zip(&rendered.meta.objects)
        .map(|(object, meta): (&Object, _)| {
            let is_secret = meta.identity.kind.is("", "Secret");
            (object.digest, if is_secret { Kind::Secret } else { Kind::Object }, &*object.body)
        })
        .collect();
    put.push((variant, Kind::Variant, &list));
    bodies.put(&put).map_err(|error| error.to_string())?;
    Ok(Rendering { variant, meta: Arc::new(rendered.meta) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use hub_core::desired::{Chart, Helm, How};

    use super::super::jobs::{Came, UnderWay};
    use super::*;

    fn input(bundle: &str, combination: u8, chart: Option<&str>) -> RenderInput {
        let origin = |chart: &str| Origin { repo: None, oci: None, chart: chart.to_owned(), version: "1".into() };
        let how = chart.map_or(How::Manifests, |chart| {
            let chart = Chart::Archive { origin: Box::new(origin(chart)), credentials: None, digest: Digest::of(b"x") };
            How::Helm(Box::new(Helm { chart, ..Helm::default() }))
        });
        let digest = Digest::of(&[bundle.as_bytes(), &[combination]].concat());
        RenderInput { digest, bundle: bundle.into(), how, ..RenderInput::default() }
    }

    /// The outcome of each input, in order.
    async fn words(
        inputs: Vec<RenderInput>,
        fetch: impl Fn(&RenderInput) -> Fetched + Send + Sync + 'static,
        render: impl Fn(&RenderInput) -> Option<Became> + Send + Sync + 'static,
    ) -> Vec<&'static str> {
        let mut under_way = UnderWay::default();
        under_way.want(inputs.iter().map(|input| input.digest).collect());
        let mut teller = None;
        under_way.begin(inputs.iter().map(|input| input.digest), |given| teller = Some(given));
        let means = Means { is_here: Box::new(|_| false), fetch: Box::new(fetch), render: Box::new(render) };
        let (round, turns, fetches) = (Arc::default(), Arc::default(), Arc::default());
        let part = Part { round, means, turns, fetches, teller: Arc::new(teller.unwrap()), _room: [None, None] };
        let part = Arc::new(part);
        let mut bundles: BTreeMap<String, Vec<RenderInput>> = BTreeMap::new();
        inputs.iter().for_each(|input| bundles.entry(input.bundle.clone()).or_default().push(input.clone()));
        join_all(bundles.into_values().map(|inputs| bundle(Arc::clone(&part), inputs))).await;
        drop(part);
        let mut outcomes = BTreeMap::new();
        while let Some(Came::Over(finished)) = under_way.next_now() {
            let label = match finished.1 {
                Became::Rendered(..) => "rendered",
                Became::Defective(_) => "defective",
                Became::Passing(defects) if defects.is_empty() => "not started",
                Became::Passing(_) => "transient",
            };
            outcomes.insert(finished.0.digest, label);
        }
        inputs.iter().map(|input| outcomes.get(&input.digest).copied().unwrap_or("nothing")).collect()
    }

    /// A chart that loops must not cost a minute of CPU for each of a thousand inputs.
    #[tokio::test]
    async fn transient_failure_skips_only_its_own_bundle() {
        let defect = || Defect { file: "f".into(), line: 0, message: "too long".into(), bundle: None, note: false };
        let started = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&started);
        let render = move |input: &RenderInput| {
            counted.fetch_add(1, Ordering::Relaxed);
            Some(match &*input.bundle {
                "slow" => Became::Passing(vec![defect()]),
                "bad" => Became::Defective(vec![defect()]),
                _ => Became::Rendered(Rendering { variant: Digest::default(), meta: Arc::default() }, Vec::new()),
            })
        };
        let inputs = ["slow", "bad", "good"].iter().flat_map(|name| (0..3).map(|at| input(name, at, None))).collect();
        let expected = ["transient", "not started", "not started", "defective", "defective", "defective"];
        assert_eq!(words(inputs, |_| Ok(()), render).await, [&expected[..], &["rendered"; 3]].concat());
        assert_eq!(started.load(Ordering::Relaxed), 7);
    }

    #[tokio::test]
    async fn fetches_each_chart_once_per_job() {
        let fetch_count = Arc::new(AtomicUsize::new(0));
        let of = |inputs| {
            let fetch_count = Arc::clone(&fetch_count);
            let fetch = move |_: &RenderInput| {
                fetch_count.fetch_add(1, Ordering::Relaxed);
                Err("no answer".to_owned())
            };
            words(inputs, fetch, |_| None)
        };
        let same = (0..20).map(|at| input(&format!("b{at}"), 0, Some("web"))).collect();
        assert_eq!(of(same).await, ["transient"; 20]);
        assert_eq!(fetch_count.load(Ordering::Relaxed), 1);
        of(vec![input("b", 0, Some("web")), input("b", 1, Some("db")), input("c", 0, Some("db"))]).await;
        assert_eq!(fetch_count.load(Ordering::Relaxed), 3);
    }
}
