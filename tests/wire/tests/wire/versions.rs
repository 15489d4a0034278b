//! Compares `drover get versions` and the Versions page with the objects in the clusters.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_memory::Memory;
use tests_tools::fleet::{Fleet, bundle, run, wait_for, wait_for_value};
use tests_wire::access::{Cli, binding, create_operator};
use tests_wire::hub::config_map;
use tests_wire::web::{WebHub, sign_in};

/// Each name says what happens to the second release there.
const CLUSTERS: [&str; 6] = ["away", "failed", "left", "suspended", "updated", "waiting"];

const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  rollout: default
  variables: {registry: r.test, tag: '1.4', key: good}
  render: {helm: {values: {key: '${key}'}}}
  targets: [{selector: {}}]
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: staged}
spec:
  waves:
  - {name: first, selector: {matchLabels: {region: eu}}, maxConcurrent: 100%}
  - {name: rest, approval: required}
";

const WORKLOADS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      initContainers: [{name: init, image: 'init@sha256:0123456789abcdef'}]
      containers: [{name: app, image: '${registry}/web:${tag}'}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: web}
spec:
  schedule: '@daily'
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: job, image: 'report:{{ .Chart.Version }}'}]}}}}
";

fn clusters() -> String {
    let cluster = |name: &str| {
        let (region, variables) = match name {
            "waiting" | "absent" => ("us", "registry: us.test"),
            "failed" => ("eu", "key: not valid"),
            _ => ("eu", ""),
        };
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\n\
             metadata: {{name: {name}, labels: {{region: {region}}}}}\nspec: {{variables: {{{variables}}}}}\n"
        )
    };
    let scope = "clusters: {selector: {matchLabels: {region: us}}}";
    CLUSTERS.map(cluster).concat()
        + &cluster("absent")
        + &binding("cli", "viewer", "Operator eve", scope)
        + &binding("api", "viewer", "Token dashboard", scope)
}

fn release(fleet: &Fleet, declarations: &str, chart: &str) -> Result<String> {
    fleet.repo.write("drover.yaml", &(declarations.to_owned() + &clusters()))?;
    fleet.repo.write("web/Chart.yaml", &format!("apiVersion: v2\nname: shop\nversion: {chart}\n"))?;
    let commit = fleet.repo.commit(chart)?;
    fleet.wait("the commit", |status| status["sources"][0]["commit"] == *commit)?;
    Ok(commit)
}

/// The table without its heading, with single spaces.
fn rows(fleet: &Fleet, flags: &str) -> Result<Vec<String>> {
    let line = format!("get versions --no-headers {flags}");
    let text = fleet.drover(&line.split(' ').collect::<Vec<_>>())?;
    Ok(text.lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect())
}

/// Stops a rollout in its first wave, and returns the two commits.
fn stop_halfway(fleet: &mut Fleet) -> Result<[String; 2]> {
    fleet.repo.git(&["rm", "--quiet", "web/web.yaml"])?;
    fleet.repo.write("web/templates/web.yaml", &(config_map("web", "one") + "---\n" + WORKLOADS))?;
    let first = release(fleet, DECLARATIONS, "1.0.0")?;
    fleet.join_all(&CLUSTERS)?;
    fleet.wait_settled(&first)?;
    fleet.kill_spoke("away");
    let mut suspend = fleet.command("drover-spoke");
    suspend.args(["suspend", "web", "--for", "1h", "--reason", "audit", "--dir"]).arg(fleet.spoke_dir("suspended"));
    run(suspend)?;
    fleet.wait("the suspension", |status| {
        bundle(status, "suspended", "main/web").is_some_and(|web| web["suspended"] == true)
    })?;
    fleet.repo.write("web/templates/new.yaml", &config_map("new", "one").replace("key:", "'{{ .Values.key }}':"))?;
    let second = release(fleet, &DECLARATIONS.replace("1.4", "1.5").replace("default", "staged"), "2.0.0")?;
    fleet.wait("the first wave", |status| {
        [("updated", "Applied"), ("left", "Applied"), ("failed", "Failed")].iter().all(|(cluster, sync)| {
            bundle(status, cluster, "main/web").is_some_and(|web| web["commit"] == *second && web["sync"] == *sync)
        })
    })?;
    fleet.kill_spoke("left");
    wait_for("two offline clusters", || {
        Ok(fleet.cluster("left")?["connected"] == false && fleet.cluster("away")?["connected"] == false)
    })?;
    Ok([first, second])
}

/// Each cluster's applied images, according to the hub.
fn reported_images(fleet: &Fleet) -> Result<Vec<BTreeSet<String>>> {
    let found: Json = serde_json::from_str(&fleet.drover(&["get", "versions", "--by-cluster", "-o", "json"])?)?;
    let images = |cluster: &&str| {
        let cell = found["cells"].as_array().into_iter().flatten().find(|cell| cell["group"] == *cluster);
        Ok(serde_json::from_value(cell.context("no cell")?["versions"][0]["images"].clone())?)
    };
    CLUSTERS.iter().map(images).collect()
}

/// The spoke must be stopped.
fn live_images(fleet: &Fleet, cluster: &str) -> Result<BTreeSet<String>> {
    let memory = Memory::open(&fleet.spoke_dir(cluster).join("cluster"), cluster)?;
    let fields = [
        ("apps/v1", "Deployment", "/spec/template/spec/containers/0/image"),
        ("apps/v1", "Deployment", "/spec/template/spec/initContainers/0/image"),
        ("batch/v1", "CronJob", "/spec/jobTemplate/spec/template/spec/containers/0/image"),
    ];
    let image = |(version, kind, pointer): (&str, &str, &str)| {
        let identity = Identity { kind: GroupKind::of(version, kind), namespace: "shop".into(), name: "web".into() };
        let object = memory.with_state(|state, _| state.object(&identity)).context("no object")?;
        Ok(object.pointer(pointer).and_then(Json::as_str).context("no image")?.to_owned())
    };
    fields.into_iter().map(image).collect()
}

#[test]
#[ignore = "needs Helm"]
fn versions_agree_with_the_clusters_halfway_through_a_rollout() -> Result<()> {
    let mut web = WebHub::start()?;
    web.hub.fleet.use_renderers()?;
    web.hub.restart()?;
    web.url = web.hub.fleet.endpoint("web")?;
    web.admin = sign_in(&web.hub.fleet.drover(&["ui", "--print"])?)?;
    let [first, second] = stop_halfway(&mut web.hub.fleet)?;
    check_cli(&web.hub.fleet, &first[..8], &second[..8])?;
    check_api(&web)?;
    check_console(&mut web)?;

    let reported = reported_images(&web.hub.fleet)?;
    CLUSTERS.iter().for_each(|cluster| web.hub.fleet.kill_spoke(cluster));
    let live = CLUSTERS.iter().map(|cluster| live_images(&web.hub.fleet, cluster)).collect::<Result<Vec<_>>>()?;
    assert_eq!(reported, live);
    web.hub.restart()?;
    assert_eq!(reported_images(&web.hub.fleet)?, live, "after a restart, without any spoke");
    Ok(())
}

fn check_cli(fleet: &Fleet, first: &str, second: &str) -> Result<()> {
    let expected = [
        format!("main/web eu 3 r.test/web:1.4 shop-1.0.0 {first} 1 offline"),
        format!("main/web eu 2 web:1.5 shop-2.0.0 {second} 1 offline"),
        format!("main/web eu 1 web:1.5 shop-2.0.0 {second} not fully applied"),
        format!("main/web us 1 us.test/web:1.4 shop-1.0.0 {first}"),
    ];
    // Whether `away` is unconfirmed depends on when the planner learned that it is offline.
    let found = rows(fleet, "--group-by region --image web")?;
    assert_eq!(found.iter().filter_map(|row| row.split(", ").next()).collect::<Vec<_>>(), expected);
    assert_eq!(rows(fleet, "--image web:1.4 --by-cluster -o name")?, ["away", "failed", "suspended", "waiting"]);
    assert_eq!(rows(fleet, "--image report:2.* --by-cluster -o name")?, ["failed", "left", "updated"]);
    assert_eq!(
        rows(fleet, "web --cluster failed --image web:1.4 -o wide")?,
        [format!("main/web 1 r.test/web:1.4 shop-1.0.0 {first} unconfirmed")]
    );
    let us = format!("main/web 1 init@sha256:0123456789ab,report:1.0.0,web:1.4 shop-1.0.0 {first}");
    assert_eq!(rows(fleet, "-l region=us")?, [us.as_str(), "main/web 1 - - - nothing applied yet"]);
    let by_fact = || rows(fleet, "--group-by facts.drover.dev/kubernetes --image us.test/*");
    let expected = [format!("main/web 1.33 1 web:1.4 shop-1.0.0 {first}")];
    wait_for_value("the cluster's facts", by_fact, |found| *found == expected)?;

    create_operator(fleet, "eve", "none")?;
    let eve = Cli::new(fleet, "eve");
    assert_eq!(eve.expect("get versions --by-cluster -o name", 0, "")?.0, "absent\nwaiting\n");
    eve.expect("get versions --image web:1.5", 0, "no selected cluster has an image")?;
    eve.expect("get versions --cluster updated", 5, "not found")?;
    eve.expect("get versions --image ^web", 2, "not an image pattern").map(drop)
}

fn check_api(web: &WebHub) -> Result<()> {
    let (viewer, scoped) = (web.api_token("ci", "ROLE_VIEWER")?, web.api_token("dashboard", "ROLE_UNSPECIFIED")?);
    let list = |request: Json| web.call(&viewer, "status.v1.StatusService/ListVersions", &request);
    let mut token = json!("");
    for cluster in CLUSTERS {
        let (_, mut page) =
            list(json!({"byCluster": true, "image": "sha256:0123", "pageSize": 1, "pageToken": token}))?;
        assert_eq!(page["cells"][0]["group"], cluster, "{page}");
        token = page["nextPageToken"].take();
    }
    assert_eq!(token.as_str().unwrap_or_default(), "");
    assert_eq!((list(json!({"image": "a b"}))?.0, list(json!({"byLabel": "a b"}))?.0), (400, 400));

    let compare = |token: &str, from: &str, to: &str| {
        let request = json!({"bundle": "web", "fromCluster": from, "toCluster": to});
        web.call(token, "status.v1.StatusService/CompareVersions", &request)
    };
    let (_, found) = compare(&viewer, "failed", "updated")?;
    assert_eq!(found["variables"], json!([{"path": "tag", "before": "1.4", "after": "1.5"}]));
    ensure!(found["changes"].to_string().contains("r.test/web:1.5"), "{found}");
    let (status, same) = compare(&viewer, "away", "failed")?;
    ensure!(status == 200 && same["changes"].is_null(), "{same}");
    ensure!(compare(&scoped, "waiting", "absent")?.1.to_string().contains("absent has not reported main/web"));
    assert_eq!(compare(&scoped, "waiting", "updated")?.0, 404);
    Ok(())
}

fn check_console(web: &mut WebHub) -> Result<()> {
    let all = ["web:1.4</code>", "web:1.5</code>", "Chart shop-2.0.0", "3 clusters", "not fully applied"];
    for (path, expected, absent) in [
        ("/versions", &all[..], "</ins>"),
        (
            "/versions?from=us&to=eu",
            &["image us.test/web:1.4</del>", "image r.test/web:1.5</ins>"],
            "report:1.0.0</del>",
        ),
        ("/versions?from=us&to=eu&objects=main/web", &["containers[app]/image", "Variables"], "Compare objects"),
        ("/versions?tab=clusters&image=web:1.5", &["/clusters/left", "/clusters/updated"], "/clusters/away"),
        ("/search?q=eb:1.4", &["/versions?image=us.test%2Fweb%3A1.4", "r.test/web:1.4"], "web:1.5"),
        ("/search?q=two+words", &["Nothing found"], "image pattern"),
    ] {
        let page = web.admin.get(&format!("{}{path}", web.url))?.text;
        ensure!(expected.iter().all(|text| page.contains(text)) && !page.contains(absent), "{path}: {page}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn an_override_chooses_the_chart_and_the_versions_name_it() -> Result<()> {
    let mut web = WebHub::start()?;
    web.hub.fleet.use_renderers()?;
    web.hub.restart()?;
    let fleet = &mut web.hub.fleet;
    fleet.repo.git(&["rm", "--quiet", "web/web.yaml"])?;
    fleet.repo.write("next/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 2.0.0\n")?;
    for folder in ["web", "next"] {
        fleet.repo.write(&format!("{folder}/templates/web.yaml"), WORKLOADS)?;
    }
    let overrides = "  overrides: [{selector: {matchLabels: {region: eu}}, helm: {chart: ../next}}]\n  targets:";
    let commit = release(fleet, &DECLARATIONS.replace("  targets:", overrides), "1.0.0")?;
    fleet.join_all(&["updated", "waiting"])?;
    fleet.wait_settled(&commit)?;
    for (cluster, region, version) in [("updated", "eu", "2.0.0"), ("waiting", "us", "1.0.0")] {
        let table = rows(fleet, &format!("-l region={region}"))?.join("\n");
        ensure!(table.contains(&format!("shop-{version}")) && table.matches("shop-").count() == 1, "{table}");
        fleet.kill_spoke(cluster);
        ensure!(live_images(fleet, cluster)?.contains(&format!("report:{version}")), "{cluster}");
    }
    Ok(())
}
