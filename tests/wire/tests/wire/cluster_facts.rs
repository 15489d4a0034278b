//! Follows cluster facts from in-memory spokes into charts, status and the console, and checks them without a hub.

use anyhow::{Result, ensure};
use proto_model::profile::KUBERNETES;
use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_memory::Memory;
use tests_tools::fleet::{Fleet, bundle, wait_for, wait_for_value};
use tests_tools::sops::{self, AgeKey};
use tests_tools::{Program, tools};
use tests_wire::access::{Cli, binding, create_operator};
use tests_wire::hub::{Hub, config_map};
use tests_wire::spoke::Spoke;
use tests_wire::web::sign_in;
use tests_wire::webhook::metric;

const CHART: &str = "apiVersion: v2\nname: web\nversion: 1.0.0\nkubeVersion: '>=1.30.0-0'\n";
const VALUE: &str = "{{ .Capabilities.KubeVersion.Minor }} ${size}";
const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: 'VALUE'}\n";
const SPEC: &str = "render: {kubeVersion: cluster}, \
    overrides: [{selector: {matchLabels: {facts.drover.dev/kubernetes: '1.30'}}, variables: {size: small}}]";

fn declarations(spec: &str) -> String {
    let document = |rest: String| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {rest}\n");
    let cluster = |name| document(format!("Cluster\nmetadata: {{name: {name}, labels: {{site: {name}}}}}"));
    let common = "path: web, namespace: shop, variables: {size: large}, targets: [{selector: {}}]";
    ["a", "b", "c", "d", "e", "f", "g"].map(cluster).concat()
        + &document(format!("Bundle\nmetadata: {{name: web}}\nspec: {{{common}, {spec}}}"))
        + &binding("eve", "viewer", "Operator eve", "clusters: {selector: {matchLabels: {site: a}}}")
}

fn wait_web(fleet: &Fleet, cluster: &str, condition: impl Fn(&Json) -> bool) -> Result<Json> {
    let read = || Ok(bundle(&fleet.status()?, cluster, "main/web").cloned().unwrap_or_default());
    wait_for_value(&format!("web in {cluster}"), read, |web| condition(web))
}

fn wait_explained(fleet: &Fleet, cluster: &str, text: &str) -> Result<()> {
    let read = || Ok(fleet.drover(&["explain", cluster, "web"]).unwrap_or_default());
    wait_for_value(text, read, |found| found.contains(text)).map(drop)
}

/// Stops a spoke, and reads the chart's output in its cluster.
fn stop(fleet: &mut Fleet, cluster: &str) -> Result<Json> {
    fleet.kill_spoke(cluster);
    let memory = Memory::open(&fleet.spoke_dir(cluster).join("cluster"), cluster)?;
    let identity = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: "web".into() };
    Ok(memory.with_state(|state, _| state.object(&identity)).map_or(Json::Null, |one| one["data"]["key"].clone()))
}

fn join(hub: &mut Hub, clusters: [&str; 3]) -> Result<u64> {
    for (cluster, version) in clusters.into_iter().zip(["1.30", "1.32", "1.34"]) {
        hub.fleet.spoke_args(&["--memory-kube-version", version]);
        hub.fleet.join_all(&[cluster])?;
        wait_web(&hub.fleet, cluster, |web| web["sync"] == "Applied")?;
    }
    metric(hub, "drover_hub_renderings_total")
}

#[test]
#[ignore = "needs Helm"]
fn facts_choose_renderings_and_filter_status() -> Result<()> {
    let (helm, declared, template) = (tools::program(Program::Helm)?, declarations(SPEC), config_map("web", VALUE));
    let files = [("drover.yaml", &*declared), ("web/Chart.yaml", CHART), ("web/templates/web.yaml", &template)];
    let mut hub = Hub::start_with_args(
        &files,
        &["--web=127.0.0.1:0", "--metrics=127.0.0.1:0", "--helm", &helm.to_string_lossy()],
    )?;
    // Like a released spoke, this one sends no profile.
    let runtime = tokio::runtime::Runtime::new()?;
    let _silent = runtime.block_on(async { anyhow::Ok(Spoke::join(&hub, "g").await?.connect(&hub).await?) })?;
    wait_explained(&hub.fleet, "g", "has not reported facts.drover.dev/kubernetes")?;
    assert_eq!(join(&mut hub, ["a", "b", "c"])?, 5, "the probe, one for each version, and one before any was known");
    assert_eq!(join(&mut hub, ["d", "e", "f"])?, 5);
    check_status(&hub.fleet)?;

    // A version that the chart rejects holds only its cluster, while another cluster is upgraded.
    let fleet = &mut hub.fleet;
    assert_eq!([stop(fleet, "a")?, stop(fleet, "b")?, stop(fleet, "c")?], ["30 small", "32 large", "34 large"]);
    fleet.spoke_args(&["--memory-kube-version", "1.20"]);
    fleet.start_spoke("b")?;
    wait_explained(fleet, "b", "rendering fails with the cluster's facts")?;
    let before = fleet.cluster("a")?["generation"].clone();
    fleet.spoke_args(&["--memory-kube-version", "1.31"]);
    fleet.start_spoke("a")?;
    wait_for("a new assignment", || Ok(fleet.cluster("a")?["generation"] != before))?;
    wait_web(fleet, "a", |web| web["sync"] == "Applied")?;
    assert_eq!([stop(fleet, "a")?, stop(fleet, "b")?], ["31 large", "32 large"]);

    hub.restart()?;
    let offline = hub.fleet.cluster("c")?;
    assert_eq!((&offline["facts"][KUBERNETES], &offline["labels"]), (&json!("1.34"), &json!({"site": "c"})));
    hub.fleet.drover(&["cluster", "replace", "c"])?;
    assert_eq!(hub.fleet.cluster("c")?["facts"], json!({}));
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn a_chart_sees_its_clusters_version_by_default() -> Result<()> {
    let (helm, declared, template) = (tools::program(Program::Helm)?, declarations(""), config_map("web", VALUE));
    let secret = SECRET.replace("VALUE", "{{ randAlpha 12 }} {{ .Capabilities.KubeVersion }}");
    let files = [
        ("drover.yaml", &*declared),
        ("web/Chart.yaml", CHART),
        ("web/templates/web.yaml", &template),
        ("web/templates/login.yaml", &secret),
    ];
    let mut hub = Hub::start_with_args(&files, &["--metrics=127.0.0.1:0", "--helm", &helm.to_string_lossy()])?;
    let renderings = join(&mut hub, ["a", "b", "c"])?;
    hub.fleet.spoke_args(&["--memory-kube-version", "1.29"]);
    hub.fleet.join_all(&["d"])?;
    wait_explained(&hub.fleet, "d", "incompatible with Kubernetes v1.29.0")?;
    let head = hub.commit("README.md", "unrelated")?;
    wait_for("the commit", || Ok(hub.fleet.drover(&["get", "sources"])?.contains(&head[..7])))?;
    assert_eq!(metric(&hub, "drover_hub_renderings_total")?, renderings + 1);
    let fleet = &mut hub.fleet;
    assert_eq!([stop(fleet, "a")?, stop(fleet, "b")?, stop(fleet, "c")?], ["30 large", "32 large", "34 large"]);
    Ok(())
}

fn check_status(fleet: &Fleet) -> Result<()> {
    create_operator(fleet, "ann", "viewer")?;
    create_operator(fleet, "eve", "none")?;
    let (ann, eve) = (Cli::new(fleet, "ann"), Cli::new(fleet, "eve"));
    let oldest = "get clusters -l facts.drover.dev/kubernetes=1.30 -o name";
    assert_eq!([ann.expect(oldest, 0, "")?.0, eve.expect(oldest, 0, "")?.0], ["a\nd\n", "a\n"]);
    ann.expect("get clusters -o wide", 0, "1.32.0      memory        amd64  1")?;
    let grouped = "status --group-by facts.drover.dev/kubernetes";
    ann.expect(grouped, 0, "1.34")?;
    ensure!(!eve.expect(grouped, 0, "1.30")?.0.contains("1.34"));
    ann.expect("inventory -l facts.drover.dev/arch!=arm64", 2, "a spoke chooses")?;

    let (mut browser, url) = (sign_in(&fleet.drover(&["ui", "--print"])?)?, fleet.endpoint("web")?);
    for (path, expected, absent) in [
        ("/clusters/b", ">1.32.0</a>", "1.30.0"),
        ("/clusters?selector=facts.drover.dev/kubernetes%3D1.32", "/clusters/e", "/clusters/d"),
        ("/?by=facts.drover.dev/kubernetes", "kubernetes%3D1.34", "kubernetes%3D1.33"),
    ] {
        let page = browser.get(&format!("{url}{path}"))?.text;
        ensure!(page.contains(expected) && !page.contains(absent), "{path}: {page}");
    }
    Ok(())
}

/// Writes the bundle, and runs a command in which `REPO` stands for the repository.
fn offline(fleet: &Fleet, (spec, template): (&str, &str), line: &str, code: i32, text: &str) -> Result<String> {
    fleet.repo.write("drover.yaml", &declarations(spec))?;
    fleet.repo.write("web/Chart.yaml", CHART)?;
    fleet.repo.write("web/templates/web.yaml", template)?;
    let line = line.replace("REPO", &fleet.repo.dir().to_string_lossy());
    let line = format!("{line} --helm {}", tools::program(Program::Helm)?.display());
    Cli::new(fleet, "none").expect(&line, code, text).map(|(out, err)| out + &err)
}

#[test]
#[ignore = "needs Helm"]
fn commands_without_a_hub_assume_facts_and_say_so() -> Result<()> {
    let (fleet, template) = (&Fleet::new()?, &*config_map("web", VALUE));
    offline(fleet, ("", template), "lint REPO", 0, "the hub renders it for each cluster's own")?;
    offline(fleet, ("", template), "render web --cluster a --source REPO --fact kubernetes=1.30", 0, "30 large")?;
    offline(fleet, (SPEC, template), "lint REPO", 0, "0 defects, 0 notes\nAssumed facts.drover.dev/kubernetes=1.33")?;
    offline(fleet, (SPEC, template), "render web --cluster a --source REPO --fact kubernetes=1.30", 0, "30 small")?;
    offline(fleet, (SPEC, template), "lint REPO --fact kubernetes=new", 2, "kubernetes=1.31")?;
    fleet.repo.commit("by version")?;
    let by_arch = &*SPEC.replace("kubernetes: '1.30'", "arch: arm64");
    let plan = "plan --source REPO --against HEAD";
    ensure!(!offline(fleet, (by_arch, template), plan, 0, "pass --fact arch=VALUE")?.contains("small"));
    offline(fleet, (by_arch, template), &format!("{plan} -o markdown"), 0, "> Left out the overrides")?;
    offline(fleet, (&by_arch.replace("arm64", "ARM64"), template), "lint REPO", 1, "is never")?;
    offline(fleet, (by_arch, template), &format!("{plan} --fact arch=arm64"), 0, "33 small").map(drop)
}

#[test]
#[ignore = "needs sops and Helm"]
fn facts_choose_no_secret() -> Result<()> {
    let fleet = &Fleet::new()?;
    let encrypted = sops::encrypt("s.yaml", "token: hunter2hunter2\n", &AgeKey::generate()?.recipient, &[])?;
    fleet.repo.write("s.yaml", &encrypted)?;
    let secret = |value| SECRET.replace("VALUE", value);
    let gated = |condition: &str, object: &str| format!("{{{{ if {condition} }}}}\n{object}{{{{ end }}}}\n");
    let token = config_map("token", "{{ .Values.token }}");
    let (shared, flag, refused) = ("valuesFiles: [../s.yaml]", "values: {extra: 1}", "depend on facts");
    for (helm, extra, template, code, text) in [
        (shared, flag, token.clone() + "---\n" + &secret("{{ randAlphaNum 12 }}"), 0, "0 defects"),
        ("", flag, gated(".Values.extra", &secret("a")), 1, refused),
        ("", flag, secret("a{{ .Values.extra }}"), 1, refused),
        ("", flag, gated("eq .Capabilities.KubeVersion.Minor \"30\"", &secret("a")), 1, refused),
        ("", shared, token.clone(), 1, refused),
        (shared, flag, gated(".Values.extra", &token), 1, refused),
        ("", "variables: {size: small}", secret("${size}"), 1, "is used in a Secret"),
    ] {
        let spec = SPEC
            .replace("variables: {size: small}", extra)
            .replace("cluster}", &format!("cluster, helm: {{{helm}}}}}"));
        let template = config_map("web", VALUE) + "---\n" + &template;
        offline(fleet, (&spec, &template), "lint REPO --fact kubernetes=1.30", code, text)?;
    }
    Ok(())
}
