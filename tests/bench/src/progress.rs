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
use proto_wire::status::{BundleDetails, ListBundleDetailsRequest, ListSourcesRequest, SourceDetails};
use tests_wire::hub::{Credentials, Hub, channel};
use tests_wire::status_client;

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
pub(crate) fn check_assigned(context: &Context, address: &str, commit: &str) -> Result<Vec<BundleDetails>> {
    for source in sources(context, address)? {
        ensure!(source.commit == commit, "{commit} is not published: {source:?}");
        ensure!(source.defects.iter().all(|defect| defect.note), "{commit} is not fully rendered: {source:?}");
    }
    let bundles = bundles(context, address)?;
    ensure!(!bundles.is_empty(), "the hub has no bundles");
    for bundle in &bundles {
        ensure!(bundle.up_to_date == bundle.clusters, "not assigned to all its clusters: {bundle:?}");
    }
    Ok(bundles)
}

/// All sources, as one replica has them.
pub(crate) fn sources(context: &Context, address: &str) -> Result<Vec<SourceDetails>> {
    all_pages(|page_token| async move {
        let request = ListSourcesRequest { page_token, page_size: i32::MAX };
        let page = status_client::client(context, address)?.list_sources(request).await?.into_inner();
        Ok((page.sources, page.next_page_token))
    })
}

/// All bundles, as one replica has them.
pub(crate) fn bundles(context: &Context, address: &str) -> Result<Vec<BundleDetails>> {
    all_pages(|page_token| async move {
        let request = ListBundleDetailsRequest { page_token, page_size: i32::MAX, ..Default::default() };
        let page = status_client::client(context, address)?.list_bundle_details(request).await?.into_inner();
        Ok((page.bundles, page.next_page_token))
    })
}

fn all_pages<T: Send, Page: Future<Output = Result<(Vec<T>, String)>> + Send>(
    get: impl Fn(String) -> Page + Send,
) -> Result<Vec<T>> {
    block_on(async move {
        let (mut all, mut token) = get(String::new()).await?;
        while !token.is_empty() {
            let (items, next) = get(token).await?;
            all.extend(items);
            token = next;
        }
        Ok(all)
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
