//! Benchmarks restarting the hub of a large fleet: log bytes per bundle and cluster, time until the first response,
//! memory use and snapshot size.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hub_core::state::Fleet;
use hub_server::storage::state_machine::FleetMachine;
use proto_wire::control::StatusRequest;

use crate::commits::clusters;
use crate::show;
use crate::standalone_hub::StandaloneHub;

/// The number of clusters, of bundles on each cluster, and of objects per bundle.
const CLUSTERS: usize = 1_000;
const BUNDLES: usize = 1_000;
const OBJECTS: usize = 100;
/// The wait between the first response and measuring memory.
const SETTLE: Duration = Duration::from_secs(5);

pub(crate) async fn run() -> Result<()> {
    let (mut standalone, first) = StandaloneHub::start(&files(), &[])?;
    let (bytes, before) = (standalone.metric("entry_bytes_total")?, standalone.rss_bytes()?);
    let start = Instant::now();
    standalone.hub.restart()?;
    let ready = start.elapsed();
    let mut control = standalone.hub.control(Some(&standalone.hub.admin()))?;
    control.status(StatusRequest { clusters: vec!["cluster-0000".into()], ..StatusRequest::default() }).await?;
    let answered = start.elapsed();
    tokio::time::sleep(SETTLE).await;
    let after = standalone.rss_bytes()?;
    standalone.hub.fleet.kill_hub();
    let log = standalone.hub.fleet.hub_dir().join("raft");
    let stored = hub_raft::read(&log, FleetMachine::new(Fleet::new("none"))).context("the log cannot be read")?;
    let fleet = stored.machine.into_fleet();
    let start = Instant::now();
    let snapshot = fleet.encode();
    let written = start.elapsed();
    let start = Instant::now();
    drop(Fleet::decode(&snapshot)?);
    let read = start.elapsed();
    let mib = |bytes: u64| format!("{:.0} MiB", bytes as f64 / 1024.0 / 1024.0);
    show(&[
        ("clusters, bundles, objects per bundle", format!("{CLUSTERS}, {BUNDLES}, {OBJECTS}")),
        ("first publish: seen -> log idle", format!("{:.1} s", first.until_idle.as_secs_f64())),
        ("log bytes per bundle and cluster", format!("{:.1}", bytes as f64 / (CLUSTERS * BUNDLES) as f64)),
        ("killed and started -> ready", format!("{:.2} s", ready.as_secs_f64())),
        ("killed and started -> first status answered", format!("{:.2} s", answered.as_secs_f64())),
        ("memory before, and after the start", format!("{}, {}", mib(before), mib(after))),
        ("snapshot", mib(snapshot.len() as u64)),
        ("  written, read", format!("{} ms, {} ms", written.as_millis(), read.as_millis())),
    ]);
    Ok(())
}

fn files() -> Vec<(String, String)> {
    let mut files = vec![clusters(CLUSTERS)];
    for bundle in 0..BUNDLES {
        let mut objects = String::new();
        for number in 0..OBJECTS {
            objects.push_str(&format!(
                "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{bundle}-{number}}}\n\
                 data: {{site: \"${{site}}\", value: \"{bundle} {number}\"}}\n"
            ));
        }
        let declaration = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{bundle:04}}}\n\
             spec: {{namespace: shop, variables: {{site: {{}}}}, targets: [{{name: all, selector: {{}}}}]}}\n"
        );
        files.push((format!("bundle-{bundle:04}/drover.yaml"), declaration));
        files.push((format!("bundle-{bundle:04}/objects.yaml"), objects));
    }
    files
}
