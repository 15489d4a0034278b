//! Collects one source's rendering results and decides what to render or retry.
//!
//! Renderings run in the background. A commit is submitted with the results available by a deadline, and the rest
//! follow.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::desired::{RenderInput, Rendering, Renderings};
use hub_core::source::catalog::Defect;
use hub_core::source::tree::Snapshot;
use hub_core::state::Fleet;
use proto_model::{Digest, limits};
use tokio::sync::Semaphore;
use tokio::time::sleep_until;

use super::batch::{Batch, batches};
use super::instances::Latest;
use super::jobs::{Came, Teller, UnderWay};
use super::retry::Waiting;
use super::scheduler::Turns;
use super::worker::{Became, Means, Part, Round, broke, bundle};
use crate::app::Hub;
use crate::fetch_limiter::Room;
use crate::leader::{Defects, Noted};
use crate::storage::body_cache::Bodies;

const HANDOVER: Duration = Duration::from_secs(limits::RENDER_HANDOVER_SECS);

pub(super) struct Renders {
    hub: Arc<Hub>,
    source: String,
    mirror: PathBuf,
    /// Permanent errors, by input digest.
    failed: BTreeMap<Digest, Vec<Defect>>,
    waiting: Waiting,
    /// Notes by input digest, loaded from the log on first use.
    noted: Option<BTreeMap<Digest, Vec<Defect>>>,
    under_way: UnderWay<Became>,
    shares: Shares,
    latest: Latest,
    /// Results that have not been returned to the caller yet.
    fresh: Renderings,
    /// When the first of them arrived.
    since: Option<Instant>,
    /// Set if results were lost, which fails the next call to `render`.
    trouble: Option<String>,
}

/// Per-source limits, so that one source cannot starve the others.
#[derive(Clone)]
struct Shares {
    turns: Arc<Turns>,
    /// Limits chart downloads.
    fetches: Arc<Room>,
    /// Limits the batches in memory.
    parts: Arc<Semaphore>,
}

impl Default for Shares {
    fn default() -> Self {
        let parts = Arc::new(Semaphore::new(limits::RENDER_PARTS_MAX));
        Self { turns: Arc::default(), fetches: Arc::default(), parts }
    }
}

impl Renders {
    pub(super) fn new(hub: Arc<Hub>, source: String, mirror: PathBuf) -> Self {
        let (failed, waiting, under_way) = (BTreeMap::new(), Waiting::default(), UnderWay::default());
        let (fresh, since, trouble) = (Renderings::default(), None, None);
        let (noted, shares) = (None, Shares::default());
        Self {
            hub,
            source,
            mirror,
            failed,
            waiting,
            noted,
            under_way,
            shares,
            latest: Latest::default(),
            fresh,
            since,
            trouble,
        }
    }

    /// Switches to a new commit that needs `current`, and drops everything else. The previous commit's notes are kept,
    /// because the leader may request the same renderings again shortly.
    pub(super) fn only(&mut self, current: &BTreeSet<Digest>, before: Option<&[Noted]>) {
        let (hub, source) = (&self.hub, &self.source);
        let noted = self.noted.get_or_insert_with(|| noted_before(hub.state().fleet(), source, &hub.bodies));
        if let Some(before) = before {
            let before: BTreeSet<Digest> = before.iter().map(|noted| noted.rendering).collect();
            noted.retain(|input, _| current.contains(input) || before.contains(input));
        }
        self.failed.retain(|input, _| current.contains(input));
        self.waiting.retain(current);
        self.under_way.want(current.clone());
        // A lost result either belongs to the old commit or is rendered again.
        self.trouble = None;
        self.fresh.done.retain(|input, _| current.contains(input));
        self.fresh.failed.retain(|input| current.contains(input));
    }

    /// Marks additional inputs as wanted.
    pub(super) fn also(&mut self, inputs: &[RenderInput]) {
        self.under_way.want_also(inputs.iter().map(|input| input.digest));
    }

    /// When the next retry is due.
    pub(super) fn due(&self) -> Option<Instant> {
        self.waiting.next(|input| self.under_way.has(input))
    }

    pub(super) fn due_now(&self) -> Vec<RenderInput> {
        self.waiting.due(Instant::now(), |input| self.under_way.has(input))
    }

    /// Postpones the due retries that could not be started.
    pub(super) fn put_off(&mut self) {
        self.waiting.put_off(Instant::now(), |input| self.under_way.has(input));
    }

    /// Adds the results for `inputs` to `renderings`: cached ones, and new ones that finish before the deadline.
    /// `before` holds the previous commit's results.
    pub(super) async fn render(
        &mut self,
        inputs: Vec<RenderInput>,
        snapshot: &Snapshot,
        before: Option<&Renderings>,
        renderings: &mut Renderings,
    ) -> Result<(), String> {
        let deadline = Instant::now() + HANDOVER;
        while let Some(came) = self.under_way.next_now() {
            self.take(came);
        }
        let missing = self.missing(inputs, before, renderings);
        if !missing.is_empty() {
            // Wait only for the new job: earlier jobs have had their deadline.
            let work = self.begin(missing, snapshot).await?;
            while self.under_way.goes_on(work) {
                tokio::select! {
                    came = self.under_way.next() => self.take(came),
                    () = sleep_until(deadline.into()) => break,
                }
            }
        }
        if let Some(trouble) = self.trouble.take() {
            return Err(trouble);
        }
        self.since = None;
        let fresh = std::mem::take(&mut self.fresh);
        renderings.failed.retain(|input| !fresh.done.contains_key(input));
        renderings.done.extend(fresh.done);
        renderings.failed.extend(fresh.failed);
        Ok(())
    }

    /// Adds known results to `renderings` and returns the inputs that must be started.
    fn missing(
        &mut self,
        inputs: Vec<RenderInput>,
        before: Option<&Renderings>,
        renderings: &mut Renderings,
    ) -> Vec<RenderInput> {
        let (state, now) = (self.hub.state(), Instant::now());
        let before = |input: &RenderInput| before?.done.get(&input.digest).cloned();
        let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
        for mut input in inputs {
            let digest = &input.digest;
            // Several bundles may share an input.
            let is_fresh = self.fresh.done.contains_key(digest) || self.fresh.failed.contains(digest);
            if is_fresh || !seen.insert(*digest) {
                continue;
            }
            let is_running = self.under_way.has(digest);
            let is_retrying = self.waiting.is_early(digest, now) || is_running && self.waiting.has(digest);
            if self.failed.contains_key(digest) || is_retrying {
                renderings.failed.insert(input.digest);
            } else if let Some(rendering) = known(state.fleet(), &self.hub.bodies, &input, before(&input)) {
                // Another source may have rendered it.
                self.waiting.settled(digest);
                renderings.done.insert(input.digest, rendering);
            } else if !is_running {
                self.latest.set_previous(&mut input, state.fleet(), &self.hub.bodies);
                missing.push(input);
            }
        }
        missing
    }

    /// Starts a job and returns its id.
    async fn begin(&mut self, inputs: Vec<RenderInput>, snapshot: &Snapshot) -> Result<u64, String> {
        let files = inputs.iter().flat_map(|input| input.all_files().map(|file| file.path.clone())).collect();
        let sizes = sizes(&self.mirror, snapshot, &files).await?;
        let digests: Vec<Digest> = inputs.iter().map(|input| input.digest).collect();
        let parts: Vec<(Batch, Snapshot)> =
            batches(inputs, &sizes, limits::BUNDLE_BYTES_MAX as u64, limits::RENDER_BATCH_BYTES_MAX as u64)
                .into_iter()
                .map(|batch| {
                    let files = part_of(snapshot, &batch.paths);
                    (batch, files)
                })
                .collect();
        let (hub, mirror, shares) = (Arc::clone(&self.hub), self.mirror.clone(), self.shares.clone());
        Ok(self.under_way.begin(digests.into_iter(), |teller| {
            tokio::spawn(work(hub, mirror, parts, shares, teller));
        }))
    }

    /// Resolves when all running renderings have finished, or some time after the first result. Cancel-safe.
    pub(super) async fn came(&mut self) {
        while self.trouble.is_none() && (self.since.is_none() || self.under_way.is_any()) {
            let due = self.since.map(|since| since + HANDOVER);
            tokio::select! {
                came = self.under_way.next() => self.take(came),
                () = crate::sources::reached(due) => return,
            }
        }
    }

    fn take(&mut self, came: Came<Became>) {
        let now = Instant::now();
        let (input, became) = match came {
            Came::Over(finished) => *finished,
            Came::Skipped => return self.trouble = Some("a cancelled rendering is needed again".into()),
            Came::Lost => return self.trouble = Some(crate::sources::panicked("rendering")),
        };
        self.since.get_or_insert(now);
        let digest = input.digest;
        match became {
            Became::Rendered(rendering, notes) => {
                self.waiting.settled(&digest);
                if !notes.is_empty() {
                    self.noted.get_or_insert_default().insert(digest, notes);
                }
                self.latest.note(&input, rendering.variant);
                self.fresh.done.insert(digest, rendering);
                return;
            }
            Became::Defective(defects) => {
                self.waiting.settled(&digest);
                self.failed.insert(digest, defects);
            }
            Became::Passing(defects) => self.waiting.failed(input, defects, now),
        }
        self.fresh.failed.insert(digest);
    }

    pub(super) fn defects(&self, inputs: &[(Digest, String)]) -> Vec<Defect> {
        let of = |(input, bundle): &(Digest, String)| {
            let failed = self.failed.get(input).map_or(&[][..], |defects| defects);
            let found = failed.iter().chain(self.waiting.defects(input));
            found.map(|defect| defect.clone().holding(bundle)).collect::<Vec<_>>()
        };
        inputs.iter().flat_map(of).collect()
    }

    /// Whether the input is being rendered for the first time, as opposed to retried.
    pub(super) fn is_under_way(&self, input: &Digest) -> bool {
        self.under_way.has(input) && !self.waiting.has(input)
    }

    pub(super) fn notes(&self, inputs: &[(Digest, String)]) -> Vec<Noted> {
        let noted = |(rendering, bundle): &(Digest, String)| {
            let notes = self.noted.as_ref().and_then(|noted| noted.get(rendering)).into_iter().flatten();
            let note = |note: &Defect| Noted { note: note.clone().holding(bundle), rendering: *rendering };
            notes.map(note).collect::<Vec<_>>()
        };
        inputs.iter().flat_map(noted).collect()
    }
}

/// Renders the batches in order, each as soon as its files fit in memory.
async fn work(hub: Arc<Hub>, mirror: PathBuf, parts: Vec<(Batch, Snapshot)>, shares: Shares, teller: Teller<Became>) {
    let (round, teller) = (Arc::new(Round::default()), Arc::new(teller));
    for (Batch { inputs, paths, bytes, .. }, mut files) in parts {
        let own = Arc::clone(&shares.parts).acquire_owned().await.ok();
        let (inputs, unwanted): (Vec<_>, Vec<_>) =
            inputs.into_iter().partition(|input| teller.wanted.has(&input.digest));
        unwanted.iter().for_each(|input| teller.skip(input.digest));
        if inputs.is_empty() {
            continue;
        }
        // This budget is shared by all sources, and is larger than one batch.
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX);
        let memory = Arc::clone(&hub.rendering).acquire_many_owned(kib.min(limits::RENDER_BATCHES_KIB_MAX)).await.ok();
        if let Err(error) = hub_git::fill(&mirror, &mut files, &paths).await {
            let reason = error.to_string();
            for input in inputs {
                let became = broke(&input, reason.clone());
                teller.tell(input, became);
            }
            continue;
        }
        let (round, turns, fetches) = (Arc::clone(&round), Arc::clone(&shares.turns), Arc::clone(&shares.fetches));
        let means = Means::of(Arc::clone(&hub), files, teller.wanted.clone());
        let part = Arc::new(Part { round, means, turns, fetches, teller: Arc::clone(&teller), _room: [own, memory] });
        let mut bundles: BTreeMap<String, Vec<RenderInput>> = BTreeMap::new();
        for input in inputs {
            bundles.entry(input.bundle.clone()).or_default().push(input);
        }
        for inputs in bundles.into_values() {
            tokio::spawn(bundle(Arc::clone(&part), inputs));
        }
    }
}

/// The subset of `snapshot` at `paths`.
fn part_of(snapshot: &Snapshot, paths: &BTreeSet<String>) -> Snapshot {
    let files = paths.iter().filter_map(|path| Some((path.clone(), snapshot.files.get(path)?.clone())));
    Snapshot { commit: snapshot.commit.clone(), files: files.collect(), ..Snapshot::default() }
}

/// The sizes of those `paths` that are within the file size limit.
pub(super) async fn sizes(
    mirror: &std::path::Path,
    snapshot: &Snapshot,
    paths: &BTreeSet<String>,
) -> Result<BTreeMap<String, u64>, String> {
    let sizes = hub_git::sizes(mirror, snapshot, paths).await.map_err(|error| error.to_string())?;
    Ok(sizes.into_iter().filter(|(_, size)| *size <= limits::FILE_BYTES_MAX as u64).collect())
}

/// An earlier rendering of this input, if its bodies are on this replica.
fn known(fleet: &Fleet, bodies: &Bodies, input: &RenderInput, before: Option<Rendering>) -> Option<Rendering> {
    let variant = *fleet.renderings.get(&input.digest)?;
    if let Some(before) = before.filter(|before| before.variant == variant) {
        return Some(before);
    }
    Some(Rendering { variant, meta: bodies.meta(&variant)? })
}

/// The stored notes of the source's current commit, by input digest.
fn noted_before(fleet: &Fleet, source: &str, bodies: &Bodies) -> BTreeMap<Digest, Vec<Defect>> {
    let head = fleet.sources.get(source).and_then(|source| source.head.as_ref());
    let stored = head.and_then(|head| serde_json::from_slice::<Defects>(&bodies.get(&head.defects)?).ok());
    let mut noted: BTreeMap<Digest, Vec<Defect>> = BTreeMap::new();
    for Noted { note, rendering } in stored.unwrap_or_default().notes {
        let notes = noted.entry(rendering).or_default();
        // A shared rendering's notes are stored once per bundle.
        let note = Defect { bundle: None, ..note };
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    noted
}
