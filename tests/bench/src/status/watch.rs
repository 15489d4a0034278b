//! Measures one unfiltered watch: its snapshot, the size and latency of single changes, and its traffic while idle.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto_model::delta::ToHub;
use proto_wire::status::{Health, WatchRequest};
use tests_wire::hub::Hub;
use tests_wire::spoke::Spoke;
use tests_wire::status_client::{Resources, Watch, is_keepalive};
use tokio::time::timeout;

use super::{BUNDLE, Size, client, cluster_name};
use crate::show;
use crate::stats::Times;

/// How long to wait for further messages about one change.
const QUIET: Duration = Duration::from_millis(50);
const IDLE: Duration = Duration::from_secs(20);

pub(super) async fn run(hub: &Hub, size: Size) -> Result<()> {
    let cluster = cluster_name(size.clusters - 1);
    let (mut spoke, mut stream) = Spoke::attached(hub, &cluster).await?;
    spoke.sync_until(&mut stream, |spoke| spoke.reports.len() == usize::from(size.bundles)).await?;

    let start = Instant::now();
    let mut watch = Watch::synced(&mut client(hub)?, WatchRequest::default()).await?;
    let received = (watch.resources.clusters.len(), watch.resources.deployments.len());
    ensure!(received == (size.clusters, size.deployments()), "the snapshot is incomplete: {received:?}");
    show(&[
        ("Watch snapshot", format!("{:.1} s, {} bytes", start.elapsed().as_secs_f64(), watch.received_bytes)),
        ("  largest message", format!("{} bytes", watch.largest_message_bytes)),
    ]);
    watch.read_until(|now| now.clusters.get(&cluster).is_some_and(|item| item.health() == Health::Healthy)).await?;
    read_for(&mut watch, 20 * QUIET).await?;

    let (mut times, mut bytes_max) = (Times::default(), 0);
    let mut report = spoke.reports.get(BUNDLE).context("the spoke has no report")?.clone();
    let states = [(proto_model::Health::Degraded, Health::Degraded), (proto_model::Health::Healthy, Health::Healthy)];
    for (reported, expected) in states.into_iter().cycle().take(size.changes.into()) {
        report.health = reported;
        let has_arrived =
            |now: &Resources| now.deployment(&cluster, BUNDLE).is_some_and(|item| item.health() == expected);
        let (before, start) = (watch.received_bytes, Instant::now());
        stream.send(&ToHub::Report(report.clone())).await;
        watch.read_until(has_arrived).await?;
        times.push(start.elapsed());
        read_for(&mut watch, QUIET).await?;
        bytes_max = bytes_max.max(watch.received_bytes - before);
    }
    show(&[
        ("one report -> watcher", format!("{times}, p99 {:.1} ms", times.percentile(99))),
        ("  most bytes for one change", format!("{bytes_max} bytes")),
    ]);

    read_for(&mut watch, 20 * QUIET).await?;
    let before = watch.received_bytes;
    let (keepalives, others) = read_for(&mut watch, IDLE).await?;
    let idle = format!("{} bytes: {keepalives} keepalives, {others} other messages", watch.received_bytes - before);
    show(&[(&format!("idle watch, {} s", IDLE.as_secs()), idle)]);
    ensure!(watch.snapshots == 1, "the watch was resynchronized");
    Ok(())
}

/// Returns the numbers of keepalives and of other messages.
async fn read_for(watch: &mut Watch, time: Duration) -> Result<(usize, usize)> {
    let (start, mut keepalives, mut others) = (Instant::now(), 0, 0);
    while let Ok(message) = timeout(time.saturating_sub(start.elapsed()), watch.read()).await {
        *(if is_keepalive(&message?) { &mut keepalives } else { &mut others }) += 1;
    }
    Ok((keepalives, others))
}
