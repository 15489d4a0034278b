//! Traces each new commit from its fetch to the last acknowledgement, and exports the spans over OTLP.
//!
//! **Invariant:** nothing waits for tracing. A task observes the log and the status store from outside, and every
//! queue on the way to the collector drops what does not fit.

mod commit;
mod delivery;
mod export;
mod span;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use reqwest::Url;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, spawn, stopping};
use crate::status::StatusStore;
use crate::storage::{FleetState, LogReader};

use commit::CommitTrace;
use delivery::Spokes;
use export::Exporter;
use span::{Outcome, Span};

pub(crate) use commit::NewCommit;
pub(crate) use export::parse_endpoint;

/// The pause between observations, which is also the precision of a span's end.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The pause grows with the cost of an observation, so that tracing takes at most a twentieth of a core.
const PAUSE_PER_COST: u32 = 20;
/// How often traces are checked for a timeout while nothing changes.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Starts traces. The default one is disabled.
#[derive(Default)]
pub(crate) struct Tracer(Option<mpsc::Sender<NewCommit>>);

impl Tracer {
    /// Traces until the hub stops.
    pub(crate) fn start(
        endpoint: &Url,
        replicas: &Replicas,
        status: Arc<StatusStore>,
        mut stop: StopSignal,
    ) -> anyhow::Result<Self> {
        let log = replicas.log();
        let exporter = Exporter::new(endpoint, log.state().fleet().hub_id(), replicas.own_id())?;
        let (commits, new_commits) = mpsc::channel(limits::TRACES_OPEN_MAX);
        let (batches, queued_batches) = mpsc::channel(limits::TRACE_BATCHES_QUEUED_MAX);
        spawn(async move {
            tokio::select! {
                () = observe(new_commits, log, status, batches) => {}
                () = exporter.run(queued_batches) => {}
                () = stopping(&mut stop) => {}
            }
        });
        Ok(Self(Some(commits)))
    }

    pub(crate) fn trace(&self, commit: NewCommit) {
        if let Some(commits) = &self.0 {
            let _ = commits.try_send(commit);
        }
    }
}

async fn observe(
    mut commits: mpsc::Receiver<NewCommit>,
    log: LogReader,
    status: Arc<StatusStore>,
    batches: mpsc::Sender<Vec<Span>>,
) {
    let (mut applied, mut changes) = (log.subscribe(), status.changes());
    let mut traces = OpenTraces::default();
    loop {
        let is_tracing = !traces.0.is_empty();
        let mut spans = Vec::new();
        tokio::select! {
            Some(commit) = commits.recv() => traces.open(commit, &mut spans),
            Ok(()) = applied.changed(), if is_tracing => {}
            Ok(()) = changes.changed(), if is_tracing => {}
            () = tokio::time::sleep(IDLE_INTERVAL) => {}
        }
        while let Ok(commit) = commits.try_recv() {
            traces.open(commit, &mut spans);
        }
        let (state, status, started) = (log.state(), Arc::clone(&status), Instant::now());
        let observed = spawn_blocking(move || {
            traces.observe(&state, &*status, SystemTime::now(), &mut spans);
            (traces, spans)
        });
        // A panic has been printed to stderr, and costs only the open traces.
        (traces, spans) = observed.await.unwrap_or_default();
        if !spans.is_empty() {
            let _ = batches.try_send(spans);
        }
        tokio::time::sleep(PAUSE_MIN.max(started.elapsed() * PAUSE_PER_COST)).await;
    }
}

/// Newest first.
#[derive(Default)]
struct OpenTraces(VecDeque<CommitTrace>);

impl OpenTraces {
    fn open(&mut self, commit: NewCommit, spans: &mut Vec<Span>) {
        let now = commit.render.end;
        let Some(trace) = CommitTrace::begin(commit, spans) else { return };
        self.0.push_front(trace);
        if self.0.len() > limits::TRACES_OPEN_MAX
            && let Some(mut oldest) = self.0.pop_back()
        {
            oldest.end(Outcome::Abandoned, now, spans);
        }
    }

    fn observe(&mut self, state: &FleetState, spokes: &impl Spokes, now: SystemTime, spans: &mut Vec<Span>) {
        let mut published = BTreeSet::new();
        self.0.retain_mut(|trace| {
            if !trace.is_published() && published.contains(trace.source()) {
                trace.end(Outcome::Superseded, now, spans);
                return false;
            }
            let is_open = trace.observe(state.fleet(), spokes, now, spans);
            if trace.is_published() {
                published.insert(trace.source().to_owned());
            }
            is_open
        });
    }
}

#[cfg(test)]
mod tests;
