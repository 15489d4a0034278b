//! Follows the guide's steps for renaming a cluster, on three replicas and a real API server.

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::admin_config;
use tests_tools::fleet::Fleet;
use tests_tools::{Cluster, Program};
use tests_wire::replicas::Replicas;
use tests_wire::runbook::{HUB_ARGS, Runbook, commands, find};

use crate::join::start_cluster;

const GUIDE: &str = "docs/guides/operating-spokes.md";
const SECRET: &str = "{{- $password := randAlphaNum 16 }}
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData:
  password: {{ $password | quote }}
  url: postgres://shop:{{ $password }}@{{ .Values.host }}/shop
";

fn declare(fleet: &Fleet, cluster: &str, host: &str) -> Result<String> {
    let head = "apiVersion: drover.dev/v1alpha1";
    let policy =
        format!("{head}\nkind: RolloutPolicy\nmetadata: {{name: default}}\nspec: {{waves: [{{name: all}}]}}\n");
    let declarations = format!(
        "{head}\nkind: Cluster\nmetadata: {{name: {cluster}}}\n---\n{head}\nkind: Bundle\nmetadata: {{name: db}}\n\
         spec: {{path: db, namespace: default, targets: [{{selector: {{}}}}]}}\n"
    );
    fleet.repo.write("drover.yaml", &declarations)?;
    fleet.repo.write("rollout.drover.yaml", &policy)?;
    fleet.repo.write("db/Chart.yaml", "apiVersion: v2\nname: db\nversion: 1.0.0\n")?;
    fleet.repo.write("db/values.yaml", &format!("host: {host}\n"))?;
    fleet.repo.write("db/templates/secret.yaml", SECRET)?;
    fleet.repo.commit(cluster)
}

/// The Secret's UID, password and URL.
fn login(cluster: &Cluster) -> Result<Vec<String>> {
    let template = "go-template={{.metadata.uid}} {{.data.password | base64decode}} {{.data.url | base64decode}}";
    let text = cluster.kubectl_text(["-n", "default", "get", "secret", "db", "-o", template], "")?;
    Ok(text.split(' ').map(str::to_owned).collect())
}

#[test]
#[ignore = "needs a real API server"]
fn a_renamed_cluster_keeps_its_password() -> Result<()> {
    let (cluster, _kubelet) = start_cluster("berlin")?;
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    fleet.env([("DROVER_SPOKE_IMAGE".to_owned(), "registry.example.com/drover-spoke".to_owned())]);
    let mut runbook = Runbook::new(Replicas::start_in(fleet, 3, &HUB_ARGS)?)?;
    let mut commit = declare(&runbook.hub.fleet, "store-berlin", "db")?;
    let config: Json = admin_config(&cluster)?;
    std::fs::write(runbook.folder().join("berlin.yaml"), config.to_string())?;
    let wait = |commit: &str| format!("drover wait --commit {commit} --timeout 2m");
    runbook
        .with_program(Program::Kubectl)
        .follow(&["drover cluster join store-berlin --kubeconfig berlin.yaml", &wait(&commit)])?;
    let before = login(&cluster)?;

    // Two slips: the steps before the commit, and the last step alone.
    let steps = commands(GUIDE, "Rename a cluster")?;
    runbook.expect(find(&steps, "cluster remove")?, 1, "store-berlin")?;
    commit = declare(&runbook.hub.fleet, "berlin-mitte", "db")?;
    runbook.until("drover get clusters", 0, "berlin-mitte")?;
    runbook.expect(find(&steps, "cluster join")?, 1, "store-berlin")?;
    ensure!(login(&cluster)? == before);

    runbook.follow(&steps)?;
    runbook.follow(&[wait(&commit)])?;
    assert_eq!(login(&cluster)?, before);

    commit = declare(&runbook.hub.fleet, "berlin-mitte", "moved")?;
    runbook.follow(&[wait(&commit)])?;
    assert_eq!(login(&cluster)?, [&*before[0], &before[1], &before[2].replace("@db/", "@moved/")]);
    runbook.expect("drover diff berlin-mitte db", 0, "").map(drop)
}
