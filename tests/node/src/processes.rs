//! Runs Drover's debug programs as processes beside the cluster.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use tests_tools::fleet::{Backend, Fleet, Repo};
use tests_tools::{Program, tools};

use crate::cluster::Cluster;
use crate::site::{CANARY, Installation, LATER, declare_clusters, supply_zone};

pub(crate) struct Processes(Fleet);

impl Processes {
    pub(crate) fn start(cluster: &Cluster) -> Result<Self> {
        let mut fleet = Fleet::new()?;
        declare_clusters(&fleet.repo)?;
        fleet.hub_args(&["--web", "127.0.0.1:0"]);
        fleet.spoke_args(&["--ask", "logs"]);
        fleet.use_helm(&tools::program(Program::Helm)?);
        fleet.start_hub()?;
        let mut this = Self(fleet);
        cluster.run(&["create", "namespace", "drover-system"])?;
        supply_zone(cluster, this.cli())?;
        this.0.join(CANARY, Backend::Kube(cluster.kubeconfig.clone()))?;
        this.0.join(LATER, Backend::Memory)?;
        Ok(this)
    }
}

impl Installation for Processes {
    fn repo(&self) -> &Repo {
        &self.0.repo
    }

    /// The hub reads the repository in place.
    fn push(&self, _: &Cluster) -> Result<()> {
        Ok(())
    }

    fn cli(&self) -> Command {
        let mut command = self.0.command("drover");
        command.env("DROVER_CONTEXT", self.0.context());
        command
    }

    fn later_journal(&self) -> Option<PathBuf> {
        Some(self.0.spoke_dir(LATER).join("cluster/cluster.journal"))
    }

    fn logs(&self, _: &Cluster) -> Vec<(String, String)> {
        let spokes = [CANARY, LATER].map(|name| (format!("spoke-{name}"), self.0.spoke_log(name)));
        [("hub".to_owned(), self.0.hub_log())].into_iter().chain(spokes).collect()
    }
}
