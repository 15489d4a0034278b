//! Benchmarks `StatusService` on a large declared fleet, part of which is connected.

pub(crate) mod console;
pub(crate) mod fields;
mod queries;
mod rollout;
mod versions;
mod watch;

use std::time::Duration;

use anyhow::{Result, ensure};
use proto_wire::status::GetSummaryRequest;
use tests_wire::hub::{Hub, config_map};
use tests_wire::status_client::{self, Client};
use tests_wire::{STEP_TIMEOUT, procfs};

use crate::connected::Connected;
use crate::{RunSize, log, show};

/// The bundle that changes.
const BUNDLE: &str = "main/bundle-00";

// Not a doc comment, because clap would show it as the program's description.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Size {
    /// Number of declared clusters in `status` and `console`
    #[arg(long, default_value_t = 10_000)]
    clusters: usize,
    /// Number of bundles on each cluster in `status` and `console`
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    bundles: u16,
    /// Number of regions in `status`; each watcher follows one, so with 1 all of them get every change
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    regions: u16,
    /// Number of watchers during a rollout in `status`, including the stalled one
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    watchers: u16,
    /// Number of single changes that are timed in `status`
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
    changes: u16,
}

impl Size {
    fn deployments(self) -> usize {
        self.clusters * usize::from(self.bundles)
    }
}

/// Starts a hub with extra arguments, and waits until its connected clusters are healthy.
async fn start(size: Size, shape: RunSize, args: &[&str]) -> Result<Connected> {
    ensure!(shape.spokes < size.clusters, "--spokes must be less than --clusters");
    let files = files(size);
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    let hub = Hub::start_with_args(&files, &[&log::ARGS[..], args].concat())?;
    wait_for_counts(&hub, size.deployments(), 0).await?;
    let fleet = Connected::start(hub, shape).await?;
    wait_for_counts(&fleet.hub, size.deployments(), shape.spokes * usize::from(size.bundles)).await?;
    fleet.wait_idle()?;
    Ok(fleet)
}

pub(crate) async fn run(size: Size, shape: RunSize) -> Result<()> {
    Box::pin(versions::run(size)).await?;
    let fleet = Box::pin(start(size, shape, &[])).await?;
    show(&[(
        "clusters, bundles, connected clusters",
        format!("{}, {}, {}", size.clusters, size.bundles, shape.spokes),
    )]);
    Box::pin(queries::run(&fleet.hub, size, shape.rounds)).await?;
    Box::pin(rollout::run(&fleet, size)).await?;
    Box::pin(watch::run(&fleet.hub, size)).await
}

fn files(size: Size) -> Vec<(String, String)> {
    let cluster = |number| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\n\
             metadata: {{name: {}, labels: {{region: region-{}}}}}\n",
            cluster_name(number),
            number % usize::from(size.regions)
        )
    };
    let numbers: Vec<usize> = (0..size.clusters).collect();
    let mut files = Vec::new();
    for (file, numbers) in numbers.chunks(1_000).enumerate() {
        files.push((format!("clusters-{file}.drover.yaml"), numbers.iter().copied().map(cluster).collect()));
    }
    for name in (0..size.bundles).map(|number| format!("bundle-{number:02}")) {
        let declaration = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
             spec: {{namespace: shop, targets: [{{name: all, selector: {{}}}}]}}\n"
        );
        files.push((format!("{name}/drover.yaml"), declaration));
        files.push((format!("{name}/object.yaml"), config_map(&name, "first")));
    }
    files
}

fn cluster_name(number: usize) -> String {
    format!("cluster-{number:05}")
}

/// A client on a connection of its own.
fn client(hub: &Hub) -> Result<Client> {
    status_client::client(&hub.context, hub.address()?)
}

fn hub_cpu(hub: &Hub) -> Result<Duration> {
    Ok(procfs::cpu_time(hub.pid()?)?.own)
}

/// Waits until these numbers of deployments are up to date and Healthy.
async fn wait_for_counts(hub: &Hub, up_to_date: usize, healthy: usize) -> Result<()> {
    let (mut client, start) = (client(hub)?, std::time::Instant::now());
    loop {
        let total = client.get_summary(GetSummaryRequest::default()).await?.into_inner().total.unwrap_or_default();
        if (total.up_to_date as usize, total.health.unwrap_or_default().healthy as usize) == (up_to_date, healthy) {
            return Ok(());
        }
        ensure!(start.elapsed() < STEP_TIMEOUT, "expected {up_to_date} up to date and {healthy} Healthy: {total:#?}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
