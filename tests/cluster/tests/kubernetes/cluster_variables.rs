//! Follows values from a real cluster's ConfigMap and Secret into manifests and a chart, and searches the hub for those
//! that it must not have.

use std::io::Read as _;

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, config_map};
use tests_tools::fleet;
use tests_tools::{Options, Program, process, tools};

/// In every secret value, and in the entry that is not admitted.
const MARKER: &str = "k7q2xw9z";
const ROLE: &str = "arn:aws:iam::42:role/dns";

/// `edge` has its values in Git.
const FLEET: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge}
spec: {variables: {role: git, subnets: git, pw: ClusterIP}}
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: own}
spec: {fromCluster: [role, subnets], fromSecret: [pw], examples: {subnets: 'a,b'}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec: {waves: [{name: all}]}
";

const APP: &str = "  variables: {role: {}, pw: {}}
  drift: report
  report:
  - {name: login, target: {kind: ConfigMap, name: login}, value: object.data.key}
  - {name: role, target: {kind: ConfigMap, name: role}, value: object.data.key}
";
const CHART: &str = "  variables: {subnets: {}}\n  render: {helm: {chart: ., values: {subnets: '${subnets}'}}}\n";

fn supply(site: &Site, plain: &Json, secret: &Json) -> Result<()> {
    let metadata = json!({"name": "drover-variables", "namespace": "drover-system"});
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": plain},
        {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": secret},
    ]});
    site.cluster.kubectl_text(["apply", "-f", "-"], &list.to_string()).map(drop)
}

fn wait_value(site: &Site, name: &str, value: &str) -> Result<()> {
    site.wait_object(value, ("configmap", name, "default"), |found| {
        found.is_some_and(|one| one["data"]["key"] == value)
    })
}

/// All that `drover` prints in the repository, whatever its exit code.
fn drover(site: &Site, line: &str) -> Result<String> {
    let mut command = site.fleet.command("drover");
    command.args(line.split(' ')).current_dir(site.fleet.repo.dir()).env("DROVER_CONTEXT", site.fleet.context());
    command.env("PATH", tools::path_with(&[Program::Helm])?).env("HOME", site.fleet.dir());
    let output = process::output(command)?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(!text.contains(MARKER), "drover {line}: {text}");
    Ok(text)
}

fn expect(site: &Site, line: &str, parts: &[&str]) -> Result<()> {
    let text = drover(site, line)?;
    ensure!(parts.iter().all(|part| text.contains(part)), "drover {line} lacks one of {parts:?}: {text}");
    Ok(())
}

#[test]
#[ignore = "needs an API server and Helm"]
fn cluster_supplies_variables_and_its_secrets_stay_there() -> Result<()> {
    let mut site = Site::start(Options::bare("shop"))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.write("own.drover.yaml", FLEET)?;
    site.bundle("app", APP)?;
    site.write("app/all.yaml", &(config_map("role", "${role}") + &config_map("login", "pg://${pw}@db")))?;
    site.bundle("old", "")?;
    site.write("old/all.yaml", &(config_map("stays", "x") + &config_map("more", "old")))?;
    site.bundle("chart", CHART)?;
    site.write("chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")?;
    works_without_a_hub(&site)?;

    site.fleet.start_hub()?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    // `net` is in the name of the chart's object only by chance.
    supply(&site, &json!({"role": ROLE, "subnets": "net", MARKER: MARKER}), &json!({"pw": format!("{MARKER}1")}))?;
    site.join(site.cluster.kubeconfig())?;
    site.fleet.join_all(&["edge"])?;
    site.settle("admit names that the cluster has reported already")?;
    wait_value(&site, "role", ROLE)?;
    wait_value(&site, "network", "net")?;
    wait_value(&site, "login", &format!("pg://{MARKER}1@db"))?;
    expect(&site, "explain shop app --variables", &[ROLE, "the cluster's ConfigMap", "the cluster's Secret"])?;

    bad_values_hold_one_cluster(&site)?;
    secrets_are_masked(&site)
}

fn works_without_a_hub(site: &Site) -> Result<()> {
    let template = |text: &str| site.write("chart/templates/all.yaml", text);
    template(&config_map("'x-{{ .Values.subnets | replace \",\" \"-\" }}'", "x"))?;
    expect(site, "lint", &["variable subnets from the cluster appears in the name"])?;
    template(&config_map("network", "{{ .Values.subnets }}"))?;
    expect(site, "render app --cluster shop", &["from-cluster-role", "pg://***@db"])?;
    expect(site, "render chart --cluster shop", &["a,b"])?;
    expect(site, "plan --against HEAD", &["network", "login"])?;
    template("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: network}\ndata: {key: {{ .Values.subnets }} }\n")
}

fn bad_values_hold_one_cluster(site: &Site) -> Result<()> {
    supply(site, &json!({"subnets": "a, injected: b"}), &json!({"pw": format!("{MARKER}2")}))?;
    site.wait_explained("app", &["variable role has no value"])?;
    site.wait_explained("chart", &["rendering fails with the cluster's value of subnets"])?;
    expect(site, "get sources -o json", &["changes the structure"])?;
    wait_value(site, "login", &format!("pg://{MARKER}2@db"))?;

    let before = site.object("configmap", "more", "default")?;
    site.write("old/all.yaml", &config_map("stays", "x"))?;
    site.write("app/more.yaml", &config_map("more", "${role}"))?;
    let commit = site.fleet.repo.commit("move an object while a value is missing")?;
    site.fleet.wait("edge gets the release", |status| {
        fleet::bundle(status, "edge", "main/app").is_some_and(|one| one["commit"] == *commit && one["objects"] == 3)
    })?;
    site.wait_explained("old", &["main/app has no content for this cluster yet"])?;
    ensure!(site.object("configmap", "more", "default")? == before);
    ensure!(site.object("configmap", "role", "default")?["data"]["key"] == ROLE);
    ensure!(site.object("configmap", "network", "default")?["data"] == json!({"key": "net"}));

    supply(
        site,
        &json!({"role": "second\"\nb: c", "subnets": "other", MARKER: MARKER}),
        &json!({"pw": format!("{MARKER}2")}),
    )?;
    wait_value(site, "more", "second\"\nb: c")?;
    ensure!(site.object("configmap", "more", "default")?["metadata"]["uid"] == before["metadata"]["uid"]);
    wait_value(site, "network", "other")
}

fn secrets_are_masked(site: &Site) -> Result<()> {
    expect(site, "get objects shop app configmap/login --manifest", &["***"])?;
    let fields = || drover(site, "get fields app");
    fleet::wait_for_value("the live fields", fields, |text| text.contains("second") && text.contains("login"))?;
    site.kubectl(&["patch", "configmap", "login", "-n", "default", "-p", r#"{"data": {"key": "edited"}}"#])?;
    expect(site, "diff shop app", &["login", "***"])?;
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {type: '${pw}', ports: [{port: 80}]}\n";
    site.write("app/service.yaml", service)?;
    site.fleet.repo.commit("an error that quotes the value")?;
    let error = site.wait_explained("app", &["spec.type"])?;

    site.kubectl(&["delete", "secret", "drover-variables", "-n", "drover-system"])?;
    site.wait_explained("app", &["variable pw has no value; add it to the cluster's Secret"])?;
    site.object("configmap", "login", "default")?;

    let (path, mut backup) = (site.fleet.dir().join("backup.tar.zst"), Vec::new());
    site.fleet.drover(&["hub", "backup", "--unencrypted", &path.to_string_lossy()])?;
    zstd::Decoder::new(std::fs::File::open(path)?)?.read_to_end(&mut backup)?;
    let backup = String::from_utf8_lossy(&backup).into_owned();
    ensure!(backup.contains("unset/pw"), "the backup's state was not read");
    let events = site.kubectl(&["get", "events", "-A", "-o", "json"])?;
    for (index, text) in [error, backup, events, site.fleet.hub_log(), site.fleet.spoke_log("shop")].iter().enumerate()
    {
        ensure!(!text.contains(MARKER), "text {index} has a value that must stay in the cluster");
    }
    Ok(())
}

const LATE: &str = "  variables: {db.pw: {late: true}, zone: {fallback: a}}
  render: {helm: {chart: ., values: {pw: '${db.pw}', zone: '${zone}'}}}
";
const LATE_TEMPLATE: &str = "apiVersion: v1
kind: Secret
metadata: {name: login, annotations: {checksum/pw: {{ sha256sum .Values.pw }} }}
data: {url: {{ printf \"pg://%s@db.%s\" .Values.pw .Values.zone | b64enc }} }
";

#[test]
#[ignore = "needs an API server and Helm"]
fn a_chart_gets_a_value_from_a_secret_that_the_hub_never_sees() -> Result<()> {
    let mut site = Site::start(Options::bare("late"))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.write(
        "own.drover.yaml",
        &FLEET.replace("[pw]", "[db.pw]").replace("[role,", "[zone,").replace("role: git", "db.pw: git"),
    )?;
    site.bundle("chart", LATE)?;
    site.write("chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")?;
    for (from, to, cause) in [
        ("pg://%s@db.%s\" .Values.pw", "%s%s\" (urlquery .Values.pw)", "Secret login: /data/url"),
        ("name: login", "name: login, labels: {pw: '{{ .Values.pw }}'}", "/metadata/labels/pw"),
        (
            "data: {",
            "data: {crt: {{ (genSelfSignedCert .Values.pw nil nil 9).Cert | b64enc }}, ",
            "generates a certificate",
        ),
    ] {
        site.write("chart/templates/all.yaml", &LATE_TEMPLATE.replace(from, to))?;
        expect(&site, "lint", &[cause])?;
    }
    site.write("chart/templates/all.yaml", LATE_TEMPLATE)?;

    site.fleet.start_hub()?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    let password = format!("{MARKER}\": $x");
    site.kubectl(&[
        "create",
        "secret",
        "generic",
        "database",
        "-n",
        "default",
        &format!("--from-literal=pw={password}"),
    ])?;
    site.fleet.spoke_args(&["--variables-secret", "default/database:db."]);
    site.join(site.cluster.kubeconfig())?;
    site.fleet.repo.commit("Add the chart")?;
    let wait_url = |zone: &str| {
        let url = || {
            site.kubectl(&["get", "secret", "login", "-n", "default", "-o", "go-template={{.data.url | base64decode}}"])
        };
        fleet::wait_for("the URL", || Ok(url().is_ok_and(|url| url == format!("pg://{password}@db.{zone}"))))
    };
    wait_url("a")?;
    supply(&site, &json!({"zone": "b"}), &json!({}))?;
    wait_url("b")?;
    let metadata = site.object("secret", "login", "default")?["metadata"].to_string();
    ensure!(!metadata.contains(MARKER), "{metadata}");
    expect(&site, "explain late chart --variables", &["the cluster's Secret"])
}
