//! Benchmarks the hub of a large fleet: its memory after commits, queries and restarts, the time until the first response
//! after a restart, and the size of the log and the snapshot.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::state::Fleet;
use hub_server::storage::state_machine::FleetMachine;
use proto_wire::status::{GetFleetStatusRequest, GetSummaryRequest};
use tests_wire::{procfs, status_client};

use crate::commits::{FleetSize, bundle, clusters};
use crate::show;
use crate::standalone_hub::{CommitTiming, StandaloneHub};

/// Memory is read once the hub has used at most `QUIET_CPU` within `SETTLE`.
const SETTLE: Duration = Duration::from_secs(3);
const QUIET_CPU: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn run(size: FleetSize) -> Result<()> {
    let (count, bundles, per_bundle) = (size.clusters(), size.bundles(), size.objects_or(100));
    show(&[("clusters, bundles, objects per bundle", format!("{count}, {bundles}, {per_bundle}"))]);
    let objects =
        |bundles: usize, value: &str| (0..bundles).map(|one| config_maps(one, per_bundle, value)).collect::<Vec<_>>();
    let files = [clusters(count), (0..bundles).map(bundle).collect(), objects(bundles, "first")].concat();
    let (mut standalone, first) = StandaloneHub::start(&files, &[])?;
    show_commit(&standalone, "first publish", first).await?;
    let bytes = standalone.metric("entry_bytes_total")? as f64 / (count * bundles) as f64;
    show(&[("  log bytes per bundle and cluster", format!("{bytes:.1}"))]);
    if size.no_restarts {
        query_all(&standalone, size).await?;
        return commit_to_all(&standalone, |value| objects(bundles, value)).await;
    }
    show_commit(&standalone, "commit to one bundle", standalone.commit(&objects(1, "second"))?).await?;
    query_all(&standalone, size).await?;
    restart(&mut standalone, size).await?;
    query_all(&standalone, size).await?;
    // At the default size, these make the log long enough for a snapshot.
    commit_to_all(&standalone, |value| objects(bundles, value)).await?;
    restart(&mut standalone, size).await?;
    query_all(&standalone, size).await?;
    standalone.hub.fleet.kill_hub();
    show_snapshot(&standalone, size)
}

/// With several `--hub`, compares the first with each later one.
async fn commit_to_all(standalone: &StandaloneHub, files: impl Fn(&str) -> Vec<(String, String)>) -> Result<()> {
    static FIRST_HUB: OnceLock<[Duration; 2]> = OnceLock::new();
    let (pid, mut cpu) = (standalone.hub.pid()?, [Duration::ZERO; 2]);
    for value in ["third", "fourth"] {
        let before = procfs::cpu_time(pid)?.own;
        let timing = standalone.commit(&files(value))?;
        show_commit(standalone, "commit to every bundle", timing).await?;
        // The status index can still be working when the log is idle.
        let total = procfs::cpu_time(pid)?.own.saturating_sub(before);
        show(&[("  CPU until the hub is idle", format!("{:.1} s", total.as_secs_f64()))]);
        cpu = [cpu[0] + timing.cpu, cpu[1] + total];
    }
    if let (Err(own), Some(first)) = (FIRST_HUB.set(cpu), FIRST_HUB.get()) {
        let [log, hub] = [0, 1].map(|at: usize| first[at].div_duration_f64(own[at]));
        show(&[(
            "first hub's CPU against this hub's",
            format!("{log:.2} until the log is idle, {hub:.2} until the hub is"),
        )]);
    }
    Ok(())
}

async fn show_commit(standalone: &StandaloneHub, name: &str, timing: CommitTiming) -> Result<()> {
    let (elapsed, cpu) = (timing.until_idle.as_secs_f64(), timing.cpu.as_secs_f64());
    show(&[(&format!("{name}: seen -> log idle"), format!("{elapsed:.1} s; {cpu:.1} s of CPU"))]);
    show_memory(standalone).await
}

/// Makes the hub build its status index.
async fn query_all(standalone: &StandaloneHub, size: FleetSize) -> Result<()> {
    let (hub, start) = (&standalone.hub, Instant::now());
    let summary = status_client::client(&hub.context, hub.address()?)?.get_summary(GetSummaryRequest::default()).await;
    if summary.as_ref().is_err_and(|status| status.code() == tonic::Code::Unimplemented) {
        return Ok(());
    }
    let total = summary?.into_inner().total.unwrap_or_default();
    ensure!(total.up_to_date as usize == size.clusters() * size.bundles(), "not all are up to date: {total:?}");
    show(&[("summary of the whole fleet", format!("{:.2} s", start.elapsed().as_secs_f64()))]);
    show_memory(standalone).await
}

async fn restart(standalone: &mut StandaloneHub, size: FleetSize) -> Result<()> {
    let snapshots = std::fs::read_dir(standalone.hub.fleet.hub_dir().join("raft/snapshots"))?.count();
    let start = Instant::now();
    standalone.restart()?;
    let ready = start.elapsed().as_secs_f64();
    let mut client = status_client::client(&standalone.hub.context, standalone.hub.address()?)?;
    let request = GetFleetStatusRequest { clusters: vec!["cluster-0000".into()], ..Default::default() };
    let status = status_client::fleet_status(&mut client, request).await?;
    let answered = start.elapsed().as_secs_f64();
    let listed: usize = status.clusters.iter().map(|cluster| cluster.deployments.len()).sum();
    ensure!(listed == size.bundles(), "the first response has {listed} of {} bundles", size.bundles());
    let name = if snapshots == 0 { "restart from the log" } else { "restart from a snapshot" };
    show(&[(&format!("{name}: ready, first status"), format!("{ready:.2} s, {answered:.2} s"))]);
    standalone.wait_until_read_again()?;
    show_memory(standalone).await
}

async fn show_memory(standalone: &StandaloneHub) -> Result<()> {
    let (pid, start) = (standalone.hub.pid()?, Instant::now());
    loop {
        let before = procfs::cpu_time(pid)?.own;
        tokio::time::sleep(SETTLE).await;
        if procfs::cpu_time(pid)?.own.saturating_sub(before) <= QUIET_CPU {
            break;
        }
        ensure!(start.elapsed() < TIMEOUT, "timed out waiting for the hub to stop using the CPU");
    }
    let (resident, peak) = (mib(standalone.rss_bytes()?), mib(procfs::peak_rss_bytes(pid)?));
    show(&[("  memory: resident, peak since the start", format!("{resident}, {peak}"))]);
    Ok(())
}

/// Reads the state of the stopped hub from its disk, and checks that every pair is assigned there.
fn show_snapshot(standalone: &StandaloneHub, size: FleetSize) -> Result<()> {
    let log = standalone.hub.fleet.hub_dir().join("raft");
    let stored = hub_raft::read(&log, FleetMachine::initial("none")).context("the log cannot be read")?;
    let fleet = stored.machine.converted()?;
    let complete = fleet.bundles().filter(|(_, one)| {
        let is_current = one.entries.values().all(|entries| entries.released.differences(&one.wanted).is_empty());
        is_current && one.assigned().len() == size.clusters() as u64
    });
    let complete = complete.count();
    ensure!(complete == size.bundles(), "{complete} of {} bundles are assigned to every cluster", size.bundles());
    let start = Instant::now();
    let snapshot = fleet.encode();
    let written = start.elapsed();
    let decoded = Fleet::decode(&snapshot)?;
    let read = start.elapsed() - written;
    ensure!(decoded == *fleet, "the snapshot differs from the state");
    show(&[
        ("snapshot", mib(snapshot.len() as u64)),
        ("  bodies that it names", fleet.referenced().len().to_string()),
        ("  written, read", format!("{} ms, {} ms", written.as_millis(), read.as_millis())),
    ]);
    Ok(())
}

fn mib(bytes: u64) -> String {
    format!("{:.0} MiB", bytes as f64 / 1024.0 / 1024.0)
}

/// The file with a bundle's ConfigMaps, whose content differs per cluster.
fn config_maps(bundle: usize, count: usize, value: &str) -> (String, String) {
    let object = |number| {
        format!(
            "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{bundle}-{number}}}\n\
             data: {{site: \"${{site}}\", value: \"{bundle} {}\"}}\n",
            // A commit changes one object of the bundle.
            if number == 0 { value } else { "fixed" }
        )
    };
    (format!("bundle-{bundle:04}/objects.yaml"), (0..count).map(object).collect())
}
