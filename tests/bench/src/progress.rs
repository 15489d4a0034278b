//! Finds out whether a hub is idle, and whether it has finished its work on a commit.
//!
//! It uses only calls and metrics that every release has.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use hub_server::identity::Context;
use proto_model::limits;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::get_request::What;
use proto_wire::control::{BundleSummary, GetBundles, GetRequest, GetResponse, GetSources};
use tests_wire::hub::{Credentials, Hub, channel};

use crate::metrics::Scrape;

const SCRAPE_INTERVAL: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until entries, reports and acks have paused for `quiet`, and returns the time of the last log entry.
///
/// That time comes from the log's files, so that a few scrapes are enough.
pub(crate) fn wait_idle(hub: &Hub, metrics: SocketAddr, quiet: Duration, timeout: Duration) -> Result<SystemTime> {
    let counters = |now: Scrape| ["applied_index", "reports_total", "acks_total"].map(|name| now.get(name));
    let (start, mut last, mut since) = (Instant::now(), counters(Scrape::fetch(metrics)?), Instant::now());
    while since.elapsed() < quiet {
        ensure!(start.elapsed() < timeout, "timed out waiting for the hub to become idle");
        std::thread::sleep(SCRAPE_INTERVAL);
        let now = counters(Scrape::fetch(metrics)?);
        if now != last {
            (last, since) = (now, Instant::now());
        }
    }
    last_write(&hub.fleet.hub_dir().join("raft"))
}

/// The newest modification time of a file below `dir`, except for snapshots.
fn last_write(dir: &Path) -> Result<SystemTime> {
    let mut newest = SystemTime::UNIX_EPOCH;
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let entry = entry?;
        if entry.file_name() != "snapshots" {
            let metadata = entry.metadata()?;
            newest = newest.max(if metadata.is_dir() { last_write(&entry.path())? } else { metadata.modified()? });
        }
    }
    Ok(newest)
}

/// Fails unless the commit is published without errors, and every bundle is assigned to all its clusters.
pub(crate) fn check_assigned(context: &Context, address: &str, commit: &str) -> Result<Vec<BundleSummary>> {
    for source in get(context, address, What::Sources(GetSources {}))?.sources {
        ensure!(source.commit == commit, "{commit} is not published: {source:?}");
        ensure!(source.defects.iter().all(|defect| defect.note), "{commit} is not fully rendered: {source:?}");
    }
    let bundles = get(context, address, What::Bundles(GetBundles {}))?.bundles;
    ensure!(!bundles.is_empty(), "the hub has no bundles");
    for bundle in &bundles {
        ensure!(bundle.current == bundle.clusters, "not assigned to all its clusters: {bundle:?}");
    }
    Ok(bundles)
}

/// Calls `Control/Get` on one replica as the context's operator.
pub(crate) fn get(context: &Context, address: &str, what: What) -> Result<GetResponse> {
    block_on(async {
        let request = GetRequest { what: Some(what), min_applied_index: 0 };
        Ok(control(context, address)?.get(request).await?.into_inner())
    })
}

/// A lazily connected client of one replica.
pub(crate) fn control(context: &Context, address: &str) -> Result<ControlClient<tonic::transport::Channel>> {
    let own = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
    let client = ControlClient::new(channel(context, address, Some(&own))?);
    Ok(client.max_decoding_message_size(limits::CONTROL_RESPONSE_BYTES_MAX))
}

/// Runs a query on a thread of its own, which works both inside and outside of a runtime.
pub(crate) fn block_on<T: Send>(query: impl Future<Output = Result<T>> + Send) -> Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { tokio::time::timeout(QUERY_TIMEOUT, query).await.context("a query timed out")? })
    };
    std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| anyhow!("a query panicked"))?
}
