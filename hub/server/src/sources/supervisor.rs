//! Starts and stops a poller for each source that the root source declares.
//!
//! The list comes from the root's published catalog, not from Git, so a new leader follows the same sources even if Git
//! is unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hub_core::state::Fleet;
use hub_core::state::command::Command;
use hub_desired::source::catalog::Catalog;
use hub_desired::source::catalog::spec::{OnRewind, SourceSpec, Verify};
use hub_git::{Fetcher, Signers};
use proto_model::Digest;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{error, info, warn};

use super::poller::follow;
use super::{SourceConfig, SourceError, SourceService};
use crate::leader::PreparedCommit;
use crate::runtime::{Panicked, spawn};
use crate::storage::state_machine;
use crate::{ROOT_SOURCE, limits};

/// Local directories that sources use.
#[derive(Clone, Debug)]
pub(super) struct SourceDirs {
    /// Contains the Git mirrors of all sources.
    pub(super) mirrors: PathBuf,
    /// Contains one folder per set of credentials.
    pub(super) credentials: Option<PathBuf>,
    /// The folder in `credentials` with the root source's age keys, which no other source gets.
    pub(super) root_key: Option<String>,
}

/// Reconciles the pollers with the declared sources until the hub stops.
pub(super) async fn supervise(service: Arc<SourceService>, dirs: SourceDirs, fetcher: Fetcher) {
    let (mut stop, mut applied) = (service.stop.clone(), service.log.subscribe());
    let retry_interval = Duration::from_secs(limits::REPLAN_INTERVAL_SECS);
    let mut supervisor = Supervisor {
        service,
        dirs,
        fetcher,
        catalog: None,
        declared: BTreeMap::new(),
        running: BTreeMap::new(),
        retired: BTreeSet::new(),
    };
    loop {
        let before = supervisor.relevant_state(supervisor.service.log.state().fleet());
        if let Err(reason) = supervisor.reconcile().await {
            warn!(reason = reason.to_string(), "cannot read the declared sources; keeping the current ones");
        }
        // Waking on any entry would compare all sources each time, and loop on this task's own rejected entries.
        let changed = async {
            applied.wait_for(|now| supervisor.relevant_state(state_machine::fleet(now)) != before).await.is_ok()
        };
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            is_open = changed => if !is_open {
                return;
            },
            // A missing body may have arrived, or the source limit may no longer be reached.
            () = tokio::time::sleep(retry_interval) => {}
        }
    }
}

/// The part of Fleet that determines which sources can be started and stopped.
#[derive(PartialEq)]
struct RelevantState {
    catalog: Option<Digest>,
    sources: usize,
    /// The retired sources whose last bundle is gone.
    emptied: Vec<String>,
}

struct Supervisor {
    service: Arc<SourceService>,
    dirs: SourceDirs,
    fetcher: Fetcher,
    /// Digest of the root catalog from which `declared` was read.
    catalog: Option<Digest>,
    declared: BTreeMap<String, SourceSpec>,
    running: BTreeMap<String, Running>,
    /// Removed sources for which an empty catalog has been submitted.
    retired: BTreeSet<String>,
}

struct Running {
    spec: SourceConfig,
    /// `None` if the declaration was refused.
    task: Option<JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Start or restart its poller.
    Follow(Box<SourceConfig>),
    /// The declaration is not allowed, with the reason.
    Refuse(Box<SourceConfig>, &'static str),
    /// It is no longer declared: remove its bundles, subject to the deletion guard.
    Retire(String),
    /// Its last bundle is gone: remove it from Fleet.
    Forget(String),
}

impl Step {
    fn source(&self) -> &str {
        match self {
            Self::Follow(spec) | Self::Refuse(spec, _) => &spec.name,
            Self::Retire(name) | Self::Forget(name) => name,
        }
    }
}

/// The steps needed to match the declarations; empty if they already match.
fn steps(
    fleet: &Fleet,
    wanted: &[SourceConfig],
    running: &BTreeMap<String, &SourceConfig>,
    retired: &BTreeSet<String>,
) -> Vec<Step> {
    let root_is_local = fleet.sources().get(ROOT_SOURCE).is_some_and(|root| super::is_local(&root.url));
    let changed = wanted.iter().filter(|spec| running.get(&spec.name) != Some(spec));
    let started = changed.map(|spec| match refusal(spec, root_is_local) {
        Some(reason) => Step::Refuse(Box::new(spec.clone()), reason),
        None => Step::Follow(Box::new(spec.clone())),
    });
    let mut steps = Vec::new();
    let names: BTreeSet<&str> = wanted.iter().map(|spec| &*spec.name).chain([ROOT_SOURCE]).collect();
    for name in fleet.sources().keys().filter(|name| !names.contains(name.as_str())) {
        if !retired.contains(name) {
            steps.push(Step::Retire(name.clone()));
        } else if !has_bundles(fleet, name) {
            steps.push(Step::Forget(name.clone()));
        }
    }
    // Remove first, to free up slots under the source limit.
    steps.extend(started);
    steps
}

fn refusal(spec: &SourceConfig, root_is_local: bool) -> Option<&'static str> {
    if spec.is_local() && !root_is_local {
        return Some("a local path is allowed only if the root source is also a local path; use a URL");
    }
    None
}

fn has_bundles(fleet: &Fleet, source: &str) -> bool {
    fleet.delivery().bundles.values().any(|bundle| bundle.spec.source() == source)
}

impl Supervisor {
    fn relevant_state(&self, fleet: &Fleet) -> RelevantState {
        let root = fleet.sources().get(ROOT_SOURCE).and_then(|root| root.head.as_ref());
        let emptied = self.retired.iter().filter(|name| !has_bundles(fleet, name)).cloned().collect();
        RelevantState { catalog: root.map(|head| head.catalog), sources: fleet.sources().len(), emptied }
    }

    async fn reconcile(&mut self) -> Result<(), SourceError> {
        let state = self.service.log.state();
        // Until the root has been read, its declarations are unknown, so nothing is stopped.
        let root = state.fleet().sources().get(ROOT_SOURCE).and_then(|root| root.head.as_ref());
        let Some(digest) = root.map(|head| head.catalog) else { return Ok(()) };
        if self.catalog != Some(digest) {
            self.declared = self.read(digest).await?;
            self.catalog = Some(digest);
        }
        self.running.retain(|name, one| {
            let ended = one.task.as_ref().is_some_and(JoinHandle::is_finished);
            if ended {
                error!(source = name, "the source's poller exited and is restarted; this is a bug in drover-hub");
            }
            !ended
        });
        let wanted: Vec<SourceConfig> =
            self.declared.iter().map(|(name, spec)| self.dirs.spec(name, spec, &self.declared)).collect();
        let running = self.running.iter().map(|(name, one)| (name.clone(), &one.spec)).collect();
        self.service.status.retain_sources(|name| {
            name == ROOT_SOURCE || self.declared.contains_key(name) || state.fleet().sources().contains_key(name)
        });
        for step in steps(state.fleet(), &wanted, &running, &self.retired) {
            let name = step.source().to_owned();
            if let Err(reason) = self.execute(step, state.fleet()).await {
                // Continue with the other sources; this one is retried later.
                warn!(source = name, reason = reason.to_string(), "cannot start or stop a declared source");
                self.service.status.update_source(&name, |state| state.error = Some(reason.to_string()));
            }
        }
        Ok(())
    }

    async fn execute(&mut self, step: Step, fleet: &Fleet) -> Result<(), SourceError> {
        match step {
            Step::Follow(spec) => self.follow(*spec).await,
            Step::Refuse(spec, reason) => self.refuse(*spec, reason).await,
            Step::Retire(name) => self.retire(&name, fleet).await,
            Step::Forget(name) => self.forget(&name).await,
        }
    }

    /// The sources that a catalog declares. A missing catalog is an error, never an empty list.
    async fn read(&self, digest: Digest) -> Result<BTreeMap<String, SourceSpec>, SourceError> {
        let bodies = Arc::clone(&self.service.bodies);
        let reading = spawn_blocking(move || {
            let decoded = bodies.decode_catalog(&digest).ok_or(SourceError::CatalogMissing)?;
            decoded.map_err(|error| SourceError::CatalogInvalid(error.to_string()))
        });
        let catalog = reading.await.map_err(|_| Panicked("reading a catalog"))??;
        Ok(catalog.sources.iter().map(|(name, item)| (name.clone(), item.spec.clone())).collect())
    }

    /// Records a source's location in the log. If it moved, content from the old location must not be published any
    /// more.
    async fn record(&mut self, spec: &SourceConfig) -> Result<(), SourceError> {
        self.stop_poller(&spec.name).await;
        self.service.triggers.remove(&spec.name);
        self.retired.remove(&spec.name);
        let state = self.service.log.state();
        let known = state.fleet().sources().get(&spec.name);
        let same = known
            .is_some_and(|known| known.url == spec.url && known.reference == spec.reference && known.path == spec.path);
        let verified = spec.signers.is_some();
        if same && known.is_some_and(|known| known.verified == verified) {
            return Ok(());
        }
        if !same && known.is_some_and(|known| known.head.is_some()) {
            warn!(
                source = spec.name,
                url = spec.url,
                "the source's URL, ref or path changed; its new head is accepted without a rewind check"
            );
        }
        if !same {
            self.service.leader.forget(&spec.name).await;
        }
        let (source, url) = (spec.name.clone(), spec.url.clone());
        let (reference, path) = (spec.reference.clone(), spec.path.clone());
        let command = Command::Source { source, url, reference, path, verified };
        self.service.leader.command(command).await.map(drop).map_err(SourceError::from)
    }

    /// Stops a poller and waits for it, so that it cannot later submit a commit from an old location or with old
    /// permissions.
    async fn stop_poller(&mut self, name: &str) {
        let Some(mut running) = self.running.remove(name) else { return };
        if let Some(task) = running.task.take() {
            task.abort();
            // The result is a cancellation or an earlier panic; the task is finished either way.
            drop(task.await);
        }
    }

    async fn follow(&mut self, spec: SourceConfig) -> Result<(), SourceError> {
        self.record(&spec).await?;
        info!(source = spec.name, url = spec.url, "following a source");
        self.service.status.update_source(&spec.name, |state| state.error = None);
        let mirror = spec.mirror();
        let (name, mirrors) = (spec.name.clone(), spec.mirrors.clone());
        let _ = spawn_blocking(move || remove_mirrors(&mirrors, &name, Some(&mirror))).await;
        let task = spawn(follow(Arc::clone(&self.service), spec.clone(), self.fetcher.clone()));
        self.running.insert(spec.name.clone(), Running { spec, task: Some(task) });
        Ok(())
    }

    async fn refuse(&mut self, spec: SourceConfig, reason: &'static str) -> Result<(), SourceError> {
        self.record(&spec).await?;
        self.service.status.update_source(&spec.name, |state| state.error = Some(reason.to_owned()));
        self.running.insert(spec.name.clone(), Running { spec, task: None });
        Ok(())
    }

    /// Publishes an empty catalog for the source. The deletion guard decides whether its bundles are removed.
    async fn retire(&mut self, name: &str, fleet: &Fleet) -> Result<(), SourceError> {
        self.stop_poller(name).await;
        self.service.triggers.remove(name);
        info!(source = name, "the source is no longer declared; removing its bundles, subject to the deletion guard");
        let reason = format!(
            "removed: {ROOT_SOURCE} no longer declares this source; it is listed until its last bundle is deleted"
        );
        self.service.status.update_source(name, |state| state.error = Some(reason));
        let head = fleet.sources().get(name).and_then(|source| source.head.as_ref());
        let commit = head.map(|head| head.commit.clone()).unwrap_or_default();
        if has_bundles(fleet, name) {
            let prepared = self.empty_commit(name, commit).await?;
            self.service.leader.prepared(Arc::new(prepared)).await?;
        }
        self.retired.insert(name.to_owned());
        Ok(())
    }

    async fn empty_commit(&self, name: &str, commit: String) -> Result<PreparedCommit, SourceError> {
        let catalog = Arc::new(Catalog::default());
        let catalog_digest = self.service.store_catalog(&catalog).await?;
        Ok(PreparedCommit { source: name.to_owned(), commit, catalog, catalog_digest, ..PreparedCommit::default() })
    }

    async fn forget(&mut self, name: &str) -> Result<(), SourceError> {
        self.service.leader.forget(name).await;
        let command = Command::Forget { source: name.to_owned() };
        self.service.leader.command(command).await?;
        self.service.status.forget_source(name);
        self.retired.remove(name);
        info!(source = name, "removed the source after its last bundle was deleted");
        let (name, mirrors) = (name.to_owned(), self.dirs.mirrors.clone());
        let _ = spawn_blocking(move || remove_mirrors(&mirrors, &name, None)).await;
        Ok(())
    }
}

impl SourceDirs {
    fn spec(&self, name: &str, declared: &SourceSpec, all: &BTreeMap<String, SourceSpec>) -> SourceConfig {
        let is_shared = declared.decryption_key == self.root_key || declared.shares_key(all.values());
        let folder = self.credentials.as_ref().zip(declared.credentials.as_ref()).map(|(dir, name)| dir.join(name));
        SourceConfig {
            name: name.to_owned(),
            url: declared.url.clone(),
            reference: declared.reference.clone(),
            path: declared.path.trim_matches('/').to_owned(),
            hook_secret: folder.map(|folder| folder.join(hub_credentials::WEBHOOK)),
            token_file: None,
            credentials: declared.credentials.clone(),
            credentials_dir: self.credentials.clone(),
            decryption_key: if is_shared { None } else { declared.decryption_key.clone() },
            poll: declared.poll.map(|poll| Duration::from_secs(poll.secs)),
            follows_rewinds: declared.on_rewind == OnRewind::Follow,
            signers: (declared.verify == Verify::Required).then(|| Signers::Keys(declared.keys.clone())),
            permissions: Some(declared.may.clone()),
            mirrors: self.mirrors.clone(),
        }
    }
}

/// Deletes a source's mirrors except `keep`. A failure only wastes disk space.
fn remove_mirrors(mirrors: &std::path::Path, name: &str, keep: Option<&std::path::Path>) {
    let Ok(entries) = std::fs::read_dir(mirrors) else { return };
    for path in entries.filter_map(Result::ok).map(|entry| entry.path()) {
        let file = path.file_name().and_then(|file| file.to_str());
        let rest = file.and_then(|file| file.strip_prefix(name)?.strip_prefix('-'));
        let is_own_mirror =
            rest.is_some_and(|rest| rest.len() == 8 && rest.bytes().all(|byte| byte.is_ascii_hexdigit()));
        if is_own_mirror
            && Some(&*path) != keep
            && let Err(error) = std::fs::remove_dir_all(&path)
        {
            warn!(path = %path.display(), %error, "cannot remove an old Git mirror");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn spec(name: &str, url: &str) -> SourceConfig {
        let declared: SourceSpec = serde_json::from_value(serde_json::json!({"url": url})).unwrap();
        dirs().spec(name, &declared, &BTreeMap::new())
    }

    fn dirs() -> SourceDirs {
        SourceDirs {
            mirrors: "/mirrors".into(),
            credentials: Some("/credentials".into()),
            root_key: Some("root".into()),
        }
    }

    #[test]
    fn a_source_gets_no_key_that_opens_the_files_of_other_namespaces() {
        let sources = [
            ("copy", "root", "shop", false),
            ("shop", "shop", "shop", true),
            ("shop-jobs", "shop", "shop", true),
            ("bank", "common", "bank", false),
            ("mail", "common", "mail", false),
        ];
        let declared = sources.map(|(name, key, namespace, _)| {
            let spec =
                serde_json::json!({"url": "https://h/x", "decryptionKey": key, "may": {"namespaces": [namespace]}});
            (name.to_owned(), serde_json::from_value::<SourceSpec>(spec).unwrap())
        });
        let all = BTreeMap::from(declared);
        for (name, _, _, has_key) in sources {
            assert_eq!(dirs().spec(name, &all[name], &all).decryption_key.is_some(), has_key, "{name}");
        }
    }

    fn fleet(root: &str, others: &[&str], bundles: &[&str]) -> Fleet {
        let mut fleet = Fleet::new("h");
        let source = |url: &str| hub_core::state::Source { url: url.into(), ..Default::default() };
        fleet.edit_for_test().sources.insert(ROOT_SOURCE.into(), source(root));
        others
            .iter()
            .for_each(|name| drop(fleet.edit_for_test().sources.insert((*name).into(), source("https://h/x"))));
        bundles.iter().for_each(|name| _ = fleet.edit_for_test().delivery.facts.add_bundle(name));
        fleet
    }

    const NONE: BTreeMap<String, &SourceConfig> = BTreeMap::new();

    #[test]
    fn starts_declared_sources_and_restarts_changed_ones() {
        let fleet = fleet("https://h/root", &[], &[]);
        let (a, b) = (spec("a", "https://h/a"), spec("b", "https://h/b"));
        let wanted = [a.clone(), b.clone()];
        let follow = |spec: &SourceConfig| Step::Follow(Box::new(spec.clone()));
        assert_eq!(steps(&fleet, &wanted, &NONE, &BTreeSet::new()), [follow(&a), follow(&b)]);
        let moved = spec("b", "https://h/c");
        let running = BTreeMap::from([("a".to_owned(), &a), ("b".to_owned(), &moved)]);
        assert_eq!(steps(&fleet, &wanted, &running, &BTreeSet::new()), [follow(&b)]);
        let restricted = SourceConfig { permissions: None, ..b.clone() };
        let running = BTreeMap::from([("a".to_owned(), &a), ("b".to_owned(), &restricted)]);
        assert_eq!(steps(&fleet, &wanted, &running, &BTreeSet::new()), [follow(&b)], "its permissions changed");
    }

    #[test]
    fn forgets_removed_source_after_its_last_bundle() {
        let retired: BTreeSet<String> = ["a".to_owned()].into();
        let left = fleet("https://h/root", &["a", "ab"], &["a/web", "ab/web", "main/web"]);
        let expected = [Step::Retire("a".into()), Step::Retire("ab".into())];
        assert_eq!(steps(&left, &[], &NONE, &BTreeSet::new()), expected);
        assert_eq!(steps(&left, &[], &NONE, &retired), [Step::Retire("ab".into())]);
        let gone = fleet("https://h/root", &["a"], &["ab/web", "main/web"]);
        assert_eq!(steps(&gone, &[], &NONE, &retired), [Step::Forget("a".into())]);
    }

    #[test]
    fn local_path_requires_local_root() {
        let a = spec("a", "/srv/a");
        let refused = steps(&fleet("https://h/root", &[], &[]), std::slice::from_ref(&a), &NONE, &BTreeSet::new());
        assert!(matches!(refused.as_slice(), [Step::Refuse(..)]), "{refused:?}");
        let followed = steps(&fleet("/srv/root", &[], &[]), std::slice::from_ref(&a), &NONE, &BTreeSet::new());
        assert_eq!(followed, [Step::Follow(Box::new(a))]);
    }

    #[test]
    fn removes_only_the_sources_own_mirrors() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["a-0123abcd", "a-deadbeef", "a-b-0123abcd", "a-other", "b-0123abcd"] {
            std::fs::create_dir(dir.path().join(name)).unwrap();
        }
        remove_mirrors(dir.path(), "a", Some(&dir.path().join("a-deadbeef")));
        let left: BTreeSet<_> = std::fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        assert_eq!(left, ["a-deadbeef", "a-b-0123abcd", "a-other", "b-0123abcd"].map(str::to_owned).into());
    }
}
