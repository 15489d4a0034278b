//! Runs the guide's recipe for a k3s node, and upgrades that spoke through Git.
//!
//! There is no k3s here. [`INSTALL`] stands in for it: like k3s, it creates an Addon for the manifest and marks each
//! object with it, and it changes neither when the file is removed.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use serde_json::Value as Json;
use tests_cluster::shell::{self, Shell, blocks};
use tests_cluster::site::connected;
use tests_tools::Cluster;
use tests_tools::fleet::{self, Fleet};

use crate::join::{NEXT, chart, commit_example, copy, start_cluster, start_hub, wait_hold};

const GUIDE: &str = include_str!("../../../../docs/guides/provisioned-clusters.md");
const REFERENCE: &str = include_str!("../../../../docs/reference/spoke.md");
const SITE: &str = "store-berlin";
const ADDON: &str = "/apis/k3s.cattle.io/v1/namespaces/kube-system/addons/drover-spoke";
const INSTALL: &str = r#"
k3s() { "$@"; }
kubectl create -f - <<'END'
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: addons.k3s.cattle.io}
spec:
  group: k3s.cattle.io
  scope: Namespaced
  names: {kind: Addon, plural: addons}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
END
addon='{"apiVersion": "k3s.cattle.io/v1", "kind": "Addon", "metadata": {"name": "drover-spoke", "namespace": "kube-system"}}'
until kubectl create -f - <<< "$addon"; do sleep 0.2; done
mark=objectset.rio.cattle.io
kubectl annotate --local -f manifests/drover-spoke.yaml -o json "$mark/id=" "$mark/owner-gvk=k3s.cattle.io/v1, Kind=Addon" \
  "$mark/owner-name=drover-spoke" "$mark/owner-namespace=kube-system" | kubectl apply --server-side --field-manager deploy@store -f -
"#;

/// Writes the user data as the guide says, and plays cloud-init with the commands that `runs` accepts.
fn provision(fleet: &Fleet, cluster: &Cluster, runs: impl Fn(&str) -> bool) -> Result<()> {
    let home = tempfile::tempdir()?;
    let mut bash = Command::new("bash");
    bash.args(["--noprofile", "--norc"]);
    shell::environment(&mut bash, home.path())?;
    bash.env("DROVER_CONTEXT", fleet.context()).env("KUBECONFIG", cluster.kubeconfig());
    let mut shell = Shell::start(bash)?;
    let recipe = blocks(GUIDE).into_iter().find(|block| block.contains("get.k3s.io")).context("no recipe for k3s")?;
    shell.run(&recipe.replace("--label tier=store", "--label tier=store --label canary=true"))?;

    let user_data = fs::read_to_string(home.path().join("user-data"))?.replace("/var/lib/rancher/k3s/server/", "");
    let user_data: Json = serde_saphyr::from_str(&user_data)?;
    let file = |field: &str| user_data["write_files"][0][field].as_str().context("incomplete write_files");
    fs::create_dir(home.path().join("manifests"))?;
    fs::write(home.path().join(file("path")?), base64::engine::general_purpose::STANDARD.decode(file("content")?)?)?;
    let commands = user_data["runcmd"].as_array().context("no runcmd")?.iter().filter_map(Json::as_str);
    for command in commands.filter(|command| runs(command)) {
        shell.run(if command.contains("get.k3s.io") { INSTALL } else { command })?;
    }
    fleet.wait("the spoke is connected", |status| connected(status, SITE))?;
    fleet::run(copy(&chart(), &fleet.repo.dir().join("spoke/chart"))?).map(drop)
}

fn yaml_block(part: &str) -> Result<&'static str> {
    let mut blocks = REFERENCE.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.contains(part)).with_context(|| format!("the reference has no block with {part}"))
}

#[test]
#[ignore = "needs an API server and Helm"]
fn spoke_of_the_recipe_is_upgraded_through_git() -> Result<()> {
    let (fleet, (cluster, node)) = (start_hub()?, start_cluster(SITE)?);
    provision(&fleet, &cluster, |_| true)?;
    let commit = commit_example(&fleet, NEXT, "")?;
    node.wait_running(NEXT)?;
    fleet
        .wait("the new spoke reports", |status| connected(status, SITE) && fleet::is_settled(status, &commit))
        .map(drop)
}

#[test]
#[ignore = "needs an API server and Helm"]
fn site_that_kept_its_addon_is_repaired_through_git() -> Result<()> {
    let (fleet, (cluster, node)) = (start_hub()?, start_cluster(SITE)?);
    provision(&fleet, &cluster, |command| !command.contains("delete addon"))?;
    commit_example(&fleet, NEXT, "")?;
    wait_hold(&fleet, SITE, "owner")?;
    let explained = fleet.drover(&["explain", SITE])?;
    ensure!(explained.contains("belongs to Addon kube-system/drover-spoke"), "{explained}");

    fleet.repo.write("k3s-addon/drover.yaml", yaml_block("metadata: {name: k3s-addon}")?)?;
    fleet.repo.write("k3s-addon/addon.yaml", yaml_block("kind: Addon")?)?;
    let spoke = fs::read_to_string(fleet.repo.dir().join("spoke/drover.yaml"))?;
    let dependency = format!("  {}  adopt:", yaml_block("{bundle: k3s-addon")?);
    fleet.repo.write("spoke/drover.yaml", &spoke.replacen("  adopt:", &dependency, 1))?;
    let commit = fleet.repo.commit("delete the Addon")?;
    node.wait_running(NEXT)?;
    fleet.wait("the new spoke reports", |status| connected(status, SITE) && fleet::is_settled(status, &commit))?;
    ensure!(cluster.get_raw(ADDON)?.is_none());
    Ok(())
}
