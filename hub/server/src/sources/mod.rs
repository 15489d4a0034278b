//! Polls one source: fetches it when due, holds rewinds for approval, and submits each rendered commit to the leader.

mod prepare;
mod root;
mod supervisor;
mod trigger;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::desired::RenderInput;
use hub_core::source::catalog::spec::May;
use hub_core::state::command::Command;
use hub_git::{Fetcher, Place, Schedule, Signers};
use proto_model::Digest;
use tracing::{info, warn};

use crate::app::Hub;
use crate::leader::{PreparedCommit, RenderRequest};
use crate::rate_limit::jitter_millis;
use crate::status::unix_millis;
use crate::storage::state_machine;
use prepare::Preparer;

pub use crate::fetch_limiter::FetchLimiter;
pub use root::{check_root, lead};
pub use supervisor::SourceDirs;
use supervisor::manage;
pub use trigger::{Trigger, Triggers};

pub const ROOT_SOURCE: &str = "main";

/// The configuration of one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceConfig {
    pub name: String,
    /// A path or a URL.
    pub url: String,
    /// Branch, tag or commit.
    pub reference: String,
    /// Folder within the repository; empty for the top level.
    pub path: String,
    /// Poll interval; `None` uses the default for a local or remote repository.
    pub poll: Option<Duration>,
    /// File containing the webhook secrets.
    pub hook_secret: Option<PathBuf>,
    /// File containing an access token; an alternative to `credentials`.
    pub token_file: Option<PathBuf>,
    /// Name of a folder in `credentials_dir`.
    pub credentials: Option<String>,
    pub credentials_dir: Option<PathBuf>,
    /// If set, the head commit must be signed by one of these keys.
    pub signers: Option<Signers>,
    /// Whether to accept a head that does not descend from the previous one without approval.
    pub follows_rewinds: bool,
    /// The source's permissions; `None` for the root source, which is unrestricted.
    pub permissions: Option<May>,
    /// Contains the Git mirrors of all sources.
    pub mirrors: PathBuf,
}

impl SourceConfig {
    /// The mirror's path depends on the URL, so that histories never mix.
    fn mirror(&self) -> PathBuf {
        let mut url = Digest::of(self.url.as_bytes()).to_string();
        url.truncate(8);
        self.mirrors.join(format!("{}-{url}", self.name))
    }

    fn is_local(&self) -> bool {
        is_local(&self.url)
    }

    /// The token file or credentials folder.
    fn credentials(&self) -> Result<Option<PathBuf>, String> {
        let Some(name) = &self.credentials else { return Ok(self.token_file.clone()) };
        let Some(dir) = &self.credentials_dir else {
            return Err(format!(
                "the source uses credentials {name:?}, but drover-hub was started without --credentials-dir"
            ));
        };
        hub_git::credentials_folder(dir, name).map(Some).map_err(|error| error.to_string())
    }
}

fn is_local(url: &str) -> bool {
    hub_git::place(url) == Place::Local
}

struct Poller {
    hub: Arc<Hub>,
    spec: SourceConfig,
    fetcher: Fetcher,
    preparer: Preparer,
    /// The commit last submitted to the leader.
    submitted: Option<String>,
}

/// Why the poller woke up.
enum Wakeup {
    Poll,
    /// The leader needs additional renderings of the current commit.
    RenderMore(RenderRequest),
    /// Failed renderings are due for a retry.
    Retry,
    /// Slow renderings have finished.
    LateResults,
}

/// Polls a source until the hub stops.
async fn follow(hub: Arc<Hub>, spec: SourceConfig, fetcher: Fetcher) {
    let place = hub_git::place(&spec.url);
    let preparer = Preparer::new(Arc::clone(&hub), spec.clone(), spec.mirror());
    let (mut stop, mut applied, mut missing) = (hub.stop.clone(), hub.applied.clone(), hub.leader.missing());
    let trigger = hub.triggers.begin(&spec);
    let mut schedule = Schedule::new(place);
    if let Some(poll) = spec.poll {
        schedule = schedule.polled_every(u64::try_from(poll.as_millis()).unwrap_or(u64::MAX));
    }
    let mut poller = Poller { hub, spec, fetcher, preparer, submitted: None };
    let start = Instant::now();
    let millis = || u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    let (mut last_approved, name) = (None, poller.spec.name.clone());
    loop {
        let submitted = poller.submitted.clone();
        let wait = Duration::from_millis(schedule.next_millis().saturating_sub(millis()));
        let wakeup = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(wait) => Wakeup::Poll,
            () = reached(poller.preparer.due()) => Wakeup::Retry,
            () = poller.preparer.wait_for_results() => Wakeup::LateResults,
            () = trigger.fired() => {
                schedule.hooked();
                // Webhook fetches are rate-limited, so one may not be due yet.
                continue;
            }
            Ok(()) = missing.changed() => {
                Wakeup::RenderMore(missing.borrow_and_update().get(&name).cloned().unwrap_or_default())
            }
            // Fetch once per approval; if that fails, the schedule decides when to retry.
            Ok(now) = applied.wait_for(|now| {
                approved(state_machine::fleet(now), &name, submitted.as_deref()).is_some_and(|commit| last_approved.as_deref() != Some(commit))
            }) => {
                last_approved = approved(state_machine::fleet(&now), &name, submitted.as_deref()).map(str::to_owned);
                schedule.poke();
                Wakeup::Poll
            }
        };
        let jitter = jitter_millis(1 << 20) as f64 / f64::from(1 << 20);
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
                    schedule.failed(millis(), &reason, jitter);
                }
                continue;
            }
        }
        let result = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            result = poller.poll() => result,
        };
        poller.record_status(result.as_ref().err());
        match result {
            Ok(()) => schedule.succeeded(millis(), jitter),
            Err(reason) => schedule.failed(millis(), &reason, jitter),
        }
    }
}

async fn reached(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant.into()).await,
        None => std::future::pending().await,
    }
}

/// The commit of an approved rewind that has not been submitted yet.
fn approved<'a>(fleet: &'a hub_core::state::Fleet, source: &str, submitted: Option<&str>) -> Option<&'a str> {
    let rewind = fleet.sources.get(source)?.rewind.as_ref()?;
    let is_pending = rewind.approved && submitted != Some(&rewind.commit);
    is_pending.then_some(rewind.commit.as_str())
}

impl Poller {
    async fn poll(&mut self) -> Result<(), String> {
        let state = self.hub.state();
        let accepted = state
            .fleet()
            .sources
            .get(&self.spec.name)
            .and_then(|source| source.head.as_ref())
            .map(|head| head.commit.clone());
        match self.fetch(accepted.clone()).await {
            Ok(fetched) => {
                self.hub.metrics.fetches.inc();
                let result = self.on_fetched(fetched.commit, accepted.clone()).await;
                if result.is_err() {
                    self.submit_accepted(accepted).await;
                }
                result
            }
            Err(reason) => {
                self.hub.metrics.fetches_failed.inc();
                self.submit_accepted(accepted).await;
                Err(reason)
            }
        }
    }

    async fn fetch(&self, accepted: Option<String>) -> Result<hub_git::Fetched, String> {
        let source = hub_git::Source {
            url: self.spec.url.clone(),
            reference: self.spec.reference.clone(),
            dir: self.preparer.mirror().to_path_buf(),
            credentials: self.spec.credentials()?,
            signers: self.spec.signers.clone(),
            accepted,
        };
        // The root bypasses the limiter, so that hanging sources cannot block the commit that fixes them.
        let _permit = match self.spec.name == ROOT_SOURCE {
            true => None,
            false => self.hub.fetches.acquire(&hub_git::host(&self.spec.url)).await,
        };
        let fetched = self.fetcher.fetch(&source).await;
        // A mirror error is a fault of this machine, and another replica may be able to take over.
        self.hub.bodies.record_disk_write("mirrors", !matches!(fetched, Err(hub_git::FetchError::Mirror { .. })));
        fetched.map_err(|error| error.to_string())
    }

    async fn on_fetched(&mut self, commit: String, accepted: Option<String>) -> Result<(), String> {
        if accepted.as_ref() == Some(&commit) {
            self.clear_rewind(&commit).await?;
        }
        if self.submitted.as_ref() == Some(&commit) {
            return Ok(());
        }
        info!(source = self.spec.name, %commit, "fetched a new commit");
        if let Some(accepted) = accepted.filter(|accepted| *accepted != commit) {
            let rewind = self.rewind(&accepted, &commit).await?;
            if let Some(reason) = rewind.filter(|_| !self.is_approved(&commit)) {
                if !self.spec.follows_rewinds {
                    return self.hold(commit, accepted, &reason).await;
                }
                warn!(source = self.spec.name, %commit, %accepted, reason, "the source's history was rewritten; following it because of onRewind");
            }
        }
        self.submit(commit).await
    }

    /// Why a commit counts as a rewind, if it does. Unknown ancestry counts too, so that it is neither accepted
    /// silently nor blocked without a way to approve it.
    async fn rewind(&self, accepted: &str, commit: &str) -> Result<Option<String>, String> {
        match hub_git::is_descendant(self.preparer.mirror(), accepted, commit).await {
            Ok(true) => Ok(None),
            Ok(false) => Ok(Some(format!("{commit} does not descend from {accepted}"))),
            Err(unknown @ hub_git::ReadError::HistoryTooLong { .. }) => Ok(Some(unknown.to_string())),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Clears a pending rewind when the source returns to the accepted commit.
    async fn clear_rewind(&self, commit: &str) -> Result<(), String> {
        let state = self.hub.state();
        if state.fleet().sources.get(&self.spec.name).is_none_or(|source| source.rewind.is_none()) {
            return Ok(());
        }
        info!(source = self.spec.name, %commit, "the source is back at the accepted commit");
        let command = Command::Rewind { source: self.spec.name.clone(), commit: commit.to_owned() };
        self.hub.leader.command(command).await.map(drop).map_err(|refused| refused.to_string())
    }

    fn is_approved(&self, commit: &str) -> bool {
        approved(self.hub.state().fleet(), &self.spec.name, self.submitted.as_deref()) == Some(commit)
    }

    /// Records a rewind, which then waits for an operator's approval.
    async fn hold(&mut self, commit: String, accepted: String, reason: &str) -> Result<(), String> {
        let state = self.hub.state();
        let known = state.fleet().sources.get(&self.spec.name);
        let rewind = known.and_then(|source| source.rewind.as_ref());
        if rewind.is_none_or(|rewind| rewind.commit != commit) {
            warn!(source = self.spec.name, %commit, %accepted, reason, "the source's history was rewritten; holding the new commit for approval");
            let command = Command::Rewind { source: self.spec.name.clone(), commit };
            self.hub.leader.command(command).await.map_err(|refused| refused.to_string())?;
        }
        self.submit_accepted(Some(accepted)).await;
        Ok(())
    }

    /// Submits the accepted commit if none has been submitted, so that clusters that join still get goals.
    async fn submit_accepted(&mut self, accepted: Option<String>) {
        let Some(commit) = accepted.filter(|_| self.submitted.is_none()) else { return };
        if let Err(reason) = self.submit(commit).await {
            warn!(source = self.spec.name, reason, "cannot read the accepted commit");
        }
    }

    async fn submit(&mut self, commit: String) -> Result<(), String> {
        let prepared = self.preparer.prepare(&commit).await?;
        let in_flight = self.preparer.in_flight();
        info!(source = self.spec.name, %commit, under_way = in_flight, "prepared a commit");
        self.hub.leader.prepared(prepared).await.map_err(|refused| refused.to_string())?;
        self.submitted = Some(commit);
        Ok(())
    }

    async fn retry(&mut self) -> Result<(), String> {
        let again = self.preparer.retry_due().await;
        self.submit_update(again).await
    }

    /// Renders `missing` for the current commit, and collects renderings that finished late.
    async fn submit_more(&mut self, missing: &[RenderInput]) -> Result<(), String> {
        let more = self.preparer.prepare_more(missing).await;
        self.submit_update(more).await
    }

    /// Submits an updated version of the current commit.
    async fn submit_update(&mut self, more: Result<Option<Arc<PreparedCommit>>, String>) -> Result<(), String> {
        match more {
            Ok(None) => {}
            Ok(Some(prepared)) => {
                let (commit, in_flight) = (&prepared.commit, self.preparer.in_flight());
                info!(source = self.spec.name, %commit, under_way = in_flight, "rendered more bundles of a commit");
                // This fails only if the hub is stopping.
                drop(self.hub.leader.prepared(prepared).await);
            }
            Err(reason) => {
                warn!(source = self.spec.name, reason, "cannot render the remaining bundles of the commit");
                self.submitted = None;
                return Err(reason);
            }
        }
        Ok(())
    }

    fn record_status(&self, error: Option<&String>) {
        if let Some(reason) = error {
            warn!(source = self.spec.name, reason, "cannot update the source");
        }
        self.hub.status.update_source(&self.spec.name, |state| match error {
            Some(reason) => state.error = Some(reason.clone()),
            None => {
                state.error = None;
                state.fetched_unix_millis = Some(unix_millis());
            }
        });
    }
}

fn panicked(what: &str) -> String {
    format!("{what} panicked: this is a defect of drover-hub; its log says where")
}
