//! A large fleet's hub that starts again: what lies in its log for each bundle of each cluster, how long until it answers,
//! and what its state takes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hub_core::state::Fleet;
use hub_server::log::Replicated;
use proto_wire::control::StatusRequest;

use crate::commits::clusters;
use crate::lone::Lone;
use crate::show;

/// Declared clusters, each of which runs every bundle; bundles, and objects of each.
const CLUSTERS: usize = 1_000;
const BUNDLES: usize = 1_000;
const OBJECTS: usize = 100;
/// After it answers, until its memory is looked at.
const REST: Duration = Duration::from_secs(5);

/// Measures, and prints what it found.
///
/// # Errors
/// The hub fails or takes too long.
pub(crate) async fn run() -> Result<()> {
    let (mut lone, first) = Lone::start(&files(), &[])?;
    let (bytes, before) = (lone.counted("entry_bytes_total")?, lone.rss_bytes()?);
    let start = Instant::now();
    lone.hub.restart()?;
    let ready = start.elapsed();
    let mut control = lone.hub.control(Some(&lone.hub.admin()))?;
    control.status(StatusRequest { clusters: vec!["cluster-0000".into()], ..StatusRequest::default() }).await?;
    let answered = start.elapsed();
    tokio::time::sleep(REST).await;
    let after = lone.rss_bytes()?;
    lone.hub.fleet.kill_hub();
    let log = lone.hub.fleet.hub_dir().join("raft");
    let left = hub_raft::read(&log, Replicated::new(Fleet::new("none"))).context("the log cannot be read")?;
    let fleet = left.machine.into_fleet();
    let start = Instant::now();
    let snapshot = fleet.encode();
    let written = start.elapsed();
    let start = Instant::now();
    drop(Fleet::decode(&snapshot)?);
    let read = start.elapsed();
    let mib = |bytes: u64| format!("{:.0} MiB", bytes as f64 / 1024.0 / 1024.0);
    show(&[
        ("clusters, bundles, objects of each", format!("{CLUSTERS}, {BUNDLES}, {OBJECTS}")),
        ("first publish: seen -> log at rest", format!("{:.1} s", first.at_rest.as_secs_f64())),
        ("bytes of the log, of a bundle and cluster", format!("{:.1}", bytes as f64 / (CLUSTERS * BUNDLES) as f64)),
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
