//! Follows a bad push and its rollback through `drover get events`, the exports and the console.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value as Json, json};
use tests_tools::browser;
use tests_tools::fleet::{Fleet, wait_for};
use tests_wire::hub::Hub;
use tests_wire::web::{session, sign_in};

use super::notifications::document;

const SUBJECT: &str = "=1+1 <b>Upgrade</b> the till";

fn declarations() -> String {
    let check = "apiVersion: v1, kind: ConfigMap, healthy: 'true', degraded: \"object.data.image == 'broken'\"";
    [
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: oslo, labels: {region: Nordics}}\n"
            .to_owned(),
        document("HealthCheck", "image", check),
        document("RolloutPolicy", "one-wave", "waves: [{name: all}]"),
        document("Bundle", "web", "path: web, namespace: shop, rollout: one-wave, targets: [{selector: {}}]"),
    ]
    .concat()
}

fn manifest(image: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: web}}\ndata: {{image: {image}}}\n")
}

fn get(fleet: &Fleet, arguments: &str) -> Result<String> {
    fleet.drover(&format!("get events {arguments}").split_whitespace().collect::<Vec<_>>())
}

fn events(fleet: &Fleet, filters: &str) -> Result<Vec<Json>> {
    get(fleet, &format!("-o jsonl {filters}"))?.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

fn wait_for_health(fleet: &Fleet, state: &str, commit: &str) -> Result<()> {
    wait_for(&format!("oslo to become {state}"), || {
        let found = events(fleet, "--kind health --cluster oslo")?;
        Ok(found.first().is_some_and(|last| last["state"] == state && last["commit"] == commit))
    })
}

/// Pushes a bad commit under a harmless one, and returns both.
fn push(fleet: &Fleet) -> Result<(String, String)> {
    let git = |args: &[&str]| anyhow::Ok(fleet.repo.git(args)?.trim().to_owned());
    fleet.repo.write("web/web.yaml", &manifest("broken"))?;
    git(&["add", "--all"])?;
    let (tree, parent) = (git(&["write-tree"])?, git(&["rev-parse", "HEAD"])?);
    let person = "Åsa Berg <asa@example.com> 1700000000 +0000";
    let text = format!("tree {tree}\nparent {parent}\nauthor {person}\ncommitter {person}\n\n{SUBJECT}\n");
    fleet.repo.write(".git/bad-commit", &text)?;
    let bad = git(&["hash-object", "-t", "commit", "-w", ".git/bad-commit"])?;
    let head = git(&["commit-tree", &tree, "-p", &bad, "-m", "Fix a typo"])?;
    git(&["update-ref", "HEAD", &head])?;
    Ok((bad, head))
}

#[test]
#[ignore = "needs Chromium"]
fn an_incident_is_on_one_timeline() -> Result<()> {
    let files = [("drover.yaml", &*declarations()), ("web/web.yaml", &*manifest("stable"))];
    let mut hub = Hub::start_with_args(&files, &["--web", "127.0.0.1:0"])?;
    hub.fleet.join_all(&["oslo"])?;
    let (fleet, first) = (&hub.fleet, hub.head()?);
    fleet.drover(&["wait", "--commit", &first, "--timeout", "3m"])?;
    let (bad, head) = push(fleet)?;
    wait_for_health(fleet, "Degraded", &head)?;
    for _ in 0..2 {
        fleet.drover(&["rollback", "web", "--reason", "tills are down"])?;
        wait_for_health(fleet, "Healthy", &first)?;
    }
    wait_for("the end of the rollback", || Ok(super::policies::rollout(&hub, "web")?["status"] == "rolled_back"))?;

    let mut applied: Vec<Json> = events(fleet, "--kind apply")?.iter().map(|one| one["commit"].clone()).collect();
    applied.dedup();
    ensure!(applied == [&*first, &*head, &*first], "{applied:?}");
    let rollbacks = events(fleet, "--kind operator --search rolled")?;
    ensure!(rollbacks.len() == 1 && rollbacks[0]["commit"] == *first, "{rollbacks:?}");
    let by_author = events(fleet, "--kind all --actor åsa")?;
    let expected = json!([{"id": bad, "author": "Åsa Berg", "subject": SUBJECT, "url": null}]);
    ensure!(by_author.len() == 1 && by_author[0]["commits"] == expected, "{by_author:?}");
    ensure!(by_author[0]["commits_incomplete"] == false);
    let is_released = |event: &Json| matches!(event["kind"].as_str(), Some("commit" | "rollout" | "operator"));
    ensure!(events(fleet, "")?.iter().all(is_released));
    let table = get(fleet, "--since 2020-12-26")?;
    let texts = ["Åsa Berg", SUBJECT, "Fix a typo", "Became Degraded in oslo", "changed nothing"];
    ensure!(texts.iter().all(|text| table.contains(text)), "{table}");
    ensure!(events(fleet, "--kind all --until 2020-12-26")?.is_empty());
    ensure!(events(fleet, "--kind all -l region=other")?.is_empty());

    let until = rollbacks[0]["at"].as_str().context("no time")?;
    let before = events(fleet, &format!("--kind all --until {until}"))?;
    hub.restart()?;
    check_pages_and_exports(&hub.fleet, until, &before)?;
    let link = hub.fleet.drover(&["ui", "--print"])?;
    let input =
        json!({"link": link.trim(), "bad": bad, "subject": SUBJECT, "screenshots": env!("CARGO_TARGET_TMPDIR")});
    browser::run("timeline.test.js", &input, |request| bail!("unknown request {request}"))
}

fn check_pages_and_exports(fleet: &Fleet, until: &str, expected: &[Json]) -> Result<()> {
    let (mut admin, url) = (sign_in(&fleet.drover(&["ui", "--print"])?)?, fleet.endpoint("web")?);
    let csv = get(fleet, &format!("-o csv --until {until}"))?;
    ensure!(csv.contains(&format!(",Åsa Berg,'{SUBJECT},")) && csv.contains(",oslo,Degraded,"), "{csv}");
    ensure!(admin.get(&format!("{url}/audit/export?to={until}"))?.text.trim_start_matches('\u{feff}') == csv);
    let exported: Json = serde_json::from_str(&admin.get(&format!("{url}/audit/export?to={until}&format=json"))?.text)?;
    ensure!(exported["events"] == json!(expected), "{exported:#}");
    ensure!(exported == serde_json::from_str::<Json>(&get(fleet, &format!("-o json --kind all --until {until}"))?)?);
    for query in ["/export?format=xls", "?kind=other", "?from=yesterday", "?from=2021-01-02&to=2021-01-01"] {
        ensure!(admin.get(&format!("{url}/audit{query}"))?.status == 400, "{query}");
    }
    let list = format!("{url}/api/drover.status.v1.StatusService/ListEvents?allKinds=true&endTime={until}&pageSize=1");
    let mut token = String::new();
    for event in expected {
        let request = admin.request("GET", &format!("{list}&pageToken={token}"))?.bearer_auth(session(&admin)?);
        let page: Json = serde_json::from_str(&admin.send(request)?.text)?;
        ensure!(page["events"][0]["id"] == event["id"], "{page} lacks {event}");
        token = page["nextPageToken"].as_str().unwrap_or_default().to_owned();
    }
    ensure!(token.is_empty());
    Ok(())
}
