//! Polls one source: fetches it when due, holds rewinds for approval, and submits each rendered commit to the leader.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_core::state::command::Command;
use hub_desired::desired::RenderInput;
use hub_git::{FetchError, Fetcher, ReadError, Schedule};
use tracing::{Instrument as _, Span, debug, debug_span, info, warn};

use super::admission::{Admission, Admitted};
use super::prepare::Preparer;
use super::{SourceConfig, SourceError, SourceService, Trigger};
use crate::leader::{PreparedCommit, RenderRequest};
use crate::rate_limit::random_below;
use crate::runtime::{sleep_until_some, unix_millis};
use crate::status::Fetch;
use crate::storage::state_machine;
use crate::traces::NewCommit;

struct Poller {
    service: Arc<SourceService>,
    spec: SourceConfig,
    fetcher: Fetcher,
    preparer: Preparer,
    /// The commit last submitted to the leader.
    submitted: Option<String>,
    admission: Admission,
    /// Whether the next poll is for a webhook, a refresh or an approval.
    is_requested: bool,
    /// Only then does it watch the log, because each entry would wake every poller.
    awaits_approval: bool,
}

/// Why the poller woke up.
enum Wakeup {
    Poll,
    /// The leader needs additional renderings of the current commit.
    RenderMore(RenderRequest),
    /// Failed renderings are due for a retry, or certificates for renewal.
    Retry,
    /// Slow renderings have finished.
    LateResults,
}

/// Polls a source until the hub stops.
pub(super) async fn follow(service: Arc<SourceService>, spec: SourceConfig, fetcher: Fetcher) {
    // Dropping the set ends the task.
    let mut backfill = tokio::task::JoinSet::new();
    backfill.spawn(super::backfill::run(Arc::clone(&service), spec.clone(), fetcher.clone()));
    let preparer = Preparer::new(Arc::clone(&service), spec.clone(), spec.mirror());
    let (mut stop, mut applied, mut missing) =
        (service.stop.clone(), service.log.subscribe(), service.leader.missing());
    let trigger = service.triggers.register(&spec);
    let mut schedule = schedule(&spec);
    let mut poller = Poller::new(service, spec, fetcher, preparer);
    let start = Instant::now();
    let millis = || u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    let (mut last_approved, name) = (None, poller.spec.name.clone());
    loop {
        let submitted = poller.submitted.clone();
        let wait = Duration::from_millis(schedule.next_millis().saturating_sub(millis()));
        let wakeup = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(wait) => Wakeup::Poll,
            () = sleep_until_some(poller.preparer.due()) => Wakeup::Retry,
            () = poller.preparer.wait_for_results() => Wakeup::LateResults,
            () = trigger.fired() => {
                poller.is_requested = true;
                schedule.on_webhook();
                // Webhook fetches are rate-limited, so one may not be due yet.
                continue;
            }
            Ok(()) = missing.changed() => {
                Wakeup::RenderMore(missing.borrow_and_update().get(&name).cloned().unwrap_or_default())
            }
            // Fetch once per approval; if that fails, the schedule decides when to retry.
            Ok(now) = applied.wait_for(|now| {
                approved(state_machine::fleet(now), &name, submitted.as_deref()).is_some_and(|commit| last_approved.as_deref() != Some(commit))
            }), if poller.awaits_approval => {
                poller.is_requested = true;
                last_approved = approved(state_machine::fleet(&now), &name, submitted.as_deref()).map(str::to_owned);
                schedule.poll_now();
                Wakeup::Poll
            }
        };
        let jitter = random_below(1 << 20) as f64 / f64::from(1 << 20);
        match wakeup {
            Wakeup::Poll => {}
            Wakeup::RenderMore(_) | Wakeup::Retry | Wakeup::LateResults => {
                let submitted = match wakeup {
                    // Ignore requests for a different commit.
                    Wakeup::RenderMore(more) if more.inputs.is_empty() || !poller.preparer.is_at(&more.commit) => {
                        continue;
                    }
                    Wakeup::RenderMore(more) => poller.submit_more(&more.inputs).await,
                    Wakeup::LateResults => poller.submit_more(&[]).await,
                    _ => poller.retry().await,
                };
                if let Err(reason) = submitted {
                    // The next poll submits the whole commit again.
                    schedule.failed(millis(), &reason.to_string(), jitter);
                }
                continue;
            }
        }
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            result = Box::pin(poller.poll_and_report(&trigger)) => reschedule(&mut schedule, result, millis(), jitter),
        }
    }
}

fn reschedule(schedule: &mut Schedule, result: Result<(), SourceError>, now_millis: u64, jitter: f64) {
    match result {
        Ok(()) => schedule.succeeded(now_millis, jitter),
        Err(SourceError::Fetch(FetchError::Throttled { until_unix_millis, .. })) => {
            schedule.throttled(now_millis, until_unix_millis.saturating_sub(unix_millis()), jitter);
        }
        Err(reason) => schedule.failed(now_millis, &reason.to_string(), jitter),
    }
}

fn schedule(spec: &SourceConfig) -> Schedule {
    let schedule = Schedule::new(hub_git::locality(&spec.url));
    match spec.poll {
        Some(poll) => schedule.polled_every(u64::try_from(poll.as_millis()).unwrap_or(u64::MAX)),
        None => schedule,
    }
}

fn has_rewind(service: &SourceService, spec: &SourceConfig) -> bool {
    service.log.state().fleet().sources().get(&spec.name).is_some_and(|source| source.rewind.is_some())
}

/// The commit of an approved rewind that has not been submitted yet.
fn approved<'a>(fleet: &'a hub_core::state::Fleet, source: &str, submitted: Option<&str>) -> Option<&'a str> {
    let rewind = fleet.sources().get(source)?.rewind.as_ref()?;
    let is_pending = rewind.approved && submitted != Some(&rewind.commit);
    is_pending.then_some(rewind.commit.as_str())
}

impl Poller {
    fn new(service: Arc<SourceService>, spec: SourceConfig, fetcher: Fetcher, preparer: Preparer) -> Self {
        let awaits_approval = has_rewind(&service, &spec);
        let admission = Admission::default();
        Self { service, spec, fetcher, preparer, submitted: None, admission, is_requested: false, awaits_approval }
    }

    fn accepted(&self) -> Option<String> {
        let state = self.service.log.state();
        Some(state.fleet().sources().get(&self.spec.name)?.head.as_ref()?.commit.clone())
    }

    /// A request ends the wait among the polls.
    async fn admit(&mut self, trigger: &Trigger) -> Admitted {
        let (queues, source) = (&self.service.fetches, (&self.spec, self.accepted()));
        if !std::mem::take(&mut self.is_requested) {
            tokio::select! {
                admitted = self.admission.poll(queues, source, &self.fetcher) => return admitted,
                () = trigger.fired() => {}
            }
        }
        self.admission.request(queues, &self.spec).await
    }

    async fn poll_and_report(&mut self, trigger: &Trigger) -> Result<(), SourceError> {
        self.awaits_approval = has_rewind(&self.service, &self.spec);
        let admitted = self.admit(trigger).await;
        // A request that arrives during a probe or a fetch waits for the next poll, because this one may miss its push.
        let waiters = if matches!(admitted, Admitted::Fetch(_)) { trigger.take_waiters() } else { Vec::new() };
        let result = self.poll(admitted).await;
        self.record_status(result.as_ref().err());
        for waiter in waiters {
            let _ = waiter.send(result.as_ref().cloned().map_err(ToString::to_string));
        }
        result.map(drop)
    }

    /// Returns the commit that the ref points to.
    async fn poll(&mut self, admitted: Admitted) -> Result<String, SourceError> {
        let (accepted, started) = (self.accepted(), SystemTime::now());
        let span = debug_span!("fetch", source = %self.spec.name);
        let (began_unix_millis, fetched) = match admitted {
            Admitted::Probed { began_unix_millis, result } => (began_unix_millis, result),
            Admitted::Fetch(_permit) => (unix_millis(), self.fetch(accepted.clone()).instrument(span.clone()).await),
        };
        let commit = fetched.as_ref().ok().map(|fetched| fetched.commit.as_str());
        debug!(parent: span.id(), commit, is_ok = fetched.is_ok(), "polled the source");
        drop(span);
        self.admission.record(fetched.is_ok());
        match fetched {
            Ok(fetched) => {
                self.service.metrics.fetches.inc();
                let fetch = Fetch { commit: fetched.commit.clone(), began_unix_millis };
                self.service.status.update_source(&self.spec.name, |state| state.fetch = Some(fetch));
                let result =
                    self.on_fetched(fetched.commit.clone(), accepted.clone(), started..SystemTime::now()).await;
                if result.is_err() {
                    self.submit_accepted(accepted).await;
                }
                result.map(|()| fetched.commit)
            }
            Err(reason) => {
                self.service.metrics.fetches_failed.inc();
                self.submit_accepted(accepted).await;
                Err(reason.into())
            }
        }
    }

    async fn fetch(&self, accepted: Option<String>) -> Result<hub_git::Fetched, FetchError> {
        let source = self.spec.git_source(accepted)?;
        let fetched = self.fetcher.fetch(&source).await;
        // A mirror error is a fault of this machine, and another replica may be able to take over.
        self.service.bodies.record_disk_write("mirrors", !matches!(fetched, Err(FetchError::Mirror { .. })));
        fetched
    }

    async fn on_fetched(
        &mut self,
        commit: String,
        accepted: Option<String>,
        fetch: Range<SystemTime>,
    ) -> Result<(), SourceError> {
        let is_new = accepted.as_ref() != Some(&commit);
        if !is_new {
            self.clear_rewind(&commit).await?;
        }
        if self.submitted.as_ref() == Some(&commit) {
            return Ok(());
        }
        info!(source = self.spec.name, %commit, "fetched a new commit");
        if let Some(accepted) = accepted.filter(|accepted| *accepted != commit) {
            let rewind = self.rewind(&accepted, &commit).await?;
            if rewind.is_none()
                && let Err(reason) = self.record_skipped(&accepted, &commit).await
            {
                warn!(
                    source = self.spec.name,
                    reason = reason.to_string(),
                    "cannot record skipped commits; `drover wait` will not know them"
                );
            }
            if let Some(reason) = rewind.filter(|_| !self.is_approved(&commit)) {
                if !self.spec.follows_rewinds {
                    return self.hold(commit, accepted, &reason).await;
                }
                warn!(source = self.spec.name, %commit, %accepted, reason, "the source's history was rewritten; following it because of onRewind");
            }
        }
        self.submit(commit, is_new.then_some(fetch)).await
    }

    /// Why a commit counts as a rewind, if it does. Unknown ancestry counts too, so that it is neither accepted
    /// silently nor blocked without a way to approve it.
    async fn rewind(&self, accepted: &str, commit: &str) -> Result<Option<String>, ReadError> {
        match hub_git::is_descendant(self.preparer.mirror(), accepted, commit).await {
            Ok(true) => Ok(None),
            Ok(false) => Ok(Some(format!("{commit} does not descend from {accepted}"))),
            Err(unknown @ ReadError::HistoryTooLong { .. }) => Ok(Some(unknown.to_string())),
            Err(error) => Err(error),
        }
    }

    /// Records the commits that were pushed between two fetches, because a pipeline may wait for one of them.
    async fn record_skipped(&self, accepted: &str, head: &str) -> Result<(), SourceError> {
        let max = crate::limits::SKIPPED_COMMITS_KEPT;
        let commits = hub_git::commits_between(self.preparer.mirror(), accepted, head, max).await?;
        if commits.is_empty() {
            return Ok(());
        }
        let command = Command::Skipped { source: self.spec.name.clone(), head: head.to_owned(), commits };
        self.service.leader.command(command).await.map(drop).map_err(SourceError::from)
    }

    /// Clears a pending rewind when the source returns to the accepted commit.
    async fn clear_rewind(&self, commit: &str) -> Result<(), SourceError> {
        if !has_rewind(&self.service, &self.spec) {
            return Ok(());
        }
        info!(source = self.spec.name, %commit, "the source is back at the accepted commit");
        let command = Command::Rewind { source: self.spec.name.clone(), commit: commit.to_owned() };
        self.service.leader.command(command).await.map(drop).map_err(SourceError::from)
    }

    fn is_approved(&self, commit: &str) -> bool {
        approved(self.service.log.state().fleet(), &self.spec.name, self.submitted.as_deref()) == Some(commit)
    }

    /// Records a rewind, which then waits for an operator's approval.
    async fn hold(&mut self, commit: String, accepted: String, reason: &str) -> Result<(), SourceError> {
        let state = self.service.log.state();
        let known = state.fleet().sources().get(&self.spec.name);
        let rewind = known.and_then(|source| source.rewind.as_ref());
        if rewind.is_none_or(|rewind| rewind.commit != commit) {
            warn!(source = self.spec.name, %commit, %accepted, reason, "the source's history was rewritten; holding the new commit for approval");
            let command = Command::Rewind { source: self.spec.name.clone(), commit };
            self.service.leader.command(command).await?;
        }
        self.awaits_approval = true;
        self.submit_accepted(Some(accepted)).await;
        Ok(())
    }

    /// Submits the accepted commit if none has been submitted, so that clusters that join still get goals. After a restore
    /// that commit is the backup's, and would take the clusters back.
    async fn submit_accepted(&mut self, accepted: Option<String>) {
        let state = self.service.log.state();
        let source = state.fleet().sources().get(&self.spec.name);
        let is_due = self.submitted.is_none() && source.is_some_and(|source| state.fleet().is_published(source));
        drop(state);
        let (Some(commit), true) = (accepted, is_due) else { return };
        if let Err(reason) = self.submit(commit, None).await {
            warn!(source = self.spec.name, reason = reason.to_string(), "cannot read the accepted commit");
        }
    }

    /// `fetch` is set for a commit that is not the accepted one yet. Only those are traced.
    async fn submit(&mut self, commit: String, fetch: Option<Range<SystemTime>>) -> Result<(), SourceError> {
        let started = SystemTime::now();
        let span = self.span(Some(&commit));
        let prepared = self.preparer.prepare(&commit).instrument(span).await;
        if let Some(fetch) = fetch {
            self.service.tracer.trace(NewCommit {
                source: self.spec.name.clone(),
                commit: commit.clone(),
                fetch,
                render: started..SystemTime::now(),
                before: prepared.is_ok().then(|| self.service.log.state()),
            });
        }
        let prepared = prepared?;
        let in_flight = self.preparer.in_flight();
        info!(source = self.spec.name, %commit, under_way = in_flight, "prepared a commit");
        self.service.leader.prepared(prepared).await?;
        self.submitted = Some(commit);
        Ok(())
    }

    fn span(&self, commit: Option<&str>) -> Span {
        debug_span!("prepare", source = %self.spec.name, commit = commit.map(tracing::field::display))
    }

    async fn retry(&mut self) -> Result<(), SourceError> {
        let span = self.span(self.submitted.as_deref());
        let update = self.preparer.retry_due().instrument(span).await;
        self.submit_update(update).await
    }

    /// Renders `missing` for the current commit, and collects renderings that finished late.
    async fn submit_more(&mut self, missing: &[RenderInput]) -> Result<(), SourceError> {
        let span = self.span(self.submitted.as_deref());
        let more = self.preparer.prepare_more(missing).instrument(span).await;
        self.submit_update(more).await
    }

    /// Submits an updated version of the current commit.
    async fn submit_update(
        &mut self,
        more: Result<Option<Arc<PreparedCommit>>, SourceError>,
    ) -> Result<(), SourceError> {
        match more {
            Ok(None) => {}
            Ok(Some(prepared)) => {
                let (commit, in_flight) = (&prepared.commit, self.preparer.in_flight());
                info!(source = self.spec.name, %commit, under_way = in_flight, "rendered more bundles of a commit");
                // This fails only if the hub is stopping.
                drop(self.service.leader.prepared(prepared).await);
            }
            Err(reason) => {
                warn!(
                    source = self.spec.name,
                    reason = reason.to_string(),
                    "cannot render the remaining bundles of the commit"
                );
                self.submitted = None;
                return Err(reason);
            }
        }
        Ok(())
    }

    fn record_status(&self, error: Option<&SourceError>) {
        if let Some(reason) = error {
            warn!(source = self.spec.name, reason = reason.to_string(), "cannot update the source");
        }
        self.service.status.update_source(&self.spec.name, |state| match error {
            Some(reason) => state.error = Some(reason.to_string()),
            None => {
                state.error = None;
                state.fetched_unix_millis = Some(unix_millis());
            }
        });
    }
}
