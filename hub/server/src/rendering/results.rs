//! Collects one source's rendering results and decides what to render or retry.
//!
//! Renderings run in the background. A commit is submitted with the results available by a deadline, and the rest
//! follow.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::Fleet;
use hub_desired::desired::{RenderFailure, RenderInput, Rendering, Renderings};
use hub_desired::source::catalog::Defect;
use hub_desired::source::tree::Snapshot;
use hub_git::ReadError;
use proto_model::Digest;
use tokio::sync::Semaphore;
use tokio::time::sleep_until;
use tracing::{Instrument as _, debug_span};

use super::RenderService;
use super::batch::{Batch, batches};
use super::instances::{InstanceQueue, LatestVariants, now_unix_secs};
use super::jobs::{JobEvent, Jobs, Reporter};
use super::retry::RetryQueue;
use super::scheduler::Scheduler;
use super::worker::{BatchRun, JobState, RenderOutcome, RenderSteps, internal_failure, render_bundle};
use crate::fetch_limiter::FetchLimiter;
use crate::limits;
use crate::runtime::{panicked, sleep_until_some, spawn};
use crate::storage::{BodyCache, RenderNote};

const SUBMIT_DEADLINE: Duration = Duration::from_secs(limits::RENDER_PUBLISH_WAIT_SECS);

/// Inputs got no result, so the commit must be prepared again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("a cancelled rendering is needed again")]
    Cancelled,
    #[error("{}", panicked("rendering"))]
    Lost,
    #[error("a rendering could not finish: {0}")]
    Transient(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    FirstWave,
    Later,
}

pub(crate) struct RenderResults {
    service: Arc<RenderService>,
    source: String,
    mirror: PathBuf,
    /// Permanent errors, by input digest.
    failed: BTreeMap<Digest, Arc<RenderFailure>>,
    retries: RetryQueue,
    /// Notes by input digest, loaded from the log on first use.
    notes_by_input: Option<BTreeMap<Digest, Vec<Defect>>>,
    jobs: Jobs<RenderOutcome>,
    quotas: SourceQuotas,
    latest: LatestVariants,
    /// The per-cluster inputs that have been started.
    instances: BTreeSet<Digest>,
    /// Their slots, so that no other rendering waits for one of them.
    instance_slots: Arc<Scheduler>,
    /// The slots of the checks of late values beyond a first wave.
    background_slots: Arc<Scheduler>,
    /// The jobs that check a first wave. Their results are submitted as soon as they end.
    first_checks: Vec<u64>,
    /// By bundle.
    queues: BTreeMap<String, InstanceQueue>,
    /// Results that have not been returned to the caller yet.
    fresh: Renderings,
    /// When they must be submitted.
    submit_at: Option<Instant>,
    /// Set if results were lost, which fails the next call to `render`.
    error: Option<JobError>,
    /// A cached rendering whose certificates were due at this time is rendered again.
    renewed_at_unix_secs: i64,
}

/// Per-source limits, so that one source cannot starve the others.
#[derive(Clone)]
struct SourceQuotas {
    scheduler: Arc<Scheduler>,
    /// Limits chart downloads.
    fetches: Arc<FetchLimiter>,
    /// Limits the batches in memory.
    batches: Arc<Semaphore>,
}

impl Default for SourceQuotas {
    fn default() -> Self {
        let batches = Arc::new(Semaphore::new(limits::RENDER_BATCHES_PER_SOURCE_MAX));
        Self { scheduler: Arc::default(), fetches: Arc::default(), batches }
    }
}

impl RenderResults {
    pub(crate) fn new(service: Arc<RenderService>, source: String, mirror: PathBuf) -> Self {
        Self {
            service,
            source,
            mirror,
            failed: BTreeMap::new(),
            retries: RetryQueue::default(),
            notes_by_input: None,
            jobs: Jobs::default(),
            quotas: SourceQuotas::default(),
            latest: LatestVariants::default(),
            instances: BTreeSet::new(),
            instance_slots: Arc::default(),
            background_slots: Arc::new(Scheduler::background()),
            first_checks: Vec::new(),
            queues: BTreeMap::new(),
            fresh: Renderings::default(),
            submit_at: None,
            error: None,
            renewed_at_unix_secs: 0,
        }
    }

    /// Switches to a new commit that needs `current`, and drops everything else. The previous commit's notes are kept,
    /// because the leader may request the same renderings again shortly.
    pub(crate) fn switch_commit(&mut self, current: &BTreeSet<Digest>, before: Option<&[RenderNote]>) {
        let (service, source) = (&self.service, &self.source);
        let notes_by_input = self
            .notes_by_input
            .get_or_insert_with(|| stored_notes(service.log.state().fleet(), source, &service.bodies));
        if let Some(before) = before {
            let before: BTreeSet<Digest> = before.iter().map(|note| note.rendering).collect();
            notes_by_input.retain(|input, _| current.contains(input) || before.contains(input));
        }
        self.failed.retain(|input, _| current.contains(input));
        self.retries.retain(current);
        self.instances.retain(|input| current.contains(input) || self.jobs.has(input));
        self.queues.retain(|_, queue| Arc::strong_count(&queue.turn) > 1);
        self.jobs.want(current.clone());
        // A lost result either belongs to the old commit or is rendered again.
        self.error = None;
        self.fresh.done.retain(|input, _| current.contains(input));
        self.fresh.failed.retain(|input| current.contains(input));
    }

    /// Stops reusing the renderings whose certificates are due now. Returns that time.
    pub(crate) fn renew_certificates(&mut self) -> i64 {
        self.renewed_at_unix_secs = now_unix_secs();
        self.renewed_at_unix_secs
    }

    /// When the next retry is due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.retries.next(|input| self.jobs.has(input))
    }

    pub(crate) fn due_now(&self) -> Vec<RenderInput> {
        self.retries.due(Instant::now(), |input| self.jobs.has(input))
    }

    /// Postpones the due retries that could not be started.
    pub(crate) fn postpone(&mut self) {
        self.retries.postpone(Instant::now(), |input| self.jobs.has(input));
    }

    /// Adds the results for `inputs` to `renderings`: cached ones, and new ones that finish before the deadline.
    /// `before` holds the previous commit's results.
    pub(crate) async fn render(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        before: Option<&Renderings>,
        renderings: &mut Renderings,
    ) -> Result<(), JobError> {
        self.jobs.want_also(inputs.iter().map(|input| input.digest));
        let deadline = Instant::now() + SUBMIT_DEADLINE;
        while let Some(event) = self.jobs.next_now() {
            self.record(event);
        }
        let missing = self.missing(inputs, before, renderings);
        if !missing.is_empty() {
            // Wait only for the new job: earlier jobs have had their deadline.
            let job = self.start(missing, snapshot, self.quotas.clone()).await?;
            while self.jobs.is_running(job) {
                tokio::select! {
                    event = self.jobs.next() => self.record(event),
                    () = sleep_until(deadline.into()) => break,
                }
            }
        }
        self.take_fresh(renderings)
    }

    /// Like [`Self::render`], but waits for every result and leaves retries to the caller.
    pub(crate) async fn render_to_end(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        renderings: &mut Renderings,
    ) -> Result<(), JobError> {
        self.render(inputs, snapshot, None, renderings).await?;
        while self.error.is_none() && self.jobs.has_unfinished() {
            let event = self.jobs.next().await;
            self.record(event);
        }
        self.take_fresh(renderings)?;
        let transient = renderings.failed.iter().find_map(|input| self.retries.defects(input).first());
        transient.map_or(Ok(()), |defect| Err(JobError::Transient(defect.message.clone())))
    }

    /// Starts per-cluster renderings, and waits for the first generated values of each bundle and briefly for the rest.
    pub(crate) async fn render_first_clusters(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        renderings: &mut Renderings,
    ) -> Result<(), JobError> {
        let start = Instant::now();
        let checks: BTreeSet<Digest> =
            inputs.iter().filter(|input| input.is_late_check()).map(|input| input.digest).collect();
        let started = self.queue_instances(inputs, snapshot, Urgency::FirstWave).await?;
        while started.iter().any(|(job, _)| self.jobs.is_running(*job)) {
            let awaits_first = started.iter().any(|(_, first)| self.jobs.has(first) && !checks.contains(first));
            let wait =
                if awaits_first { SUBMIT_DEADLINE } else { Duration::from_millis(limits::GENERATED_WAIT_MILLIS) };
            tokio::select! {
                event = self.jobs.next() => self.record(event),
                () = sleep_until((start + wait).into()) => break,
            }
        }
        self.take_fresh(renderings)
    }

    /// Starts the per-cluster renderings that the leader requests.
    pub(crate) async fn start_instances(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
    ) -> Result<(), JobError> {
        self.queue_instances(inputs, snapshot, Urgency::Later).await.map(drop)
    }

    /// Starts one job with the first inputs of each bundle; the leader requests the others again. Returns the id and the
    /// first input of the jobs that do not queue behind another.
    async fn queue_instances(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        urgency: Urgency,
    ) -> Result<Vec<(u64, Digest)>, JobError> {
        self.jobs.want_also(inputs.iter().map(|input| input.digest));
        let (mut known, mut bundles) = (Renderings::default(), BTreeMap::<String, Vec<RenderInput>>::new());
        let mut free = BTreeMap::new();
        let is_due = |input: &&RenderInput| {
            let queue = self.queues.entry(input.bundle.clone()).or_default();
            let places = free.entry(input.bundle.clone()).or_insert(0..queue.capacity());
            self.retries.has(&input.digest) || places.next().is_some()
        };
        let due: BTreeSet<Digest> = inputs.iter().filter(is_due).map(|input| input.digest).collect();
        for input in self.missing(inputs, None, &mut known).into_iter().filter(|input| due.contains(&input.digest)) {
            self.instances.insert(input.digest);
            bundles.entry(input.bundle.clone()).or_default().push(input);
        }
        if known != Renderings::default() {
            self.fresh.done.extend(known.done);
            self.fresh.failed.extend(known.failed);
            self.submit_at = Some(Instant::now());
        }
        let mut started = Vec::new();
        for (bundle, inputs) in bundles {
            let InstanceQueue { turn, finished } = self.queues.entry(bundle).or_default();
            *finished = 0;
            let first = inputs.first().map(|input| input.digest).filter(|_| turn.available_permits() > 0);
            let checks = inputs.iter().all(RenderInput::is_late_check).then_some(urgency);
            let scheduler =
                Arc::clone(if checks == Some(Urgency::Later) { &self.background_slots } else { &self.instance_slots });
            let quotas = SourceQuotas { scheduler, batches: Arc::clone(turn), ..self.quotas.clone() };
            let job = self.start(inputs, snapshot, quotas).await?;
            self.first_checks.extend((checks == Some(Urgency::FirstWave)).then_some(job));
            started.extend(first.map(|first| (job, first)));
        }
        Ok(started)
    }

    fn take_fresh(&mut self, renderings: &mut Renderings) -> Result<(), JobError> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        self.submit_at = None;
        let fresh = std::mem::take(&mut self.fresh);
        renderings.failed.retain(|input| !fresh.done.contains_key(input));
        renderings.done.extend(fresh.done);
        renderings.failed.extend(fresh.failed);
        let cause = |input: &Digest| Some((*input, Arc::clone(self.failed.get(input)?)));
        renderings.causes = renderings.failed.iter().filter_map(cause).collect();
        Ok(())
    }

    /// Adds known results to `renderings` and returns the inputs that must be started.
    fn missing(
        &mut self,
        mut inputs: Vec<RenderInput>,
        before: Option<&Renderings>,
        renderings: &mut Renderings,
    ) -> Vec<RenderInput> {
        let (state, mut seen) = (self.service.log.state(), BTreeSet::new());
        // Several bundles may share an input.
        inputs
            .retain(|input| seen.insert(input.digest) && self.look_up(state.fleet(), input.digest, before, renderings));
        inputs.iter_mut().for_each(|input| self.latest.set_previous(input, state.fleet(), &self.service.bodies));
        inputs
    }

    /// Adds an input's result to `renderings` if it is known. Returns whether the input must be started.
    pub(crate) fn look_up(
        &mut self,
        fleet: &Fleet,
        input: Digest,
        before: Option<&Renderings>,
        renderings: &mut Renderings,
    ) -> bool {
        if self.fresh.done.contains_key(&input) || self.fresh.failed.contains(&input) {
            return false;
        }
        let is_running = self.jobs.has(&input);
        let is_retrying =
            self.retries.has(&input) && (is_running || self.retries.is_backing_off(&input, Instant::now()));
        let before = before.and_then(|before| before.done.get(&input).cloned());
        if self.failed.contains_key(&input) || is_retrying {
            renderings.failed.insert(input);
        } else if let Some(rendering) = self.reusable(fleet, &input, before) {
            // Another source may have rendered it.
            self.retries.settled(&input);
            renderings.done.insert(input, rendering);
        } else {
            return !is_running;
        }
        false
    }

    /// An earlier rendering of this input, unless its certificates are due.
    fn reusable(&self, fleet: &Fleet, input: &Digest, before: Option<Rendering>) -> Option<Rendering> {
        let rendering = cached(fleet, &self.service.bodies, input, before)?;
        rendering.meta.renews_at_unix_secs().is_none_or(|at| at > self.renewed_at_unix_secs).then_some(rendering)
    }

    /// Starts a job and returns its id.
    async fn start(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        quotas: SourceQuotas,
    ) -> Result<u64, ReadError> {
        let files = inputs.iter().flat_map(|input| input.all_files().map(|file| file.stored_path().clone())).collect();
        let sizes = sizes(&self.mirror, snapshot, &files).await?;
        let digests: Vec<Digest> = inputs.iter().map(|input| input.digest).collect();
        let batches = batches(inputs, &sizes, limits::BUNDLE_BYTES_MAX as u64, limits::RENDER_BATCH_BYTES_MAX as u64);
        let batches = batches.into_iter().map(|batch| (subset(snapshot, &batch.paths), batch)).collect();
        let (service, mirror) = (Arc::clone(&self.service), self.mirror.clone());
        Ok(self.jobs.start(digests.into_iter(), |reporter| {
            spawn(run_job(service, mirror, batches, quotas, reporter).in_current_span());
        }))
    }

    /// Resolves when all running renderings have finished, or some time after the first result. Cancel-safe.
    pub(crate) async fn wait_for_results(&mut self) {
        while self.error.is_none() && (self.submit_at.is_none() || self.jobs.has_unfinished()) {
            let due = self.submit_at;
            tokio::select! {
                event = self.jobs.next() => self.record(event),
                () = sleep_until_some(due) => return,
            }
        }
    }

    fn record(&mut self, event: JobEvent<RenderOutcome>) {
        let now = Instant::now();
        let (mut input, outcome) = match event {
            JobEvent::Finished(finished) => *finished,
            JobEvent::Skipped => return self.error = Some(JobError::Cancelled),
            JobEvent::Lost => return self.error = Some(JobError::Lost),
        };
        let wait = if self.first_checks.extract_if(.., |job| !self.jobs.is_running(*job)).count() > 0 {
            Duration::ZERO
        } else if input.instance.is_some() {
            Duration::from_secs(limits::GENERATED_PUBLISH_SECS)
        } else {
            SUBMIT_DEADLINE
        };
        self.submit_at = self.submit_at.into_iter().chain([now + wait]).min();
        self.queues.get_mut(&input.bundle).into_iter().for_each(|queue| queue.finished += 1);
        let digest = input.digest;
        match outcome {
            RenderOutcome::Rendered(rendering, notes) => {
                self.retries.settled(&digest);
                if !notes.is_empty() {
                    self.notes_by_input.get_or_insert_default().insert(digest, notes);
                }
                self.latest.record(&input, rendering.variant);
                self.fresh.done.insert(digest, rendering);
                return;
            }
            RenderOutcome::Defective(failure) => {
                self.retries.settled(&digest);
                self.failed.insert(digest, Arc::new(failure));
            }
            RenderOutcome::Transient(defects) => {
                // They may be garbage collected before the retry, which looks them up again.
                input.instance.iter_mut().for_each(|instance| instance.previous.clear());
                self.retries.failed(input, defects, now);
            }
        }
        self.fresh.failed.insert(digest);
    }

    /// The errors that are being retried. The goals report the permanent ones.
    pub(crate) fn defects(&self, inputs: &[(Digest, String)]) -> Vec<Defect> {
        let of = |(input, bundle): &(Digest, String)| {
            let found = self.retries.defects(input).iter();
            found.map(|defect| defect.clone().with_held_bundle(bundle)).collect::<Vec<_>>()
        };
        inputs.iter().flat_map(of).collect()
    }

    /// Whether the input is being rendered for the first time, as opposed to retried. The leader reports the
    /// progress of per-cluster inputs.
    pub(crate) fn is_in_flight(&self, input: &Digest) -> bool {
        self.jobs.has(input) && !self.retries.has(input) && !self.instances.contains(input)
    }

    pub(crate) fn notes(&self, inputs: &[(Digest, String)]) -> Vec<RenderNote> {
        let notes_of = |(rendering, bundle): &(Digest, String)| {
            let notes = self.notes_by_input.as_ref().and_then(|all| all.get(rendering)).into_iter().flatten();
            let note =
                |note: &Defect| RenderNote { note: note.clone().with_held_bundle(bundle), rendering: *rendering };
            notes.map(note).collect::<Vec<_>>()
        };
        inputs.iter().flat_map(notes_of).collect()
    }
}

/// Renders the batches in order, each as soon as its files fit in memory.
async fn run_job(
    service: Arc<RenderService>,
    mirror: PathBuf,
    batches: Vec<(Snapshot, Batch)>,
    quotas: SourceQuotas,
    reporter: Reporter<RenderOutcome>,
) {
    let (job, reporter) = (Arc::new(JobState::default()), Arc::new(reporter));
    for (mut files, Batch { inputs, paths, bytes, .. }) in batches {
        let own = Arc::clone(&quotas.batches).acquire_owned().await.ok();
        let (inputs, unwanted): (Vec<_>, Vec<_>) =
            inputs.into_iter().partition(|input| reporter.wanted.has(&input.digest));
        unwanted.iter().for_each(|input| reporter.skip(input.digest));
        if inputs.is_empty() {
            continue;
        }
        // This budget is shared by all sources, and is larger than one batch.
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX);
        let memory = Arc::clone(&service.memory).acquire_many_owned(kib.min(limits::RENDER_BATCHES_KIB_MAX)).await.ok();
        if let Err(error) = hub_git::fill(&mirror, &mut files, &paths).await {
            let reason = error.to_string();
            for input in inputs {
                let outcome = internal_failure(&input, reason.clone());
                reporter.report(input, outcome);
            }
            continue;
        }
        let (job, scheduler, fetches) = (Arc::clone(&job), Arc::clone(&quotas.scheduler), Arc::clone(&quotas.fetches));
        let steps = RenderSteps::of(Arc::clone(&service), files, reporter.wanted.clone());
        let reporter = Arc::clone(&reporter);
        let run = Arc::new(BatchRun { job, steps, scheduler, fetches, reporter, _memory: [own, memory] });
        let mut bundles: BTreeMap<String, Vec<RenderInput>> = BTreeMap::new();
        for input in inputs {
            bundles.entry(input.bundle.clone()).or_default().push(input);
        }
        for (bundle, inputs) in bundles {
            spawn(render_bundle(Arc::clone(&run), inputs).instrument(debug_span!("render", %bundle)));
        }
    }
}

/// The subset of `snapshot` at `paths`.
fn subset(snapshot: &Snapshot, paths: &BTreeSet<String>) -> Snapshot {
    let files = paths.iter().filter_map(|path| Some((path.clone(), snapshot.files.get(path)?.clone())));
    Snapshot { commit: snapshot.commit.clone(), files: files.collect(), ..Snapshot::default() }
}

/// The sizes of those `paths` that are within the file size limit.
pub(crate) async fn sizes(
    mirror: &std::path::Path,
    snapshot: &Snapshot,
    paths: &BTreeSet<String>,
) -> Result<BTreeMap<String, u64>, ReadError> {
    let sizes = hub_git::sizes(mirror, snapshot, paths).await?;
    Ok(sizes.into_iter().filter(|(_, size)| *size <= limits::FILE_BYTES_MAX as u64).collect())
}

/// An earlier rendering of this input, if its bodies are on this replica.
fn cached(fleet: &Fleet, bodies: &BodyCache, input: &Digest, before: Option<Rendering>) -> Option<Rendering> {
    let variant = *fleet.renderings().get(input)?;
    if let Some(before) = before.filter(|before| before.variant == variant) {
        return Some(before);
    }
    Some(Rendering { variant, meta: bodies.meta(&variant)? })
}

/// The stored notes of the source's current commit, by input digest.
fn stored_notes(fleet: &Fleet, source: &str, bodies: &BodyCache) -> BTreeMap<Digest, Vec<Defect>> {
    let head = fleet.sources().get(source).and_then(|source| source.head.as_ref());
    let stored = head.and_then(|head| bodies.defects(&head.defects));
    let mut notes_by_input: BTreeMap<Digest, Vec<Defect>> = BTreeMap::new();
    for RenderNote { note, rendering } in stored.unwrap_or_default().notes {
        let notes = notes_by_input.entry(rendering).or_default();
        // A shared rendering's notes are stored once per bundle.
        let note = Defect { bundle: None, ..note };
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    notes_by_input
}
