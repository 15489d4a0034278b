//! Tests `drover demo` by what the simulated clusters hold. Most of the time is spent waiting for rollouts' timers.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::{Program, process, tools};
use tests_wire::up::{Up, Workspace};

const CONFIG: &str = "cm/storefront";
const DEPLOYMENT: &str = "deployment/storefront";

fn start(helm: &str) -> Result<(Workspace, Up)> {
    let mut workspace = Workspace::new(&[])?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail");
    let mut up = workspace.up_from(&example, &["--helm", helm])?;
    up.wait("everything settled", |event| event["kind"] == "settled")?;
    ensure!(up.stderr().contains("demo break") && up.stderr().contains("simulated in memory"), "{}", up.stderr());
    Ok((workspace, up))
}

fn expect_live(workspace: &Workspace, cluster: &str, bundle: &str, object: &str, text: &str) -> Result<()> {
    let live = workspace.text(&["get", "objects", cluster, bundle, object, "--manifest"])?;
    ensure!(live.contains(text), "{cluster} lacks {text:?}: {live}");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn stories_run_in_a_row() -> Result<()> {
    let (workspace, up) = start(&tools::program(Program::Helm)?.to_string_lossy())?;
    let has = |cluster: &str, object: &str, text: &str| expect_live(&workspace, cluster, "storefront", object, text);
    for (cluster, text) in [("store-berlin", "podinfo:6.7.1"), ("store-osaka", "podinfo:6.7.0")] {
        expect_live(&workspace, cluster, "checkout", "deployment/checkout", text)?;
    }
    let versions = workspace.text(&["get", "versions"])?;
    ensure!(versions.contains("2.3.0"), "{versions}");

    let output = workspace.text(&["demo", "break"])?;
    ensure!(output.contains("cannot pull the image registry.invalid/nginx"), "{output}");
    let broken = Vec::from_iter(up.events()?.into_iter().filter(|event| event["health"] == "Degraded"));
    ensure!(!broken.is_empty() && broken.iter().all(|event| event["cluster"] == "store-berlin"), "{broken:?}");
    has("store-berlin", DEPLOYMENT, "docker.io/nginxinc/nginx-unprivileged:1.27.0")?;

    let output = workspace.text(&["demo", "release"])?;
    ensure!(output.contains("drover rollout approve"), "{output}");
    expect_live(&workspace, "staging", "storefront-staging", CONFIG, "Offer 2")?;
    has("store-osaka", CONFIG, "Offer 2")?;
    has("dc-frankfurt", CONFIG, "Welcome")?;

    let output = process::output(workspace.command(&["demo", "outage"])?)?;
    let progress = String::from_utf8_lossy(&output.stderr);
    let countdown = BTreeSet::from_iter(progress.lines().filter(|line| line.contains("store-lisbon as offline in")));
    ensure!(output.status.success() && countdown.len() > 1, "{progress}");
    let was_offline = |event: &Json| event["kind"] == "cluster_disconnected" && event["cluster"] == "store-lisbon";
    ensure!(up.events()?.iter().any(was_offline));
    has("store-lisbon", CONFIG, "Offer 3")?;
    has("dc-frankfurt", CONFIG, "Welcome")
}

#[test]
#[ignore = "slow end-to-end test"]
fn one_kind_of_store_breaks_and_recovers_without_helm() -> Result<()> {
    let (workspace, up) = start("no-helm")?;
    let runs = |cluster: &str, image: &str| expect_live(&workspace, cluster, "storefront", DEPLOYMENT, image);
    ensure!(up.stderr().contains("is left out. To get it, install Helm"), "{}", up.stderr());

    for version in ["1.27.1", "1.27.2"] {
        let output = workspace.text(&["demo", "hardware"])?;
        ensure!(output.contains("4 of 4 with hardware=pi fail, 0 of 5 others"), "{output}");
        runs("store-quito", &format!("registry.invalid/nginx-unprivileged:{version}"))?;
        runs("store-osaka", &format!("docker.io/nginxinc/nginx-unprivileged:{version}"))?;
    }
    let output = workspace.text(&["demo", "break"])?;
    ensure!(output.contains("Not healthy: store-denver, store-kyoto, store-lyon, store-quito."), "{output}");
    runs("store-berlin", "docker.io/nginxinc/")?;

    workspace.text(&["demo", "release"])?;
    runs("store-quito", "docker.io/nginxinc/nginx-unprivileged:1.27.4")?;

    workspace.text(&["rollback", "storefront"])?;
    let output = workspace.text(&["demo", "release"])?;
    ensure!(output.contains("Removed the pin") && output.contains("9 stores run the release"), "{output}");
    runs("store-quito", "docker.io/nginxinc/nginx-unprivileged:1.27.5")?;
    runs("dc-frankfurt", "docker.io/nginxinc/nginx-unprivileged:1.27.0")
}
