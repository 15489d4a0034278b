//! The fleet of one round. The hub and the later wave are always processes, because they must survive the site's power cut.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use parking_lot::RwLock;
use serde_json::json;
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::node;

use super::cell::{Cell, DISTURBED_NODE, SPARE_NODE, STABLE_NODE};
use super::releases;
use crate::cluster::Cluster;
use crate::cut_off::relay;
use crate::manifests::GOOD;
use crate::packaged::{chart, push_image, restricted_namespace};
use crate::site::{CANARY, LATER, declare_clusters, log_folder, overview};

const SPOKE: &str = "drover-spoke";
const IN_SYSTEM: &str = "--namespace=drover-system";
const MACHINES: [&str; 4] = ["control-plane", STABLE_NODE, SPARE_NODE, DISTURBED_NODE];

pub(super) struct Testbed<'a> {
    pub(super) cluster: &'a Cluster,
    fleet: RwLock<Fleet>,
    is_spoke_a_pod: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Power {
    On,
    Off,
}

pub(super) fn switch(power: Power, machines: &[&str]) -> Result<()> {
    let mut script = node::command()?;
    script.arg(if matches!(power, Power::On) { "on" } else { "off" }).args(machines);
    fleet::run(script).map(drop)
}

/// Removes the spoke and the workloads of an earlier round. Deleting every namespace would take much longer.
pub(super) fn clear(cluster: &Cluster) -> Result<()> {
    cluster.run(&["delete", "deployments", "--all", IN_SYSTEM, "--cascade=foreground"])?;
    cluster.run(&["delete", "deployments,daemonsets,statefulsets,hpa", "--all", "--all-namespaces", "--wait=false"])?;
    cluster
        .run(&["delete", "namespace/drover-system", "clusterrolebinding/drover-spoke", "--ignore-not-found"])
        .map(drop)
}

impl<'a> Testbed<'a> {
    /// Returns when both clusters run the first release of every cell.
    pub(super) fn start(cluster: &'a Cluster, dist: Option<&Path>, cells: &[&Cell]) -> Result<Self> {
        let listener = TcpListener::bind((cluster.node_address.context("the matrix needs the test node")?, 0))?;
        let mut fleet = Fleet::with_address(|_| Ok(listener.local_addr()?.to_string()))?;
        relay(listener, fleet.connect_admin_directly()?);
        declare_clusters(&fleet.repo)?;
        fleet.start_hub()?;
        cluster.apply(&[restricted_namespace("drover-system")])?;
        match dist {
            Some(dist) => install_spoke(cluster, &fleet, dist)?,
            None => fleet.join(CANARY, Backend::Kube(cluster.kubeconfig.clone()))?,
        }
        fleet.join_all(&[LATER])?;
        fleet::wait_for("the spoke to connect", || Ok(fleet.cluster(CANARY)?["connected"] == true))
            .with_context(|| overview(cluster))?;
        let this = Self { cluster, fleet: RwLock::new(fleet), is_spoke_a_pod: dist.is_some() };
        let commit = this.commit(cells, GOOD)?;
        this.fleet.read().drover(&["wait", "--commit", &commit, "--timeout=3m"]).with_context(|| overview(cluster))?;
        Ok(this)
    }

    pub(super) fn commit(&self, cells: &[&Cell], release: &str) -> Result<String> {
        let repo = &self.fleet.read().repo;
        for cell in cells {
            let files = releases::build(self.cluster, cell, release).files(&cell.name);
            files.iter().try_for_each(|(path, text)| repo.write(path, text))?;
        }
        repo.commit(&format!("Release {release}"))
    }

    /// Switches the control plane, every node and the spoke.
    pub(super) fn switch_site(&self, power: Power) -> Result<()> {
        match power {
            _ if self.is_spoke_a_pod => switch(power, &MACHINES),
            Power::Off => {
                self.fleet.write().kill_spoke(CANARY);
                switch(power, &MACHINES)
            }
            Power::On => {
                switch(power, &MACHINES)?;
                fleet::wait_for("the API server", || Ok(self.cluster.run(&["get", "--raw", "/readyz"]).is_ok()))?;
                self.fleet.write().start_spoke(CANARY)
            }
        }
    }

    /// The storage of the later wave's cluster. It is append-only, so it also shows a release that came and went.
    pub(super) fn later_journal(&self) -> Result<String> {
        let path = self.fleet.read().spoke_dir(LATER).join("cluster/cluster.journal");
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(super) fn diagnosis(&self, cell: &Cell) -> String {
        let fleet = self.fleet.read();
        let parts = [
            fleet.drover(&["rollout", "describe", &cell.name]),
            fleet.drover(&["explain", CANARY, &cell.name]),
            fleet.drover(&["history", &cell.name, "-o", "wide"]),
            self.cluster.run(&["get", "pods", "-o", "wide", "--namespace", &cell.name]),
        ];
        parts.map(|part| part.unwrap_or_else(|error| error.to_string())).join("\n")
    }

    pub(super) fn save_logs(&self, round: &str) -> Result<PathBuf> {
        let fleet = self.fleet.read();
        let spoke = if self.is_spoke_a_pod {
            self.cluster.run(&["logs", IN_SYSTEM, "deployment/drover-spoke"]).unwrap_or_else(|error| error.to_string())
        } else {
            fleet.spoke_log(CANARY)
        };
        let folder = log_folder()?;
        for (name, log) in [("hub", fleet.hub_log()), (CANARY, spoke), (LATER, fleet.spoke_log(LATER))] {
            fs::write(folder.join(format!("{round}-{name}.log")), log)?;
        }
        Ok(folder)
    }
}

fn install_spoke(cluster: &Cluster, fleet: &Fleet, dist: &Path) -> Result<()> {
    push_image(cluster, dist, SPOKE)?;
    let values = json!({
        "cluster": CANARY,
        "image": {"repository": cluster.image(SPOKE)},
        "token": fleet.drover(&["cluster", "join-token", "--cluster", CANARY])?.trim(),
        "nodeSelector": {"kubernetes.io/hostname": STABLE_NODE},
    });
    cluster.helm(&["install", SPOKE, &chart(dist, SPOKE), IN_SYSTEM, &format!("--set-json={values}")]).map(drop)
}
