//! The steps of `docs/guides/disaster-recovery.md`, for a hub with one cluster and one bundle.

use anyhow::{Result, ensure};
use tests_tools::fleet::{self, Backend, Fleet};

use crate::history::History;
use crate::hub::{DECLARATIONS, config_map};
use crate::replicas::Replicas;

pub struct Drill {
    pub hub: Replicas,
    releases: usize,
}

impl Drill {
    pub fn start(fleet: Fleet) -> Result<Self> {
        fleet.repo.write("drover.yaml", DECLARATIONS)?;
        fleet.repo.write("web/web.yaml", &config_map("web", "first"))?;
        let mut hub = Replicas::start_in(fleet, 1, &["--timeouts", "regions"])?;
        hub.fleet.join("a", Backend::Memory)?;
        let mut drill = Self { hub, releases: 0 };
        drill.deploy()?;
        Ok(drill)
    }

    /// Returns the new value, and its commit.
    fn push(&mut self) -> Result<(String, String)> {
        self.releases += 1;
        let value = format!("release-{}", self.releases);
        self.hub.fleet.repo.write("web/web.yaml", &config_map("web", &value))?;
        let commit = self.hub.fleet.repo.commit(&value)?;
        Ok((value, commit))
    }

    /// Pushes a release, and waits until the cluster's own store has it.
    pub fn deploy(&mut self) -> Result<()> {
        let ((value, _), fleet) = (self.push()?, &self.hub.fleet);
        let journal = fleet.spoke_dir("a").join("cluster/cluster.journal");
        fleet::wait_for(&value, || {
            Ok(String::from_utf8_lossy(&std::fs::read(&journal).unwrap_or_default()).contains(&value))
        })?;
        fleet.wait("its report", |status| {
            fleet::bundle(status, "a", "main/web").is_some_and(|web| web["sync"] == "Applied")
        })?;
        let deleted = History::read(&fleet.spoke_log("a"))?.deleted;
        ensure!(deleted.is_empty(), "{deleted:?}");
        Ok(())
    }

    pub fn back_up(&self, name: &str) -> Result<()> {
        self.hub.back_up(name)
    }

    /// Git moves on meanwhile, so nothing can render what the cluster runs again.
    pub fn lose_everything_and_restore(&mut self, name: &str) -> Result<()> {
        let port = std::fs::read_to_string(self.hub.dir(1).join("port"))?;
        for replica in 1..=3 {
            self.hub.kill(replica);
            if self.hub.dir(replica).exists() {
                std::fs::remove_dir_all(self.hub.dir(replica))?;
            }
        }
        let (_, head) = self.push()?;
        let fleet = &mut self.hub.fleet;
        let mut restore = fleet.command("drover");
        restore.current_dir(fleet.dir()).env("DROVER_CONTEXT", fleet.context());
        restore
            .args(["hub", "restore", name, "--advertise", &format!("127.0.0.1:{port}"), "--dir"])
            .arg(fleet.hub_dir());
        fleet::run(restore)?;
        std::fs::write(fleet.hub_dir().join("port"), port)?;
        fleet.start_hub()?;
        fleet.wait("Git's head and the cluster's report", |status| {
            status["sources"][0]["commit"] == *head && status["recovery"]["unreported_clusters"] == 0
        })?;
        fleet.drover(&["hub", "resume"])?;
        // Up to 0.5.0, a restored hub held no cluster after that.
        if fleet.drover(&["--version"])?.contains(env!("CARGO_PKG_VERSION")) {
            fleet.drover(&["rollout", "resume", "web"])?;
        }
        Ok(())
    }

    pub fn wait_for_three_voters(&self) -> Result<()> {
        self.hub.wait_for("three voters", |all| all.len() == 3 && all.iter().all(|one| one["role"] != "learner"))?;
        self.hub.update_context_addresses()
    }
}
