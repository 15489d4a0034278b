//! The fleet that all scenarios share: a hub, the real cluster as the canary, and an in-memory cluster in a later wave.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Repo};
use tests_tools::web_client::WebClient;

use crate::cluster::{Cluster, eventually};
use crate::manifests::{declaration, documents};
use crate::packaged::Packaged;
use crate::processes::Processes;

/// The real cluster.
pub(crate) const CANARY: &str = "berlin";
/// The in-memory cluster.
pub(crate) const LATER: &str = "lisbon";

/// The variable `zone`, with which the real cluster joins. It is never committed.
pub(crate) const ZONE: &str = "zone-from-terraform";

/// A running hub and the spokes of both clusters.
pub(crate) trait Installation: Send + Sync {
    fn repo(&self) -> &Repo;
    /// Makes the repository's head visible to the hub.
    fn push(&self, cluster: &Cluster) -> Result<()>;
    /// `drover` with an administrator's context.
    fn cli(&self) -> Command;
    /// The name and log of each program.
    fn logs(&self, cluster: &Cluster) -> Vec<(String, String)>;
    /// The storage of the in-memory cluster, if it is on this machine.
    fn later_journal(&self) -> Option<PathBuf> {
        None
    }
}

pub(crate) struct Site {
    installation: Box<dyn Installation>,
    pub(crate) cluster: Cluster,
    /// The output of `make dist`, if Drover was installed from it.
    pub(crate) dist: Option<PathBuf>,
    /// Held from the first write of a commit until its push.
    committing: Mutex<()>,
    console: WebClient,
    pub(crate) console_url: String,
}

/// Makes the first commit, which declares the clusters.
pub(crate) fn declare_clusters(repo: &Repo) -> Result<()> {
    repo.write("drover.yaml", &clusters(&json!({})))?;
    repo.commit("Declare the clusters").map(drop)
}

fn clusters(spec: &Json) -> String {
    let cluster = |name: &str, wave: &str| {
        let mut cluster = declaration("Cluster", name, spec);
        cluster["metadata"]["labels"] = json!({"wave": wave});
        cluster
    };
    documents(&[cluster(CANARY, "canary"), cluster(LATER, "later")])
}

/// Applies the ConfigMap of `drover cluster join --variable`. The spoke itself runs as a process or from its chart.
pub(crate) fn supply_zone(cluster: &Cluster, mut drover: Command) -> Result<()> {
    drover.args(["cluster", "join", CANARY, "--print", "--image=unused", &format!("--variable=zone={ZONE}")]);
    let printed = fleet::run(drover)?;
    let config_map = printed.split("---\n").find(|document| document.contains("kind: ConfigMap"));
    cluster.run_with_input(&["create", "-f", "-"], config_map.context("join printed no ConfigMap")?).map(drop)
}

impl Site {
    pub(crate) fn start(cluster: Cluster, dist: Option<&Path>) -> Result<Self> {
        let dist = dist.map(std::path::absolute).transpose()?;
        let installation: Box<dyn Installation> = match &dist {
            Some(dist) => Box::new(Packaged::install(&cluster, dist).with_context(|| overview(&cluster))?),
            None => Box::new(Processes::start(&cluster)?),
        };
        let (committing, console) = (Mutex::default(), WebClient::new(&[])?);
        let mut site = Self { installation, cluster, dist, committing, console, console_url: String::new() };
        let connected = eventually("both spokes to connect", || {
            let list = site.json(&["get", "clusters"])?;
            let clusters = list["clusters"].as_array().into_iter().flatten();
            ensure!(clusters.filter(|cluster| cluster["connected"] == true).count() == 2, "{list}");
            Ok(())
        });
        if let Err(error) = connected {
            return Err(error.context(format!("{}\nlogs: {}", overview(&site.cluster), site.save_logs()?.display())));
        }
        let link = site.drover(&["ui", "--print"])?;
        let page = site.console.open_sign_in_link(&link)?;
        ensure!(page.status == 303, "cannot sign in to the console: {page:?}");
        site.console_url = page.url.origin().ascii_serialization();
        Ok(site)
    }

    /// Commits and pushes these files, and returns the commit's id.
    pub(crate) fn commit(&self, message: &str, files: &[(String, String)]) -> Result<String> {
        let (_committing, repo) = (self.committing.lock(), self.installation.repo());
        files.iter().try_for_each(|(path, text)| repo.write(path, text))?;
        let commit = repo.commit(message)?;
        self.installation.push(&self.cluster)?;
        Ok(commit)
    }

    /// Opens the clusters' maintenance window, or moves it half a day away.
    pub(crate) fn set_window(&self, is_open: bool) -> Result<()> {
        let hour = (std::time::UNIX_EPOCH.elapsed()?.as_secs() / 3_600 + if is_open { 0 } else { 12 }) % 24;
        let spec = json!({"maintenance": [{"schedule": format!("0 {hour} * * *"), "duration": "3h"}]});
        self.commit("Move the maintenance window", &[("drover.yaml".into(), clusters(&spec))]).map(drop)
    }

    pub(crate) fn cli(&self, arguments: &[&str]) -> Command {
        let mut command = self.installation.cli();
        command.args(arguments);
        command
    }

    pub(crate) fn drover(&self, arguments: &[&str]) -> Result<String> {
        fleet::run(self.cli(arguments))
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Result<Json> {
        Ok(serde_json::from_str(&self.drover(&[arguments, &["-o", "json"]].concat())?)?)
    }

    pub(crate) fn later_journal(&self) -> Option<PathBuf> {
        self.installation.later_journal()
    }

    /// The HTML of one of the console's pages.
    pub(crate) fn page(&self, path: &str) -> Result<String> {
        let page = self.console.clone().get(&format!("{}{path}", self.console_url))?;
        ensure!(page.status == 200, "the console answers {path} with {}", page.status);
        Ok(page.text)
    }

    /// Writes the logs of the hub and the spokes to the target folder, and returns where.
    pub(crate) fn save_logs(&self) -> Result<PathBuf> {
        let folder = log_folder()?;
        for (name, log) in self.installation.logs(&self.cluster) {
            fs::write(folder.join(format!("{name}.log")), log)?;
        }
        Ok(folder)
    }
}

pub(crate) fn log_folder() -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let folder = program.ancestors().nth(2).context("no target folder")?.join("test-logs/tests-node");
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// The Pods and warnings of a cluster in which Drover did not start.
pub(crate) fn overview(cluster: &Cluster) -> String {
    let get = |arguments: &[&str]| cluster.run(arguments).unwrap_or_else(|error| error.to_string());
    let warnings = get(&["get", "events", "--all-namespaces", "--field-selector=type=Warning"]);
    format!("Drover did not start:\n{}{warnings}", get(&["get", "pods", "--all-namespaces"]))
}
