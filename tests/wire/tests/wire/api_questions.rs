//! Sends the requests of the section "Ask the fleet" in docs/api.md, and reads the fields that its commands print.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, wait_for_value};
use tests_wire::hub::config_map;
use tests_wire::web::WebHub;

/// A name, an image tag, a Kubernetes version and an expiry. Each cluster answers one question.
const CLUSTERS: [[&str; 4]; 3] = [
    ["a", "1.4", "1.33", "2026-12-31T23:59:59Z"],
    ["b", "1.40", "1.31", "2027-02-01T00:00:00Z"],
    ["c", "1.5", "1.33", "2027-01-31T23:59:59Z"],
];

const BUNDLE: &str = "apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  variables: {tag: {}, expires: {}}
  targets: [{selector: {}}]
  rollout: at-once
  report: [{name: expires, target: {kind: ConfigMap}, value: object.data.key}]
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: at-once}
spec: {waves: [{}]}
";

const WORKLOAD: &str = "---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: app, image: 'r.test/shop/web:${tag}'}]}}
";

#[test]
#[ignore = "slow end-to-end test"]
fn the_guide_answers_its_three_questions() -> Result<()> {
    let mut web = WebHub::start()?;
    let clusters = CLUSTERS.map(|[name, tag, _, expires]| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n\
             spec: {{variables: {{tag: '{tag}', expires: '{expires}'}}}}\n"
        )
    });
    web.hub.fleet.repo.write("web/web.yaml", &(config_map("web", "${expires}") + WORKLOAD))?;
    let commit = web.hub.commit("drover.yaml", &(BUNDLE.to_owned() + &clusters.concat()))?;
    for [name, _, version, _] in CLUSTERS {
        web.hub.fleet.spoke_args(&["--memory-kube-version", version]);
        web.hub.fleet.join(name, Backend::Memory)?;
    }
    web.hub.fleet.wait_settled(&commit)?;
    let has_all = |table: &String| CLUSTERS.iter().all(|cluster| table.contains(cluster[3]));
    wait_for_value("every expiry", || web.hub.fleet.drover(&["get", "fields"]), has_all)?;

    let guide = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/api.md"))?;
    let section =
        guide.split("\n## ").find(|section| section.starts_with("Ask the fleet")).context("no such section")?;
    let calls: Vec<&str> = section.lines().filter_map(|line| line.strip_prefix("call ")).collect();
    ensure!(calls.len() == CLUSTERS.len(), "{calls:?}");
    let token = web.api_token("guide", "ROLE_VIEWER")?;
    for (call, [expected, ..]) in calls.into_iter().zip(CLUSTERS) {
        // METHOD 'REQUEST' | jq -r '.LIST[]?.FIELD'
        let parts: Vec<&str> = call.split('\'').collect();
        let (list, field) = parts[3][1..].split_once("[]?.").context("an unexpected jq filter")?;
        let ask = || {
            let method = format!("status.v1.StatusService/{}", parts[0].trim());
            let (status, answer) = web.call(&token, &method, &serde_json::from_str(parts[1])?)?;
            ensure!(status == 200, "{call}: {answer}");
            Ok(answer[list].as_array().into_iter().flatten().map(|item| item[field].clone()).collect::<Json>())
        };
        wait_for_value(call, ask, |found| *found == json!([expected]))?;
    }
    Ok(())
}
