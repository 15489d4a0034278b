//! Follows late variables from a chart to in-memory spokes, while clusters join and are relabelled.

use anyhow::{Context as _, Result, ensure};
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;
use spoke_memory::Memory;
use tests_tools::fleet::{Backend, Fleet, bundle, wait_for_value};
use tests_tools::{Program, tools};
use tests_wire::hub::Hub;

/// `token` is generated and hides the name, as a certificate would.
const CONFIG: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  \
    site: '{{ .Values.name }}{{ if eq .Values.name `special` }}!{{ end }} in {{ .Values.zone }}'\n  \
    token: {{ upper .Values.name }}{{ randAlpha 16 }}\n";
const READER: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: reader\n  annotations:\n    \
    checksum/config: {{ include `web/templates/web.yaml` . | sha256sum }}\n";

fn declarations(zone: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: north, labels: {{zone: {zone}}}}}\n---\n\
         apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\n{SPEC}"
    )
}

const SPEC: &str = "spec: {path: web, namespace: shop, targets: [{selector: {}}], \
    variables: {cluster: {late: true}, zone: {late: true, default: eu}}, \
    overrides: [{selector: {matchLabels: {zone: west}}, variables: {zone: us}}], \
    render: {helm: {values: {name: '${cluster.name}', zone: '${zone}'}}}}\n";

fn join(fleet: &mut Fleet, cluster: &str) -> Result<()> {
    fleet.join_with(cluster, Backend::Memory, &["--label=zone=east"])?;
    fleet
        .wait("web is applied", |status| {
            bundle(status, cluster, "main/web").is_some_and(|web| web["sync"] == "Applied")
        })
        .map(drop)
}

/// The data of `web` and the checksum in `reader`. The spoke is stopped meanwhile.
fn read(fleet: &mut Fleet, cluster: &str) -> Result<(Json, Json)> {
    fleet.kill_spoke(cluster);
    let memory = Memory::open(&fleet.spoke_dir(cluster).join("cluster"), cluster)?;
    let object = |name: &str| {
        let identity = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() };
        memory.with_state(|state, _| state.object(&identity)).context("no such object")
    };
    let found =
        (object("web")?["data"].clone(), object("reader")?["metadata"]["annotations"]["checksum/config"].clone());
    drop(memory);
    fleet.start_spoke(cluster)?;
    Ok(found)
}

#[test]
#[ignore = "needs Helm"]
fn late_values_are_checked_as_the_fleet_changes() -> Result<()> {
    let (helm, declared) = (tools::program(Program::Helm)?, declarations("east"));
    let files = [
        ("drover.yaml", &*declared),
        ("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n"),
        ("web/templates/web.yaml", CONFIG),
        ("web/templates/reader.yaml", READER),
    ];
    let mut hub = Hub::start_with_args(&files, &["--helm", &helm.to_string_lossy()])?;
    join(&mut hub.fleet, "north")?;
    let (first, checksum) = read(&mut hub.fleet, "north")?;
    assert_eq!(first["site"], "north in eu");
    ensure!(first["token"].as_str().is_some_and(|token| token.starts_with("NORTH")), "{first}");

    let generation = hub.fleet.cluster("north")?["generation"].clone();
    join(&mut hub.fleet, "south")?;
    assert_eq!(read(&mut hub.fleet, "south")?.0["site"], "south in eu");
    assert_eq!(hub.fleet.cluster("north")?["generation"], generation, "a join changes no other cluster");

    hub.commit("drover.yaml", &declarations("west"))?;
    wait_for_value("a new assignment", || hub.fleet.cluster("north"), |north| north["generation"] != generation)?;
    hub.fleet.wait_settled(&hub.head()?)?;
    let (second, new_checksum) = read(&mut hub.fleet, "north")?;
    assert_eq!(second["site"], "north in us");
    ensure!(second["token"] == first["token"] && new_checksum != checksum, "{second} {new_checksum}");

    hub.fleet.join_with("special", Backend::Memory, &["--label=zone=east"])?;
    let sources = || hub.fleet.drover(&["get", "sources", "-o", "json"]);
    let refusal = "ConfigMap web: /data/site cannot be bound late for cluster special";
    wait_for_value("the refusal", sources, |text| text.contains(refusal))?;
    let status = hub.fleet.status()?;
    ensure!(bundle(&status, "special", "main/web").is_none_or(|web| web["sync"] != "Applied"), "{status}");
    hub.fleet.drover(&["cluster", "remove", "special", "--now"])?;
    wait_for_value("no refusal", sources, |text| !text.contains(refusal)).map(drop)
}
