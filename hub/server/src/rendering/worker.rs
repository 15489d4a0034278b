//! Renders the inputs of bundles concurrently and stores the results.
//!
//! A hanging rendering must not block other bundles, so each bundle starts with a single input, and slow renderings
//! give up their slot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt as _};
use hub_desired::desired::lock::{LOCK_FILE, Origin};
use hub_desired::desired::{RenderFailure, RenderInput, Rendering};
use hub_desired::source::catalog::{Defect, DefectReason};
use hub_desired::source::tree::Snapshot;
use hub_render::{RenderError, Rendered};
use hub_store::{Kind, StoreError};
use parking_lot::Mutex;
use proto_model::{Digest, Object};
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
use tokio::task::spawn_blocking;
use tracing::debug;

use super::RenderService;
use super::jobs::{Reporter, Wanted};
use super::scheduler::Scheduler;
use crate::fetch_limiter::FetchLimiter;
use crate::runtime::panicked;
use crate::storage::BodyCache;

pub(super) enum RenderOutcome {
    /// Success, with notes.
    Rendered(Rendering, Vec<Defect>),
    /// A permanent error in the input.
    Defective(RenderFailure),
    /// An error that may go away on retry. The list is empty if the rendering was not started.
    Transient(Vec<Defect>),
}

impl From<RenderError> for RenderOutcome {
    fn from(unrendered: RenderError) -> Self {
        let RenderError { defects, is_transient, refused } = unrendered;
        if is_transient { Self::Transient(defects) } else { Self::Defective(RenderFailure { defects, refused }) }
    }
}

type Fetched = Result<(), RenderError>;

/// A remote chart: its origin, the name of its credentials and its expected digest.
type Fetch = (Origin, Option<String>, Digest);

/// State shared by all batches of one job.
#[derive(Default)]
pub(super) struct JobState {
    /// Bundles in which an input ran out of time or memory, or lacked its chart. Their other inputs would fail too.
    blocked: Mutex<BTreeSet<String>>,
    /// Each remote chart is fetched once per job, even if that fails.
    charts: Mutex<BTreeMap<Vec<Fetch>, Arc<OnceCell<Fetched>>>>,
}

type Step<T> = Box<dyn Fn(&RenderInput) -> T + Send + Sync>;

/// The blocking steps of a rendering; tests replace them.
pub(super) struct RenderSteps {
    /// Whether the input's charts are already cached.
    pub(super) is_cached: Step<bool>,
    /// Downloads its charts.
    pub(super) fetch: Step<Fetched>,
    /// Returns `None` if the rendering was cancelled.
    pub(super) render: Step<Option<RenderOutcome>>,
}

impl RenderSteps {
    pub(super) fn of(service: Arc<RenderService>, files: Snapshot, wanted: Wanted) -> Self {
        let (fetcher, checker) = (Arc::clone(&service), Arc::clone(&service));
        let render = move |input: &RenderInput| {
            let is_wanted = || wanted.has(&input.digest) && !*service.stop.borrow();
            if !is_wanted() {
                return None;
            }
            let run = || {
                service.metrics.renderings.inc();
                service.renderer.render(input, |path| files.read(path).cloned(), &is_wanted)
            };
            let rendered = match &input.instance {
                Some(instance) if !input.is_late_check() => super::instances::fill(&service, input, instance, run),
                _ => Some(run()),
            };
            let Some(rendered) = rendered else {
                let reason = "this replica is still fetching the cluster's generated values";
                return Some(internal_failure(input, reason.into()));
            };
            service.metrics.helm_runs.inc_by(service.renderer.programs.take_helm_runs());
            let outcome = match rendered {
                Ok(_) if input.is_late_check() => passed_check(input, &service.bodies),
                Ok(mut rendered) => {
                    let notes = std::mem::take(&mut rendered.notes);
                    let stored = store(rendered, &service.bodies);
                    stored.map_or_else(
                        |error| internal_failure(input, error.to_string()),
                        |rendering| RenderOutcome::Rendered(rendering, notes),
                    )
                }
                Err(unrendered) => unrendered.into(),
            };
            // A transient failure may be the result of the cancellation itself.
            (is_wanted() || !matches!(outcome, RenderOutcome::Transient(_))).then_some(outcome)
        };
        Self {
            is_cached: Box::new(move |input| checker.renderer.is_cached(input)),
            fetch: Box::new(move |input| fetcher.renderer.fetch(input)),
            render: Box::new(render),
        }
    }
}

/// A batch whose files are in memory.
pub(super) struct BatchRun {
    pub(super) job: Arc<JobState>,
    pub(super) steps: RenderSteps,
    pub(super) scheduler: Arc<Scheduler>,
    /// Limits chart downloads.
    pub(super) fetches: Arc<FetchLimiter>,
    pub(super) reporter: Arc<Reporter<RenderOutcome>>,
    /// The source's and the hub's memory permits for the files.
    pub(super) _memory: [Option<OwnedSemaphorePermit>; 2],
}

/// Renders a bundle's first input, and then the others in order. It never asks for more slots than exist, so
/// another bundle gets the next free one.
pub(super) async fn render_bundle(batch: Arc<BatchRun>, inputs: Vec<RenderInput>) {
    let mut inputs = inputs.into_iter();
    if let Some(first) = inputs.next() {
        render_one(&batch, first).await;
    }
    stream::iter(inputs).for_each_concurrent(batch.scheduler.slots, |input| render_one(&batch, input)).await;
}

async fn render_one(batch: &Arc<BatchRun>, input: RenderInput) {
    if !batch.is_wanted(&input) {
        return batch.reporter.skip(input.digest);
    }
    match batch.fetch_charts(&input).await {
        None => return batch.reporter.skip(input.digest),
        Some(Err(error)) => return batch.report(input, error.into()),
        Some(Ok(())) => {}
    }
    let slot = batch.scheduler.acquire(&input.bundle).await;
    if !batch.is_wanted(&input) {
        return batch.reporter.skip(input.digest);
    }
    if batch.job.blocked.lock().contains(&input.bundle) {
        return batch.report(input, RenderOutcome::Transient(Vec::new()));
    }
    let (run, owned) = (Arc::clone(batch), input.clone());
    match slot.run(spawn_blocking(move || (run.steps.render)(&owned))).await {
        Ok(Some(outcome)) => batch.report(input, outcome),
        Ok(None) => batch.reporter.skip(input.digest),
        Err(_) => {
            let outcome = internal_failure(&input, panicked("rendering"));
            batch.report(input, outcome);
        }
    }
}

/// The result is the shared rendering, so that the log keeps it for later commits and leaders.
fn passed_check(input: &RenderInput, bodies: &BodyCache) -> RenderOutcome {
    let variant = input.instance.as_ref().map(|instance| instance.template).unwrap_or_default();
    match bodies.meta(&variant) {
        Some(meta) => RenderOutcome::Rendered(Rendering { variant, meta }, Vec::new()),
        None => internal_failure(input, "this replica is still fetching the shared rendering".into()),
    }
}

/// A failure caused by this hub instead of the input.
pub(super) fn internal_failure(input: &RenderInput, reason: String) -> RenderOutcome {
    RenderOutcome::Transient(vec![at_file(&input.path, reason)])
}

fn at_file(file: &str, message: String) -> Defect {
    Defect::new(file, 0, message).with_reason(DefectReason::RenderFailed).sanitized()
}

impl BatchRun {
    fn is_wanted(&self, input: &RenderInput) -> bool {
        self.reporter.wanted.has(&input.digest)
    }

    fn report(&self, input: RenderInput, outcome: RenderOutcome) {
        // A defect's text can quote a file, so it stays in the status.
        match &outcome {
            RenderOutcome::Rendered(rendering, _) => debug!(variant = %rendering.variant.short(), "rendered"),
            RenderOutcome::Defective(_) => debug!("the rendering has a defect"),
            RenderOutcome::Transient(_) => debug!("cannot render; will retry"),
        }
        if matches!(outcome, RenderOutcome::Transient(_)) {
            self.job.blocked.lock().insert(input.bundle.clone());
        }
        self.reporter.report(input, outcome);
    }

    /// Downloads an input's charts if needed; `None` if it was cancelled. Other inputs that need the same charts wait
    /// without taking a render slot.
    async fn fetch_charts(self: &Arc<Self>, input: &RenderInput) -> Option<Fetched> {
        let archives = input.archives();
        let Some((origin, ..)) = archives.first() else { return Some(Ok(())) };
        let (run, owned) = (Arc::clone(self), input.clone());
        // If the check panics, download.
        if spawn_blocking(move || (run.steps.is_cached)(&owned)).await.unwrap_or(false) {
            return Some(Ok(()));
        }
        let chart =
            archives.iter().map(|&(origin, name, digest)| (origin.clone(), name.map(str::to_owned), digest)).collect();
        let download = Arc::clone(self.job.charts.lock().entry(chart).or_default());
        let fetch = || async {
            let _permit = self.fetches.acquire(&origin.host()).await;
            if !self.is_wanted(input) {
                return Err(());
            }
            let (batch, input) = (Arc::clone(self), input.clone());
            let fetching = spawn_blocking(move || (batch.steps.fetch)(&input));
            let lost = |_| Err(RenderError::transient(at_file(LOCK_FILE, panicked("fetching a chart"))));
            Ok(fetching.await.unwrap_or_else(lost))
        };
        download.get_or_try_init(fetch).await.ok().cloned()
    }
}

fn store(rendered: Rendered, bodies: &BodyCache) -> Result<Rendering, StoreError> {
    let list = rendered.variant.encode();
    let variant = Digest::of(&list);
    let mut put: Vec<(Digest, Kind, &[u8])> = rendered
        .objects
        .iter()
        .zip(&rendered.meta.objects)
        .map(|(object, meta): (&Object, _)| {
            let is_secret =
                meta.identity.kind.is("", "Secret") || meta.has_decrypted_values || meta.has_generated_values;
            (object.digest, if is_secret { Kind::Secret } else { Kind::Object }, &*object.body)
        })
        .collect();
    put.push((variant, Kind::Variant, &list));
    bodies.put(&put)?;
    Ok(Rendering { variant, meta: Arc::new(rendered.meta) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;
    use hub_desired::desired::{Chart, Engine, Helm};

    use super::super::jobs::{JobEvent, Jobs};
    use super::*;

    fn input(bundle: &str, combination: u8, chart: Option<&str>) -> RenderInput {
        let origin = |chart: &str| Origin { repo: None, oci: None, chart: chart.to_owned(), version: "1".into() };
        let how = chart.map_or(Engine::Manifests, |chart| {
            let chart = Chart::Archive { origin: Box::new(origin(chart)), credentials: None, digest: Digest::of(b"x") };
            Engine::Helm(Box::new(Helm { chart, ..Helm::default() }))
        });
        let digest = Digest::of(&[bundle.as_bytes(), &[combination]].concat());
        RenderInput { digest, bundle: bundle.into(), engine: how, ..RenderInput::default() }
    }

    /// The outcome of each input, in order.
    async fn render_all(
        inputs: Vec<RenderInput>,
        fetch: impl Fn(&RenderInput) -> Fetched + Send + Sync + 'static,
        render: impl Fn(&RenderInput) -> Option<RenderOutcome> + Send + Sync + 'static,
    ) -> Vec<&'static str> {
        let mut jobs = Jobs::default();
        jobs.want(inputs.iter().map(|input| input.digest).collect());
        let mut reporter = None;
        jobs.start(inputs.iter().map(|input| input.digest), |given| reporter = Some(given));
        let steps = RenderSteps { is_cached: Box::new(|_| false), fetch: Box::new(fetch), render: Box::new(render) };
        let (job, scheduler, fetches) = (Arc::default(), Arc::default(), Arc::default());
        let batch =
            BatchRun { job, steps, scheduler, fetches, reporter: Arc::new(reporter.unwrap()), _memory: [None, None] };
        let batch = Arc::new(batch);
        let mut bundles: BTreeMap<String, Vec<RenderInput>> = BTreeMap::new();
        inputs.iter().for_each(|input| bundles.entry(input.bundle.clone()).or_default().push(input.clone()));
        join_all(bundles.into_values().map(|inputs| render_bundle(Arc::clone(&batch), inputs))).await;
        drop(batch);
        let mut outcomes = BTreeMap::new();
        while let Some(JobEvent::Finished(finished)) = jobs.next_now() {
            let label = match finished.1 {
                RenderOutcome::Rendered(..) => "rendered",
                RenderOutcome::Defective(_) => "defective",
                RenderOutcome::Transient(defects) if defects.is_empty() => "not started",
                RenderOutcome::Transient(_) => "transient",
            };
            outcomes.insert(finished.0.digest, label);
        }
        inputs.iter().map(|input| outcomes.get(&input.digest).copied().unwrap_or("nothing")).collect()
    }

    /// A chart that loops must not cost a minute of CPU for each of a thousand inputs.
    #[tokio::test]
    async fn transient_failure_skips_only_its_own_bundle() {
        let defect = || Defect::new("f", 0, "too long");
        let started = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&started);
        let render = move |input: &RenderInput| {
            counted.fetch_add(1, Ordering::Relaxed);
            Some(match &*input.bundle {
                "slow" => RenderOutcome::Transient(vec![defect()]),
                "bad" => RenderError::from(vec![defect()]).into(),
                _ => {
                    RenderOutcome::Rendered(Rendering { variant: Digest::default(), meta: Arc::default() }, Vec::new())
                }
            })
        };
        let inputs = ["slow", "bad", "good"].iter().flat_map(|name| (0..3).map(|n| input(name, n, None))).collect();
        let expected = ["transient", "not started", "not started", "defective", "defective", "defective"];
        assert_eq!(render_all(inputs, |_| Ok(()), render).await, [&expected[..], &["rendered"; 3]].concat());
        assert_eq!(started.load(Ordering::Relaxed), 7);
    }

    #[tokio::test]
    async fn oversized_charts_are_not_retried() {
        let fetch = |_: &RenderInput| Err(vec![at_file(LOCK_FILE, "too large".into())].into());
        assert_eq!(render_all(vec![input("b", 0, Some("web"))], fetch, |_| None).await, ["defective"]);
    }

    #[tokio::test]
    async fn fetches_each_chart_once_per_job() {
        let fetch_count = Arc::new(AtomicUsize::new(0));
        let of = |inputs| {
            let fetch_count = Arc::clone(&fetch_count);
            let fetch = move |_: &RenderInput| {
                fetch_count.fetch_add(1, Ordering::Relaxed);
                Err(RenderError::transient(at_file(LOCK_FILE, "no answer".into())))
            };
            render_all(inputs, fetch, |_| None)
        };
        let same = (0..20).map(|n| input(&format!("b{n}"), 0, Some("web"))).collect();
        assert_eq!(of(same).await, ["transient"; 20]);
        assert_eq!(fetch_count.load(Ordering::Relaxed), 1);
        of(vec![input("b", 0, Some("web")), input("b", 1, Some("db")), input("c", 0, Some("db"))]).await;
        assert_eq!(fetch_count.load(Ordering::Relaxed), 3);
    }
}
