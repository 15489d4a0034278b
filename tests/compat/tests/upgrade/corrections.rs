//! A fleet of 0.5.0 with bundles that later releases render differently.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_compat::baseline;
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::{Cluster, Options, Program, tools};
use tests_wire::hub::config_map;

const CLUSTERS: [&str; 2] = ["kube", "memory"];
const CORRECTED: [&str; 3] = ["web", "api", "chart"];

const FLEET: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: kube, labels: {wave: canary, anonymous: 'false'}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: memory, labels: {anonymous: 'false'}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec: {waves: [{name: canary, selector: {matchLabels: {wave: canary}}, soak: 2s}, {name: rest}]}
";

fn write_bundle(fleet: &Fleet, name: &str, fields: &str) -> Result<()> {
    let spec = format!("{{namespace: shop, targets: [{{selector: {{}}}}], {fields}}}");
    let text = format!("apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec: {spec}\n");
    fleet.repo.write(&format!("{name}/drover.yaml"), &text)
}

fn deployment(name: &str, container_fields: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: {name}}}\nspec:\n  \
         selector: {{matchLabels: {{app: {name}}}}}\n  template:\n    metadata: {{labels: {{app: {name}}}}}\n    \
         spec: {{containers: [{{name: app, image: 'example.com/{name}:1', {container_fields}}}]}}\n"
    )
}

/// `web` reads its own ConfigMap, `api` a Secret of `db`, and `chart` has a boolean that a label sets to `false`.
/// `web` also has a file that nothing reads.
fn write_repository(fleet: &Fleet) -> Result<()> {
    fleet.repo.write("rollout.drover.yaml", FLEET)?;
    write_bundle(fleet, "web", "")?;
    fleet.repo.write("web/settings.yaml", &config_map("settings", "one"))?;
    fleet.repo.write("web/web.yaml", &deployment("web", "envFrom: [{configMapRef: {name: settings}}]"))?;
    fleet.repo.write("web/old.yaml.bak", &config_map("old", "one"))?;
    write_bundle(fleet, "db", "")?;
    fleet
        .repo
        .write("db/login.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {key: one}}")?;
    write_bundle(fleet, "api", "dependsOn: [{bundle: db}]")?;
    fleet.repo.write("api/api.yaml", &deployment("api", "envFrom: [{secretRef: {name: login}}]"))?;
    let values = "values: {anonymous: '${cluster.labels.anonymous}'}";
    write_bundle(fleet, "chart", &format!("variables: {{cluster: {{}}}}, render: {{helm: {{chart: ., {values}}}}}"))?;
    fleet.repo.write("chart/Chart.yaml", "apiVersion: v2\nname: chart\nversion: 1.0.0\n")?;
    fleet.repo.write("chart/values.yaml", "anonymous: false\n")?;
    let arguments = "args: [{{ if .Values.anonymous }}open{{ else }}closed{{ end }}]";
    fleet.repo.write("chart/templates/chart.yaml", &deployment("chart", arguments))
}

/// The uid of each object in the namespace, and of each Pod.
fn objects(kube: &Cluster) -> Result<Json> {
    let kinds = "deployments,replicasets,pods,configmaps,secrets";
    let list: Json = serde_json::from_str(&kube.kubectl_text(["get", kinds, "-n", "shop", "-o", "json"], "")?)?;
    let items = list["items"].as_array().context("kubectl printed no list")?;
    Ok(items.iter().map(|item| json!([item["metadata"]["uid"], item["spec"]["template"], item["data"]])).collect())
}

fn generation(kube: &Cluster, deployment: &str) -> Result<String> {
    kube.kubectl_text(["get", "deployment", deployment, "-n=shop", "-o=jsonpath={.metadata.generation}"], "")
}

fn awaits_approval(fleet: &Fleet, bundle: &str) -> Result<()> {
    let is_waiting = |row: &str| row.contains(&format!("/{bundle} ")) && row.contains("awaiting approval");
    fleet::wait_for("the approval", || Ok(fleet.drover(&["rollout", "list"])?.lines().any(is_waiting)))
}

#[test]
#[ignore = "needs builds of earlier releases"]
fn corrected_renderings_of_444127f0_wait_for_an_approval_or_a_commit() -> Result<()> {
    let kube = Cluster::start(Options::full("kube"))?;
    let mut fleet = Fleet::with_programs(&baseline::programs(baseline::LEVEL_12)?)?;
    fleet.use_helm(&tools::program(Program::Helm)?);
    write_repository(&fleet)?;
    let first = fleet.repo.commit("first")?;
    fleet.start_hub()?;
    fleet.join("kube", Backend::Kube(kube.kubeconfig()))?;
    fleet.join_all(&["memory"])?;
    fleet.drover(&["wait", "--commit", &first, "--timeout=4m"])?;
    let before = objects(&kube)?;

    fleet.use_programs(&fleet::programs_dir()?);
    let mut lint = fleet.command("drover");
    lint.arg("lint").arg(fleet.repo.dir()).env("PATH", tools::path_with(&[Program::Helm])?);
    let notes = String::from_utf8(lint.output()?.stdout)?;
    let expected = ["web/old.yaml.bak: defect", "after an upgrade from 0.5.0", "anonymous gets a boolean"];
    ensure!(expected.iter().all(|text| notes.contains(text)), "lint does not show the changes: {notes}");

    fleet.kill_hub();
    fleet.start_hub()?;
    fleet.wait("the defect", |status| status["sources"][0]["defects"].to_string().contains("old.yaml.bak"))?;
    fleet.repo.write("drover.unread", "web/old.yaml.bak\n")?;
    fleet.repo.commit("correct the defect")?;
    CORRECTED.iter().try_for_each(|bundle| awaits_approval(&fleet, bundle))?;
    for cluster in CLUSTERS {
        fleet.kill_spoke(cluster);
        fleet.start_spoke(cluster)?;
    }
    fleet.repo.write("README.md", "This commit touches no bundle.\n")?;
    let unrelated = fleet.repo.commit("unrelated")?;
    fleet.wait("the commit", |status| status["sources"][0]["commit"] == unrelated)?;
    fleet.wait("the spokes", |status| {
        CLUSTERS.iter().all(|name| fleet::bundle(status, name, "main/db").is_some_and(|db| db["sync"] == "Applied"))
    })?;
    CORRECTED.iter().try_for_each(|bundle| awaits_approval(&fleet, bundle))?;
    let after = objects(&kube)?;
    ensure!(after == before, "the upgrade changed {before:#} to {after:#}");

    fleet.repo.write("web/settings.yaml", &config_map("settings", "two"))?;
    let second = fleet.repo.commit("second")?;
    fleet.drover(&["wait", "--commit", &second, "--bundle", "web", "--timeout=4m"])?;
    let generations = CORRECTED.map(|name| generation(&kube, name).unwrap_or_default());
    ensure!(generations == ["2", "1", "1"], "{generations:?}");

    fleet.drover(&["rollout", "approve", "api"])?;
    fleet.drover(&["rollout", "approve", "chart"])?;
    fleet.drover(&["wait", "--commit", &second, "--timeout=4m"])?;
    fleet::wait_for("the approved restarts", || {
        Ok(generation(&kube, "api")? == "2" && generation(&kube, "chart")? == "2")
    })?;
    let arguments = kube.kubectl_text(["get", "deployment", "chart", "-n=shop", "-o=jsonpath={..args}"], "")?;
    ensure!(arguments.contains("closed"), "{arguments}");
    Ok(())
}
