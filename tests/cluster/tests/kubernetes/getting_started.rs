//! Runs every shell block of docs/getting-started.md, and checks the manifests and permissions in deploy/.

use std::collections::VecDeque;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::shell::{self, Shell, blocks};
use tests_cluster::site;
use tests_tools::fleet::{self, Backend, Fleet, program, wait_for};
use tests_tools::{Cluster, Options, process};

const PAGE: &str = include_str!("../../../../docs/getting-started.md");
const MANIFESTS: &str = include_str!("../../../../deploy/spoke/admin.yaml");
/// The port used on the page.
const PORT: &str = "7443";

/// Runs the page's blocks with a kubeconfig in place of `FILE`, and with a free port because tests run in parallel.
struct PageRunner {
    blocks: VecDeque<String>,
    shell: Shell,
    cluster: Cluster,
    home: tempfile::TempDir,
    port: String,
}

impl PageRunner {
    fn start() -> Result<Self> {
        let cluster = Cluster::start(Options::bare("kitchen"))?;
        let home = tempfile::tempdir()?;
        let port = tests_tools::cluster::free_port()?.to_string();
        let mut bash = Command::new("bash");
        bash.args(["--noprofile", "--norc"]);
        shell::environment(&mut bash, home.path())?;
        let (blocks, shell) = (blocks(PAGE), Shell::start(bash)?);
        Ok(Self { blocks, shell, cluster, home, port })
    }

    /// Runs the next block.
    fn next(&mut self) -> Result<String> {
        let block = self.blocks.pop_front().context("the page has fewer blocks than this test expects")?;
        let kubeconfig = self.cluster.kubeconfig();
        let kubeconfig = kubeconfig.to_str().context("a path that is not UTF-8")?;
        self.shell.run(&block.replace("FILE", kubeconfig).replace(PORT, &self.port))
    }

    /// Runs `drover` outside the shell. Returns `None` if it fails.
    fn drover(&self, args: &[&str]) -> Result<Option<String>> {
        let mut command = Command::new(program("drover")?);
        shell::environment(&mut command, self.home.path())?;
        let output = process::output(command_with(command, args))?;
        Ok(output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Waits until the hub status matches the predicate.
    fn wait_status(&self, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<()> {
        let mut last = Json::Null;
        let found = wait_for(description, || {
            if let Some(text) = self.drover(&["status", "-o", "json"])? {
                last = serde_json::from_str(&text)?;
            }
            Ok(predicate(&last))
        });
        found.with_context(|| format!("{last:#}"))
    }

    fn wait_settled(&self) -> Result<()> {
        self.wait_status("hello is settled", |status| {
            fleet::bundle(status, "kitchen", "main/hello").is_some_and(|hello| {
                hello["sync"] == "Applied" && hello["health"] == "Healthy" && hello["hold"].is_null()
            })
        })
    }

    /// The text in the live ConfigMap, or `None` if it does not exist.
    fn text(&self) -> Result<Option<String>> {
        let get = ["-n", "hello", "get", "configmap", "hello", "-o", "jsonpath={.data.text}"];
        let output = self.cluster.kubectl(get)?;
        Ok(output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    fn wait_text(&self, expected: Option<&str>) -> Result<()> {
        wait_for(&format!("the text {expected:?}"), || Ok(self.text()?.as_deref() == expected))
    }
}

fn command_with(mut command: Command, args: &[&str]) -> Command {
    command.args(args);
    command
}

fn ensure_all(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn getting_started_guide_works() -> Result<()> {
    let mut page = PageRunner::start()?;
    page.next().context("the files")?;
    ensure_all(&page.next()?, &["1 bundle, 1 cluster: 0 defects, 0 notes", "text: Hello, world"])?;
    page.next().context("the first commit")?;
    ensure_all(&page.next()?, &["created hub", "admin context", "context.json"])?;
    page.next().context("the hub")?;
    page.wait_status("the hub has read the source", |status| status["sources"][0]["commit"].is_string())?;
    page.next().context("the spoke")?;
    page.wait_settled()?;
    ensure_all(&page.next()?, &["main/hello", "Applied", "Healthy", "Cluster kitchen", "text: Hello, world"])?;

    page.next().context("the change")?;
    page.wait_text(Some("Hello, wide world"))?;
    page.next().context("the deletion by hand")?;
    page.wait_text(Some("Hello, wide world"))?;
    page.next().context("the deletion without a hub")?;
    page.wait_text(Some("Hello, wide world"))?;
    page.next().context("the hub once more")?;
    page.wait_settled()?;
    let clusters: Json = serde_json::from_str(&page.drover(&["get", "clusters", "-o", "json"])?.context("no answer")?)?;
    ensure!(clusters["clusters"][0]["sent_delta_bytes"] == 0, "{clusters:#}");

    page.next().context("the bundle leaves Git")?;
    page.wait_status("the guard holds hello", |status| {
        fleet::bundle(status, "kitchen", "main/hello").is_some_and(|hello| hello["hold"]["kind"] == "guard")
    })?;
    ensure_all(&page.next()?, &["drover rollout approve main/hello --deletions", "ConfigMap hello/hello"])?;
    ensure!(page.text()?.is_some(), "the object was deleted before approval");
    ensure_all(&page.next()?, &["ConfigMap hello/hello", "approved"])?;
    page.wait_text(None)?;
    page.next().context("the end")?;
    ensure!(page.blocks.is_empty(), "the page has more blocks than this test expects: {:?}", page.blocks);
    Ok(())
}

#[test]
#[ignore = "needs an API server and Helm"]
fn deploy_manifests_are_valid_and_grant_enough_permissions() -> Result<()> {
    const NAME: &str = "store-berlin";
    const USER: &str = "system:serviceaccount:drover-system:drover-spoke";
    let cluster = Cluster::start(Options::full(NAME))?;
    ensure!(MANIFESTS.contains("EDIT"), "the manifests must contain the EDIT placeholder");
    cluster.kubectl_text(["create", "namespace", "drover-system"], "")?;
    let secret = ["-n", "drover-system", "create", "secret", "generic", "drover-join", "--from-literal=token=x"];
    cluster.kubectl_text(secret, "")?;
    // Strict validation rejects unknown fields.
    cluster.kubectl_text(["apply", "--validate=strict", "-f", "-"], &MANIFESTS.replace("EDIT", NAME))?;

    let mut fleet = Fleet::new()?;
    let kubeconfig = fleet.dir().join("kubeconfig.json");
    site::kubeconfig_of(&cluster, "drover-spoke", &kubeconfig)?;
    fleet.repo.copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail"))?;
    let commit = fleet.repo.commit("the retail example")?;
    fleet.use_renderers()?;
    fleet.start_hub()?;
    fleet.join("staging", Backend::Memory)?;
    fleet.join(NAME, Backend::Kube(kubeconfig))?;
    fleet.wait("the spoke is connected", |status| {
        let all = status["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
        all.iter().any(|item| item["cluster"] == NAME && item["connected"] == true)
    })?;
    fleet.wait_settled(&commit)?;

    let audit = cluster.audit()?;
    let ours = || audit.iter().filter(|entry| entry.user == USER);
    ensure!(
        ours().any(|entry| entry.verb == "patch" && entry.resource == "deployments"),
        "the spoke did not use its service account"
    );
    let refused: Vec<_> = ours().filter(|entry| entry.code == 403).collect();
    ensure!(refused.is_empty(), "{refused:#?}\n{}", fleet.spoke_log(NAME));
    Ok(())
}
