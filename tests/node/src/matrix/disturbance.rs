//! Disturbs the cluster before and during the release under test.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::cell::{Cell, DISTURBED_NODE, Disturbance, Kind, Workload};
use super::judge::Snapshot;
use super::releases::PRINTER;
use super::testbed::{Power, Testbed, switch};
use crate::cluster::{Cluster, eventually};
use crate::manifests::NEXT;

/// A Pod is added every second time, which is more often than the soak is long.
const SCALE_INTERVAL: Duration = Duration::from_secs(8);
const OUTAGE: Duration = Duration::from_secs(10);

/// Does the damage that precedes the commit.
pub(super) fn prepare(cluster: &Cluster, disturbance: Disturbance, cells: &[&Cell]) -> Result<()> {
    if disturbance == Disturbance::DeadNode {
        switch(Power::Off, &[DISTURBED_NODE])?;
    }
    for Cell { name, kind, .. } in cells {
        match kind {
            Kind::Good(Workload::BesideOldCrash) => break_printer(cluster, name)?,
            Kind::Good(Workload::Paused) => {
                cluster.run(&["rollout", "pause", "deployment", name, "--namespace", name])?;
            }
            _ => {}
        }
    }
    if disturbance == Disturbance::DeadNode {
        wait_node(cluster, "Ready=Unknown")?;
    }
    Ok(())
}

/// Returns when the disturbance is over.
pub(super) fn run(testbed: &Testbed<'_>, disturbance: Disturbance, cells: &[&Cell], committed: Instant) -> Result<()> {
    let cluster = testbed.cluster;
    let end = committed + disturbance.past_deadline();
    match disturbance {
        Disturbance::None => Ok(()),
        Disturbance::Scaling => scale_until(cluster, cells, end),
        Disturbance::Drain => {
            ensure_in_time(testbed, cells)?;
            cluster.run(&["drain", DISTURBED_NODE, "--ignore-daemonsets", "--force", "--timeout=2m"])?;
            cluster.run(&["uncordon", DISTURBED_NODE]).map(drop)
        }
        Disturbance::DeadNode => {
            thread::sleep(end.saturating_duration_since(Instant::now()));
            switch(Power::On, &[DISTURBED_NODE])?;
            wait_node(cluster, "Ready")
        }
        Disturbance::PowerCut => {
            ensure_in_time(testbed, cells)?;
            testbed.switch_site(Power::Off)?;
            thread::sleep(OUTAGE);
            testbed.switch_site(Power::On)
        }
    }
}

/// A good release that has already left the canary would pass without a test.
fn ensure_in_time(testbed: &Testbed<'_>, cells: &[&Cell]) -> Result<()> {
    let snapshot = Snapshot::take(testbed)?;
    for cell in cells.iter().filter(|cell| matches!(cell.kind, Kind::Good(_))) {
        ensure!(!snapshot.later_has(cell, NEXT), "{} ended its soak before the disturbance began", cell.name);
    }
    Ok(())
}

fn wait_node(cluster: &Cluster, condition: &str) -> Result<()> {
    cluster.run(&["wait", &format!("--for=condition={condition}"), "--timeout=2m", "node", DISTURBED_NODE]).map(drop)
}

fn break_printer(cluster: &Cluster, namespace: &str) -> Result<()> {
    cluster.run(&["create", "configmap", PRINTER, "--from-literal=BROKEN=1", "--namespace", namespace])?;
    cluster.run(&["delete", "pods", &format!("--selector=app={PRINTER}"), "--namespace", namespace])?;
    eventually("the printer to keep crashing", || {
        let pods = cluster.pods(namespace)?;
        let restarts =
            pods.iter().filter_map(|pod| pod["status"]["containerStatuses"][0]["restartCount"].as_u64()).max();
        ensure!(restarts >= Some(2), "its restarts: {restarts:?}");
        Ok(())
    })
}

/// There is no metrics server, so this writes the scale as the autoscaler would.
fn scale_until(cluster: &Cluster, cells: &[&Cell], end: Instant) -> Result<()> {
    for added in [1, 0].into_iter().cycle().take_while(|_| Instant::now() < end) {
        for cell in cells.iter().filter(|cell| cell.disturbance == Disturbance::Scaling) {
            let kind = if cell.kind == Kind::Good(Workload::StatefulSet) { "statefulset" } else { "deployment" };
            let replicas = format!("--replicas={}", cell.replicas() + added);
            cluster.run(&["scale", kind, &cell.name, &replicas, "--namespace", &cell.name])?;
        }
        thread::sleep(SCALE_INTERVAL);
    }
    Ok(())
}
