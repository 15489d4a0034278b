//! Runs the source tasks while this replica is the leader, and configures the root source from the arguments or the
//! log.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use hub_core::state::Fleet;
use hub_core::state::command::Command;
use hub_desired::source::catalog::check_url;
use hub_git::Fetcher;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, warn};

use super::poller::follow;
use super::supervisor::{SourceDirs, supervise};
use super::{SourceConfig, SourceService};
use crate::args::Run;
use crate::runtime::stopping;
use crate::storage::DataDir;
use crate::{ROOT_SOURCE, limits};

/// Starts the source tasks for each term as leader, until the hub stops.
pub(crate) async fn run(service: Arc<SourceService>, dir: DataDir, args: Run, fetcher: Fetcher) {
    let (mut terms, mut stop) = (service.leader.terms(), service.stop.clone());
    let dirs = SourceDirs {
        mirrors: dir.sources(),
        credentials: args.credentials_dir.clone(),
        root_key: args.decryption_key.clone(),
    };
    loop {
        tokio::select! {
            () = stopping(&mut stop) => return,
            () = until(&mut terms, Option::is_some) => {}
        }
        let term = *terms.borrow();
        let mut tasks = JoinSet::new();
        tasks.spawn(follow_root(Arc::clone(&service), dir.clone(), args.clone(), fetcher.clone()));
        tasks.spawn(supervise(Arc::clone(&service), dirs.clone(), fetcher.clone()));
        tasks.spawn(super::images::run(Arc::clone(&service), dirs.credentials.clone(), fetcher.clone()));
        tokio::select! {
            () = stopping(&mut stop) => return,
            () = until(&mut terms, |now| *now != term) => {}
            // The tasks return only when the hub stops.
            _ = tasks.join_next() => return,
        }
        // Anything they were about to submit belongs to the term that ended.
        tasks.shutdown().await;
        service.triggers.clear();
    }
}

async fn until(terms: &mut watch::Receiver<Option<u64>>, condition: impl FnMut(&Option<u64>) -> bool) {
    // If the leader loop is gone, the hub is stopping.
    if terms.wait_for(condition).await.is_err() {
        std::future::pending().await
    }
}

async fn follow_root(service: Arc<SourceService>, dir: DataDir, args: Run, fetcher: Fetcher) {
    let retry_interval = Duration::from_secs(limits::REPLAN_INTERVAL_SECS);
    loop {
        match record(&service, &dir, &args).await {
            Ok(Some(spec)) => return follow(service, spec, fetcher).await,
            Ok(None) => {
                warn!("no root source is configured; start with --source URL|PATH");
                std::future::pending::<()>().await;
            }
            Err(reason) => {
                error!("cannot follow the root source: {reason:#}");
                service.status.update_source(ROOT_SOURCE, |state| state.error = Some(format!("{reason:#}")));
                tokio::time::sleep(retry_interval).await;
            }
        }
    }
}

/// Records the root source in the log and returns its configuration.
async fn record(service: &Arc<SourceService>, dir: &DataDir, args: &Run) -> anyhow::Result<Option<SourceConfig>> {
    let Some(spec) = spec(service.log.state().fleet(), dir, args)? else { return Ok(None) };
    let command = Command::Source {
        source: spec.name.clone(),
        url: spec.url.clone(),
        reference: spec.reference.clone(),
        path: spec.path.clone(),
        verified: spec.signers.is_some(),
    };
    service.leader.command(command).await.context("record the source")?;
    Ok(Some(spec))
}

fn spec(fleet: &Fleet, dir: &DataDir, args: &Run) -> anyhow::Result<Option<SourceConfig>> {
    let known = fleet.sources().get(ROOT_SOURCE);
    let (url, reference, path) = match (&args.source, known) {
        (Some(url), _) => (absolute(url)?, args.reference.clone(), args.path.trim_matches('/').to_owned()),
        (None, Some(known)) => (known.url.clone(), known.reference.clone(), known.path.clone()),
        (None, None) => return Ok(None),
    };
    check(fleet, &url, args)?;
    let named = args.credentials_dir.as_ref().zip(args.credentials.as_ref());
    let named = named.map(|(dir, name)| dir.join(name).join(hub_credentials::WEBHOOK));
    Ok(Some(SourceConfig {
        name: ROOT_SOURCE.to_owned(),
        url,
        reference,
        path,
        token_file: args.token_file.clone(),
        credentials: args.credentials.clone(),
        credentials_dir: args.credentials_dir.clone(),
        decryption_key: args.decryption_key.clone(),
        signers: args.verify_with.clone().map(hub_git::Signers::File),
        poll: args.poll,
        hook_secret: args.hook_secret_file.clone().or(named),
        follows_rewinds: false,
        permissions: None,
        mirrors: dir.sources(),
    }))
}

/// Validates the root source at startup, so that an error is not delayed until this replica becomes the leader.
pub(crate) fn check_root(fleet: &Fleet, args: &Run) -> anyhow::Result<()> {
    match &args.source {
        Some(url) => check(fleet, &absolute(url)?, args),
        None => fleet.sources().get(ROOT_SOURCE).map_or(Ok(()), |known| check(fleet, &known.url, args)),
    }
}

/// Rejects a disallowed URL, and signature verification that would be dropped by accident.
fn check(fleet: &Fleet, url: &str, args: &Run) -> anyhow::Result<()> {
    check_url(url).map_err(|reason| anyhow::anyhow!("--source: {reason}"))?;
    let was_verified = fleet.sources().get(ROOT_SOURCE).is_some_and(|known| known.verified);
    anyhow::ensure!(
        args.verify_with.is_some() || args.unverified || !was_verified,
        "the previous start required signed commits; pass --verify-with again, or --unverified to stop \
             verifying signatures"
    );
    Ok(())
}

/// Makes a local path absolute, so that it does not depend on the working directory of a later start.
fn absolute(url: &str) -> anyhow::Result<String> {
    if url.contains("://") || url.split('/').next().is_some_and(|first| first.contains(':')) {
        return Ok(url.to_owned());
    }
    let path = std::path::absolute(Path::new(url)).with_context(|| format!("--source {url}"))?;
    Ok(path.to_string_lossy().into_owned())
}
