//! Deploys one chart to the oldest and the default API server, and reads facts with and without the right to list nodes.

use anyhow::{Context as _, Result, ensure};
use proto_model::profile::{ARCH, DISTRIBUTION, KUBERNETES, KUBERNETES_PATCH, NODES};
use serde_json::{Value as Json, json};
use tests_cluster::site::{config_map, kubeconfig_of};
use tests_tools::fleet::{Backend, Fleet, wait_for_value};
use tests_tools::{Cluster, Options, Program};

const RESTRICTED: &str = include_str!("../../../../deploy/spoke/restricted.yaml");
const DECLARATIONS: [&str; 3] = [
    "Cluster\nmetadata: {name: old}",
    "Cluster\nmetadata: {name: new}",
    "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: default, render: {kubeVersion: cluster}, targets: [{selector: {}}]}",
];
/// Served from 1.34.
const NEW_API: &str = "resource.k8s.io/v1";

#[test]
#[ignore = "needs two versions of the API server"]
fn two_api_servers_get_different_output_from_one_chart() -> Result<()> {
    let oldest = Options { server: Program::OldestKubeApiserver, ..Options::bare("old") };
    let clusters = Cluster::start_all(vec![oldest, Options::bare("new")])?;
    let mut fleet = Fleet::new()?;
    fleet.repo.write(
        "drover.yaml",
        &DECLARATIONS.map(|one| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {one}\n")).concat(),
    )?;
    fleet.repo.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    let template = "1.{{ .Capabilities.KubeVersion.Minor }} {{ .Capabilities.APIVersions.Has \"NEW\" }}";
    fleet.repo.write("web/templates/web.yaml", &config_map("web", &template.replace("NEW", NEW_API)))?;
    fleet.repo.commit("a chart")?;
    fleet.use_renderers()?;
    fleet.start_hub()?;
    let mut outputs = Vec::new();
    for cluster in &clusters {
        fleet.join(cluster.name(), Backend::Kube(cluster.kubeconfig()))?;
        let read = || cluster.get_raw("/api/v1/namespaces/default/configmaps/web");
        let first: Json =
            serde_json::from_str(&wait_for_value("the chart", read, Option::is_some)?.context("no object")?)?;
        let version: Json = serde_json::from_str(&cluster.get_raw("/version")?.context("no version")?)?;
        let minor = version["minor"].as_str().context("no minor")?.trim_end_matches('+');
        let expected = format!("1.{minor} {}", cluster.get_raw(&format!("/apis/{NEW_API}"))?.is_some());
        assert_eq!(first["data"]["key"], expected);
        assert_eq!(fleet.cluster(cluster.name())?["facts"][KUBERNETES], format!("1.{minor}"));
        outputs.push(expected);
    }
    eprintln!("the chart printed {outputs:?}");
    assert_eq!(outputs[0], "1.30 false");
    ensure!(outputs[1].ends_with("true") || std::env::var_os("DROVER_TEST_KUBERNETES").is_some(), "{outputs:?}");
    check_nodes(&mut fleet, &clusters[0])
}

fn check_nodes(fleet: &mut Fleet, cluster: &Cluster) -> Result<()> {
    // Only the second page has the other architecture.
    let node = |number: u32| {
        let labels = json!({"kubernetes.io/arch": if number < 100 { "arm64" } else { "amd64" }});
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("n{number:03}"), "labels": labels}})
    };
    let nodes = json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter((0..101).map(node))});
    cluster.kubectl_text(["create", "--validate=false", "-f", "-"], &nodes.to_string())?;
    let all = json!({KUBERNETES: "1.30", KUBERNETES_PATCH: "1.30.3", DISTRIBUTION: "other", ARCH: "amd64_arm64", NODES: "101"});
    let version = json!({KUBERNETES: "1.30", KUBERNETES_PATCH: "1.30.3"});
    for (rights, expected) in [(RESTRICTED.to_owned(), all), (RESTRICTED.replace("[nodes]", "[none]"), version)] {
        fleet.kill_spoke("old");
        cluster.kubectl_text(["apply", "-f", "-"], &rights)?;
        let kubeconfig = fleet.dir().join("restricted.json");
        kubeconfig_of(cluster, "drover-spoke", &kubeconfig)?;
        fleet.adopt_spoke("old", Backend::Kube(kubeconfig))?;
        wait_for_value("the facts", || fleet.cluster("old"), |found| found["facts"] == expected)?;
    }
    ensure!(fleet.spoke_log("old").contains("allow the spoke to list nodes"));
    Ok(())
}
