//! Tests that the CLI, the console and the API name the label that failing clusters share, within the caller's scope.

use anyhow::{Result, ensure};
use proto_model::delta::ToHub;
use proto_model::{Health, ObjectProblem, Report};
use serde_json::{Value as Json, json};
use tests_tools::fleet::wait_for;
use tests_wire::access::binding;
use tests_wire::hub::config_map;
use tests_wire::spoke::{Spoke, Stream};
use tests_wire::web::WebHub;

/// The names' prefix, the number of clusters, and their labels.
const GROUPS: [(&str, usize, &str); 5] = [
    ("pi-eu", 4, "hardware: pi, region: eu, ring: early"),
    ("pi-us", 1, "hardware: pi, region: us, ring: early"),
    ("nuc-eu", 6, "hardware: nuc, region: eu, ring: early"),
    ("nuc-us", 1, "hardware: nuc, region: us, ring: early"),
    ("late", 2, "hardware: pi, region: us, ring: late"),
];
const BUNDLE: &str = "apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: rings, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: rings}
spec: {waves: [{selector: {matchLabels: {ring: early}}, maxConcurrent: 100%}, {approval: required}]}
";
const ERROR: &str = "<b>exec</b> format error";
const HINT: &str = "5 of 5 with hardware=pi fail, 0 of 7 others; 2 more are waiting";
const HINT_IN_EUROPE: &str = "4 of 4 with hardware=pi fail, 0 of 6 others";

fn clusters() -> impl Iterator<Item = (String, &'static str)> {
    GROUPS.into_iter().flat_map(|(prefix, count, labels)| (0..count).map(move |at| (format!("{prefix}-{at}"), labels)))
}

fn declarations() -> String {
    let mut text = BUNDLE.to_owned();
    for (name, labels) in clusters() {
        text += "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\n";
        text += &format!("metadata: {{name: {name}, labels: {{{labels}}}}}\n");
    }
    text + &binding("europe", "viewer", "Token eve", "clusters: {selector: {matchLabels: {region: eu}}}")
}

/// Connects the first wave, in which every Pi then fails.
async fn fail_first_wave(web: &WebHub) -> Result<Vec<(Spoke, Stream)>> {
    let mut spokes = Vec::new();
    for (name, _) in clusters().filter(|(name, _)| !name.starts_with("late")) {
        spokes.push(Spoke::attached(&web.hub, &name).await?);
    }
    for (spoke, stream) in spokes.iter().filter(|(spoke, _)| spoke.cluster.starts_with("pi")) {
        let problems = vec![ObjectProblem::new(None, false, ERROR.to_owned())];
        let report = Report { health: Health::Degraded, problems, ..spoke.reports["main/web"].clone() };
        stream.send(&ToHub::Report(report)).await;
    }
    Ok(spokes)
}

#[test]
#[ignore = "slow end-to-end test"]
fn every_view_names_the_shared_label_within_the_scope() -> Result<()> {
    let mut web = WebHub::start()?;
    web.hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let head = web.hub.commit("drover.yaml", &declarations())?;
    web.hub.fleet.wait("the clusters are declared", |status| status["sources"][0]["commit"] == *head)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _spokes = runtime.block_on(fail_first_wave(&web))?;

    let drover = |line: &str| web.hub.fleet.drover(&line.split(' ').collect::<Vec<_>>());
    wait_for("the hint", || Ok(drover("status --summary")?.contains(HINT)))?;
    for (line, list) in [("status --summary --unhealthy", "errors"), ("rollout describe web", "errors_with_hints")] {
        let text = drover(line)?;
        ensure!(text.contains(HINT), "{line}: {text}");
        let document: Json = serde_json::from_str(&drover(&format!("{line} -o json"))?)?;
        let expected = json!({"message": HINT, "label": "hardware", "value": "pi", "bundle": null, "commit": null,
            "failing": 5, "clusters": 5, "other_failing": 0, "other_clusters": 7, "waiting": 2});
        assert_eq!(document[list][0]["hint"], expected);
    }
    let table =
        web.hub.fleet.command("drover").arg("status").env("DROVER_CONTEXT", web.hub.fleet.context()).output()?;
    ensure!(String::from_utf8_lossy(&table.stderr).contains(HINT), "{table:?}");

    let token = web.api_token("eve", "ROLE_UNSPECIFIED")?;
    let (_, summary) = web.call(&token, "status.v1.StatusService/GetSummary", &json!({}))?;
    let hint = &summary["errors"][0]["hint"];
    ensure!(hint["message"] == HINT_IN_EUROPE && hint["otherClusters"] == 6, "{summary}");
    let mut eve = web.sign_in_with(&token)?;
    for path in ["/", "/rollouts/main/web"] {
        for (client, hint) in [(&mut web.admin, HINT), (&mut eve, HINT_IN_EUROPE)] {
            let page = client.get(&format!("{}{path}", web.url))?.text;
            ensure!(page.contains(&format!(">{hint}<")) && !page.contains(ERROR), "{path}: {page}");
        }
    }
    Ok(())
}
