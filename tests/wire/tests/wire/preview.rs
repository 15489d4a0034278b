//! Tests the previews of rollouts and rollbacks in the CLI and the console.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Fleet, wait_for};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::web::WebHub;

const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec: {waves: [{name: all, approval: required}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: pos}
spec: {path: pos, namespace: shop, rollout: careful, variables: {banner: Welcome}, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: absent}
";

const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: till}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec: {containers: [{name: app, image: 'pos:1', envFrom: [{configMapRef: {name: texts}}]}]}
";

fn json(fleet: &Fleet, args: &[&str]) -> Result<Json> {
    Ok(serde_json::from_str(&fleet.drover(&[args, &["-o", "json"]].concat())?)?)
}

fn refusal(fleet: &Fleet, args: &[&str]) -> String {
    fleet.drover(args).err().map(|error| format!("{error:#}")).unwrap_or_default()
}

fn subjects(preview: &Json) -> Vec<&str> {
    preview["commits"].as_array().into_iter().flatten().filter_map(|commit| commit["subject"].as_str()).collect()
}

fn wait_for_rollout(fleet: &Fleet, commit: &str, field: &str, value: &str) -> Result<()> {
    wait_for(&format!("the rollout to be {value}"), || {
        let rollout = json(fleet, &["rollout", "describe", "pos"]).unwrap_or_default();
        Ok(rollout["commit"] == commit && rollout[field] == value)
    })
}

fn approve(fleet: &Fleet, commit: &str) -> Result<()> {
    wait_for_rollout(fleet, commit, "status", "awaiting_approval")?;
    fleet.drover(&["rollout", "approve", "pos", "--commit", commit])?;
    wait_for_rollout(fleet, commit, "state", "done")
}

/// Moves the branch over all the commits at once. Each is a path, its text and a subject.
fn push(fleet: &Fleet, commits: &[(&str, &str, &str)]) -> Result<String> {
    let repo = &fleet.repo;
    let mut head = repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    for &(path, text, subject) in commits {
        repo.write(path, text)?;
        repo.git(&["add", "--all"])?;
        let tree = repo.git(&["write-tree"])?;
        head = repo.git(&["commit-tree", tree.trim(), "-p", &head, "-m", subject])?.trim().to_owned();
    }
    repo.git(&["update-ref", "HEAD", &head])?;
    Ok(head)
}

/// Deploys a first release, and pushes three commits that then wait for approval. Returns both heads.
fn release_and_push(fleet: &mut Fleet) -> Result<(String, String)> {
    fleet.repo.write("pos/till.yaml", DEPLOYMENT)?;
    fleet.repo.write("pos/texts.yaml", &config_map("texts", "say ${banner}"))?;
    fleet.repo.write("pos/receipt.yaml", &config_map("receipt", "long"))?;
    let first = push(fleet, &[("drover.yaml", DECLARATIONS, "Add pos")])?;
    fleet.wait("the clusters are declared", |status| status["sources"][0]["commit"] == *first)?;
    fleet.join_all(&["a"])?;
    approve(fleet, &first)?;
    let (sale, receipt) = (DECLARATIONS.replace("Welcome", "Sale"), config_map("receipt", "short"));
    let commits = [
        ("drover.yaml", sale.as_str(), "Announce the sale"),
        ("pos/receipt.yaml", receipt.as_str(), "Shorten <b>receipts"),
        ("pos/notes.md", "notes", "Fix a typo"),
    ];
    let second = push(fleet, &commits)?;
    wait_for_rollout(fleet, &second, "status", "awaiting_approval")?;
    Ok((first, second))
}

#[test]
#[ignore = "slow end-to-end test"]
fn each_bundle_of_an_application_shows_the_whole_release() -> Result<()> {
    let (mut fleet, till) = (Fleet::new()?, DECLARATIONS.split("---").nth(1).unwrap_or_default());
    let declarations =
        format!("{DECLARATIONS}---{}", till.replace("pos", "data")).replace("{path:", "{application: shop, path:");
    fleet.repo.write("pos/till.yaml", DEPLOYMENT)?;
    fleet.repo.write("data/rows.yaml", &config_map("rows", "one"))?;
    fleet.repo.write("drover.yaml", &declarations)?;
    let first = fleet.repo.commit("Add the shop")?;
    fleet.start_hub()?;
    fleet.wait("the clusters are declared", |status| status["sources"][0]["commit"] == *first)?;
    fleet.join_all(&["a"])?;
    approve(&fleet, &first)?;
    let second = push(&fleet, &[("data/rows.yaml", &config_map("rows", "two"), "Add a row")])?;
    wait_for_rollout(&fleet, &second, "status", "awaiting_approval")?;
    let text = fleet.drover(&["rollout", "diff", "pos"])?;
    ensure!(text.contains("! ConfigMap shop/rows") && text.contains("  Add a row  ("), "{text}");

    fleet.repo.git(&["mv", "data", "store"])?;
    push(&fleet, &[("drover.yaml", &declarations.replace(": data", ": store"), "Rename without replaces")])?;
    wait_for("the defect", || Ok(json(&fleet, &["rollout", "describe", "data"])?["status"] == "blocked"))
}

const TOUCHING: [&str; 2] = ["Shorten <b>receipts", "Announce the sale"];

#[test]
#[ignore = "slow end-to-end test"]
fn rollout_and_rollback_show_commits_restarts_and_unreached_clusters() -> Result<()> {
    let mut web = WebHub::start()?;
    let (first, second) = release_and_push(&mut web.hub.fleet)?;
    let fleet = &web.hub.fleet;
    let preview = json(fleet, &["rollout", "diff", "pos"])?;
    ensure!(subjects(&preview) == TOUCHING && preview["commits_incomplete"] == false, "{preview:#}");
    ensure!(preview["base_commit"] == *first && preview["title"]["subject"] == TOUCHING[0], "{preview:#}");
    ensure!(preview["commits"][1]["author"] == fleet.repo.git(&["log", "-1", "--format=%an"])?.trim(), "{preview:#}");
    let absent = json!([{"cluster": "absent", "reason": "not_joined", "message": "has not joined"}]);
    ensure!(preview["unreached"] == absent, "{preview:#}");
    let text = fleet.drover(&["rollout", "diff", "pos"])?;
    ensure!(text.contains("restarts Deployment.apps shop/till") && text.contains("say Welcome → say Sale"), "{text}");
    for (path, expected) in [
        ("/", &["Shorten &lt;b&gt;receipts"][..]),
        ("/rollouts", &["Shorten &lt;b&gt;receipts"]),
        ("/rollouts/main/pos", &["Announce the sale", "Deployment.apps shop/till", "say Sale</ins>"]),
        ("/clusters/a?tab=diff&bundle=main/pos", &["A newer release"]),
    ] {
        let page = web.admin.get(&format!("{}{path}", web.url))?.text;
        ensure!(expected.iter().all(|text| page.contains(text)), "{path}: {page}");
    }
    let page = web.admin.get(&format!("{}/rollouts/main/pos", web.url))?.text;
    let link = page.split('"').find(|part| part.starts_with("/actions/approve?")).unwrap_or_default();
    let form = web.admin.get(&format!("{}{}", web.url, link.replace("&amp;", "&")))?.text;
    let expected = ["Announce the sale", "Restarts", "1 cluster will not be updated now"];
    ensure!(expected.iter().all(|text| form.contains(text)) && !form.contains("Fix a typo"), "{form}");
    ensure!(json(fleet, &["diff", "a", "pos"])?["waiting"]["commit"] == *second);
    ensure!(fleet.drover(&["diff", "a", "pos"])?.contains("`drover rollout diff main/pos`"));
    ensure!(refusal(fleet, &["diff", "absent", "pos"]).contains("has not joined"));
    ensure!(refusal(fleet, &["rollout", "diff", "pos", "--queued"]).contains("no release is queued"));
    ensure!(fleet.drover(&["history", "pos"])?.contains("awaiting approval"));
    fleet.drover(&["rollout", "pause", "pos", "--reason", "lunch"])?;
    ensure!(refusal(fleet, &["rollout", "approve", "pos"]).contains("lunch"));
    fleet.drover(&["rollout", "resume", "pos"])?;
    approve(fleet, &second)?;
    ensure!(json(fleet, &["diff", "a", "pos"])?["waiting"].is_null());

    let preview = json(fleet, &["rollback", "pos", "--dry-run"])?;
    ensure!(subjects(&preview) == TOUCHING && preview["commits_undone"] == true, "{preview:#}");
    ensure!(preview["commit"] == *first && preview["variables"][0]["change"]["after"] == "Welcome", "{preview:#}");
    ensure!(!preview.to_string().contains("absent"), "a cluster that never joined is rolled back: {preview:#}");
    ensure!(json(fleet, &["rollout", "describe", "pos"])?["pinned"].is_null(), "a dry run pinned the bundle");
    fleet.drover(&["rollback", "pos"])?;
    wait_for_rollout(fleet, &first, "status", "rolled_back")?;
    ensure!(json(fleet, &["rollout", "diff", "pos"])?["commits"] == preview["commits"]);
    let queued = json(fleet, &["rollout", "diff", "pos", "--queued"])?;
    ensure!(subjects(&queued) == TOUCHING && queued["commits_undone"] == false, "{queued:#}");
    ensure!(json(fleet, &["diff", "a", "pos"])?["waiting"]["queued"] == true);
    ensure!(fleet.drover(&["diff", "a", "pos"])?.contains("was aborted or rolled back"));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn commits_survive_the_replica_that_fetched_them() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("pos/till.yaml", DEPLOYMENT)])?;
    release_and_push(&mut hub.fleet)?;
    let leader = hub.leader()?;
    hub.kill(leader);
    let third = push(&hub.fleet, &[("pos/till.yaml", &DEPLOYMENT.replace("pos:1", "pos:2"), "pos 2")])?;
    wait_for_rollout(&hub.fleet, &third, "status", "awaiting_approval")?;
    let preview = json(&hub.fleet, &["rollout", "diff", "pos"])?;
    ensure!(subjects(&preview) == ["pos 2", TOUCHING[0], TOUCHING[1]], "{preview:#}");
    ensure!(preview["commits_incomplete"] == false, "{preview:#}");
    Ok(())
}
