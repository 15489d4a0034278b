//! Runs docs/guides/by-hand.md against a real Git server and three real clusters, replacing only the server URL
//! and the port.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::shell::{self, Shell, blocks};
use tests_tools::fleet::{bundle, program, wait_for};
use tests_tools::gitea::Gitea;
use tests_tools::{Cluster, Options, process};

const PAGE: &str = include_str!("../../../../docs/guides/by-hand.md");
/// The URL and port used on the page.
const SERVER: &str = "https://git.example.com/acme/fleet.git";
const PORT: &str = "7443";
const CLUSTERS: [&str; 3] = ["dc-frankfurt", "store-berlin", "staging"];

fn drover(home: &Path, args: &[&str]) -> Result<Json> {
    let mut command = Command::new(program("drover")?);
    shell::environment(&mut command, home)?;
    command.args(args);
    let output = process::output(command)?;
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

fn wait_settled(home: &Path) -> Result<()> {
    let mut last = Json::Null;
    let settled = wait_for("all three clusters are settled", || {
        last = drover(home, &["status", "-o", "json"])?;
        Ok(CLUSTERS.iter().all(|cluster| {
            let all = last["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
            let found = all.iter().find(|item| item["cluster"] == *cluster);
            let bundles = found.and_then(|item| item["bundles"].as_array()).map(Vec::as_slice).unwrap_or_default();
            let is_settled =
                |item: &Json| item["health"] == "Healthy" && item["sync"] == "Applied" && item["hold"].is_null();
            !bundles.is_empty() && bundles.iter().all(is_settled)
        }))
    });
    settled.with_context(|| format!("{last:#}"))
}

#[test]
#[ignore = "needs an API server and Gitea"]
fn by_hand_guide_works() -> Result<()> {
    let mut blocks = blocks(PAGE);
    let gitea = Gitea::start()?;
    gitea.create("fleet")?;
    let home = tempfile::tempdir()?;
    let work = home.path().join("drover-by-hand");
    let mut clusters = Vec::new();
    for name in CLUSTERS {
        clusters.push(Cluster::start(Options::full(name))?);
    }
    let port = tests_tools::cluster::free_port()?.to_string();
    let ca = home.path().join("ca.pem");
    fs::write(&ca, gitea.ca())?;

    let mut bash = Command::new("bash");
    bash.args(["--noprofile", "--norc"]);
    shell::environment(&mut bash, home.path())?;
    bash.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).env("GIT_TOKEN", gitea.token());
    // The user's own Git configuration.
    let credential_helper = format!("!f() {{ echo username=x-access-token; echo password={}; }}; f", gitea.token());
    bash.env("GIT_SSL_CAINFO", &ca).env("GIT_CONFIG_COUNT", "1");
    bash.env("GIT_CONFIG_KEY_0", "credential.helper").env("GIT_CONFIG_VALUE_0", credential_helper);
    // The binaries are already built and on `PATH`, so the build step is a no-op.
    bash.env("CARGO", "true").env("SSL_CERT_FILE", &ca);
    let mut shell = Shell::start(bash)?;
    let mut next = |description: &'static str| -> Result<String> {
        let block = blocks.pop_front().context("the section has fewer blocks than this test expects")?;
        let block = block.replace(SERVER, &gitea.https("fleet")).replace(PORT, &port);
        shell.run(&block).context(description)
    };

    next("the repository")?;
    for (name, cluster) in CLUSTERS.iter().zip(&clusters) {
        let target = work.join(format!("{name}.kubeconfig"));
        fs::copy(cluster.kubeconfig(), &target)?;
        fs::set_permissions(&target, fs::Permissions::from_mode(0o600))?;
    }
    next("the hub")?;
    next("the spokes")?;
    wait_settled(home.path())?;
    let shown = next("the status")?;
    ensure!(shown.contains("staging") && shown.contains("Healthy"), "{shown}");

    next("the change")?;
    wait_for("three replicas in the cluster", || {
        let get = ["-n", "shop", "get", "deployment", "storefront", "-o", "jsonpath={.status.availableReplicas}"];
        Ok(clusters[1].kubectl(get)?.stdout == b"3")
    })?;
    wait_settled(home.path())?;
    let shown = next("the end")?;
    ensure!(shown.contains("storefront") && shown.contains("3/3"), "{shown}");
    let status = drover(home.path(), &["status", "-o", "json"])?;
    ensure!(bundle(&status, "store-berlin", "main/storefront").is_some(), "{status:#}");
    ensure!(blocks.is_empty(), "the section has more blocks than this test expects: {blocks:?}");
    Ok(())
}
