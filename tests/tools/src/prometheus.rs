//! Runs Prometheus and promtool.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::Url;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::cluster::free_port;
use crate::fleet::{WAIT, run, wait_for};
use crate::process::{Listening, Process};
use crate::tools::{self, Program};

const START_MAX: Duration = Duration::from_secs(60);
/// Another process can take a free port before Prometheus binds it.
const TRIES: usize = 5;

/// A running Prometheus, killed on drop.
#[derive(Debug)]
pub struct Prometheus {
    // Dropped before its folder.
    _process: Process,
    _dir: TempDir,
    origin: String,
}

impl Prometheus {
    /// Scrapes `targets` (job and `HOST:PORT`) and evaluates `rules` every second.
    pub fn start(targets: &[(&str, &str)], rules: &Path) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for Prometheus")?;
        let job = |(job, address): &(&str, &str)| json!({"job_name": job, "static_configs": [{"targets": [address]}]});
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [rules],
            "scrape_configs": targets.iter().map(job).collect::<Vec<_>>(),
        });
        fs::write(dir.path().join("prometheus.yaml"), format!("{config:#}"))?;
        for _ in 0..TRIES {
            let port = free_port()?;
            let mut command = Command::new(tools::program(Program::Prometheus)?);
            command.current_dir(dir.path()).args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"]);
            command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
            let mut process = Process::start("prometheus", command, &dir.path().join("prometheus.log"))?;
            if let Listening::PortTaken = process.wait_listening(port, START_MAX)? {
                continue;
            }
            let origin = format!("http://127.0.0.1:{port}");
            wait_for("Prometheus to be ready", || {
                process.ensure_running()?;
                Ok(get(&format!("{origin}/-/ready"))?.0 == 200)
            })?;
            return Ok(Self { _process: process, _dir: dir, origin });
        }
        bail!("the chosen port was taken by another process {TRIES} times")
    }

    #[must_use]
    pub fn url(&self) -> &str {
        &self.origin
    }

    /// The labels of each series that an instant query returns.
    pub fn query(&self, query: &str) -> Result<Vec<Json>> {
        let url = Url::parse_with_params(&format!("{}/api/v1/query", self.origin), [("query", query)])?;
        let (status, body) = get(url.as_str())?;
        ensure!(status == 200, "{query}: {body}");
        let response: Json = serde_json::from_str(&body)?;
        let series = response["data"]["result"].as_array().with_context(|| format!("{query}: {body}"))?;
        Ok(series.iter().map(|one| one["metric"].clone()).collect())
    }

    /// Waits until a query returns a series.
    pub fn wait_series(&self, query: &str) -> Result<()> {
        wait_for(query, || Ok(!self.query(query)?.is_empty()))
    }
}

/// Runs promtool in `dir` and returns its stdout. A failure quotes its output.
pub fn promtool(dir: &Path, args: &[&str]) -> Result<String> {
    let mut command = Command::new(tools::program(Program::Promtool)?);
    command.current_dir(dir).args(args);
    run(command)
}

/// The status and body of a plain HTTP request, as a scraper or a probe sends it.
pub fn get(url: &str) -> Result<(u16, String)> {
    let client = reqwest::blocking::Client::builder().tls_certs_only([]).no_proxy().timeout(WAIT).build()?;
    let response = client.get(url).send().with_context(|| format!("cannot reach {url}"))?;
    Ok((response.status().as_u16(), response.text()?))
}
