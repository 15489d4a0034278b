//! Tests the alert rules and the dashboard in `deploy/monitoring`, with promtool and a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, wait_for};
use tests_tools::gitea::{self, Gitea};
use tests_tools::prometheus::{Prometheus, promtool};
use tests_wire::hub::{Hub, config_map};

use super::notifications::{credentials, document};
use super::policies::wait;
use super::spoke_monitoring::start_spoke;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/monitoring")
}

fn read(name: &str) -> Result<String> {
    fs::read_to_string(folder().join(name)).with_context(|| format!("cannot read {name}"))
}

/// The items of `document[outer][*][inner]`.
fn nested(document: &Json, outer: &str, inner: &str) -> Vec<Json> {
    let parents = document[outer].as_array().into_iter().flatten();
    parents.filter_map(|parent| parent[inner].as_array()).flatten().cloned().collect()
}

fn rules() -> Result<Vec<Json>> {
    Ok(nested(&serde_saphyr::from_str(&read("alerts.yaml")?)?, "groups", "rules"))
}

/// The panels' queries, with variables replaced as Grafana does.
fn dashboard_queries() -> Result<Vec<String>> {
    let targets = nested(&serde_json::from_str(&read("dashboard.json")?)?, "panels", "targets");
    ensure!(!targets.is_empty(), "the dashboard has no queries");
    let query = |target: &Json| {
        let query = target["expr"].as_str().with_context(|| format!("no query in {target}"))?;
        Ok(query.replace("$job", "drover-hub").replace("$bundle", ".+").replace("$__rate_interval", "1m"))
    };
    targets.iter().map(query).collect()
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("drover_")).collect()
}

#[test]
#[ignore = "needs Prometheus"]
fn rules_pass_promtool() -> Result<()> {
    promtool(&folder(), &["check", "rules", "alerts.yaml"])?;
    promtool(&folder(), &["test", "rules", "alerts.test.yaml"]).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn every_rule_is_described_documented_and_tested_both_ways() -> Result<()> {
    let cases = nested(&serde_saphyr::from_str(&read("alerts.test.yaml")?)?, "tests", "alert_rule_test");
    let (rules, readme) = (rules()?, read("README.md")?);
    ensure!(!rules.is_empty());
    for rule in rules {
        let name = rule["alert"].as_str().context("a rule is not an alert")?;
        let fields =
            [&rule["annotations"]["summary"], &rule["annotations"]["description"], &rule["labels"]["severity"]];
        ensure!(fields.iter().all(|field| field.is_string()), "{name} needs a summary, a description and a severity");
        ensure!(readme.contains(&format!("`{name}`")), "README.md does not list {name}");
        let fires = |case: &Json| case["exp_alerts"].as_array().is_some_and(|alerts| !alerts.is_empty());
        let tested: BTreeSet<bool> = cases.iter().filter(|case| case["alertname"] == name).map(fires).collect();
        ensure!(tested.len() == 2, "{name} needs a test in which it fires and one in which it does not");
    }
    Ok(())
}

#[test]
#[ignore = "needs Prometheus"]
fn dashboard_queries_parse() -> Result<()> {
    let record = |(at, query): (usize, String)| json!({"record": format!("query:{at}"), "expr": query});
    let rules: Vec<Json> = dashboard_queries()?.into_iter().enumerate().map(record).collect();
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("queries.yaml"), json!({"groups": [{"name": "dashboard", "rules": rules}]}).to_string())?;
    promtool(dir.path(), &["check", "rules", "queries.yaml"]).map(drop)
}

/// Each bundle, and the policy under which the second commit troubles it. The canary must report Degraded before its
/// deadline, because a failure records the last report.
const BUNDLES: [(&str, &str); 4] = [
    ("pauses", "waves: [{selector: {matchLabels: {canary: 'true'}}}, {}], deadline: 9s, onFailure: pause"),
    ("reverts", "waves: [{selector: {matchLabels: {canary: 'true'}}}, {}], deadline: 9s, onFailure: rollback"),
    ("gated", "waves: [{take: 1, approval: required}, {approval: required}]"),
    ("guarded", FIRST_POLICY),
];
const FIRST_POLICY: &str = "waves: [{take: 1}, {}], guard: {maxDeletedObjects: 0}";

const CLUSTERS_AND_CHECK: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a, labels: {canary: 'true'}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b}
---
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: images}
spec:
  apiVersion: apps/v1
  kind: Deployment
  healthy: has(object.spec)
  degraded: object.spec.template.spec.containers[0].image.contains('broken')
";

fn declarations(bundles: [(&str, &str); 4]) -> String {
    let declare = |(name, policy): (&str, &str)| {
        format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: {name}}}
spec: {{{policy}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: {name}}}
spec: {{path: {name}, namespace: {name}, rollout: {name}, targets: [{{selector: {{}}}}]}}
"
        )
    };
    format!("{CLUSTERS_AND_CHECK}{}", bundles.map(declare).concat())
}

fn deployment(image: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: server}}
spec:
  selector: {{matchLabels: {{app: server}}}}
  template:
    metadata: {{labels: {{app: server}}}}
    spec: {{containers: [{{name: server, image: registry.example/{image}}}]}}
"
    )
}

/// Commit statuses for Gitea, and for the same server with a token that it rejects.
fn notifications(gitea: &Gitea) -> String {
    let declare = |name: &str| {
        let (host, user) = (gitea.host(), gitea::USER);
        let spec = format!("type: gitea, address: 'https://{host}', credentials: {name}, repository: {user}/fleet");
        document("Receiver", name, &spec) + &document("Notification", name, &format!("receiver: {name}"))
    };
    declare("gitea") + &declare("revoked")
}

/// Commits to Gitea first, which accepts a status only for a commit that it has.
fn push(hub: &Hub, gitea: &Gitea) -> Result<String> {
    let repo = &hub.fleet.repo;
    repo.git(&["checkout", "--quiet", "--detach"])?;
    let commit = repo.commit("a change")?;
    gitea.git(repo.dir(), &["push", "--quiet", &gitea.https("fleet"), "HEAD:refs/heads/main"])?;
    repo.git(&["checkout", "--quiet", "-B", "main"])?;
    Ok(commit)
}

/// Waits until a commit has this state in Gitea, and returns the status's description.
fn wait_status(gitea: &Gitea, commit: &str, state: &str) -> Result<String> {
    let (path, mut found) = (format!("repos/{}/fleet/commits/{commit}/status", gitea::USER), Json::Null);
    wait_for(&format!("the status {state} in Gitea"), || {
        found = gitea.api("GET", &path, &Json::Null)?;
        Ok(found["state"] == state && found["statuses"][0]["context"] == "drover/main/gitea")
    })?;
    Ok(found["statuses"][0]["description"].to_string())
}

#[test]
#[ignore = "needs Gitea and Prometheus"]
fn broken_canary_fires_alerts_and_fails_the_commit_in_gitea_and_in_wait() -> Result<()> {
    let gitea = Gitea::start()?;
    gitea.create("fleet")?;
    let (token, ca) = (gitea.token(), gitea.ca());
    let dir =
        credentials(&[("gitea/token", token), ("gitea/ca.pem", ca), ("revoked/token", "0"), ("revoked/ca.pem", ca)])?;
    let (first, good) = (declarations(BUNDLES.map(|(name, _)| (name, FIRST_POLICY))), deployment("good"));
    let files: [(&str, &str); 5] = [
        ("drover.yaml", &first),
        ("pauses/web.yaml", &good),
        ("reverts/web.yaml", &good),
        ("gated/web.yaml", &config_map("web", "one")),
        ("guarded/web.yaml", &config_map("web", "one")),
    ];
    let args = ["--metrics", "127.0.0.1:0", "--credentials-dir", &dir.path().to_string_lossy()];
    let mut hub = Hub::start_with_args(&files, &args)?;
    let (_spoke, spoke) = start_spoke(&hub.fleet, &hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?)?;
    hub.fleet.join("b", Backend::Memory)?;
    let address = hub.fleet.endpoint("metrics")?.replace("http://", "");
    let targets: [(&str, &str); 2] = [("drover-hub", &address), ("drover-spoke", &spoke)];
    let prometheus = Prometheus::start(&targets, &folder().join("alerts.yaml"))?;
    for (name, _) in BUNDLES {
        wait(&hub, name, "done", 2)?;
    }
    prometheus.wait_series(r#"drover_hub_clusters{state="healthy"} == 2"#)?;
    hub.fleet.drover(&["hub", "backup", "--unencrypted", &hub.fleet.dir().join("backup").to_string_lossy()])?;
    wait_for("a healthy fleet to have no alerts", || Ok(prometheus.query("ALERTS")?.is_empty()))?;
    hub.fleet.repo.write("notifications.drover.yaml", &notifications(&gitea))?;
    wait_status(&gitea, &push(&hub, &gitea)?, "success")?;

    hub.fleet.repo.write("pauses/web.yaml", &deployment("broken"))?;
    hub.fleet.repo.write("reverts/web.yaml", &deployment("broken"))?;
    hub.fleet.repo.write("gated/web.yaml", &config_map("web", "two"))?;
    hub.fleet.repo.write("guarded/web.yaml", &config_map("renamed", "one"))?;
    hub.fleet.repo.write("drover.yaml", &declarations(BUNDLES))?;
    let broken = push(&hub, &gitea)?;
    // Alerts that have a `for` stay pending for minutes; promtool tests the rest of their way.
    for labels in [
        r#"alertname="DroverRolloutFailed", alertstate="firing", bundle="main/pauses""#,
        r#"alertname="DroverRolloutRolledBack", alertstate="firing", bundle="main/reverts""#,
        r#"alertname="DroverClustersDegraded""#,
        r#"alertname="DroverRolloutAwaitingApproval", bundle="main/gated""#,
        r#"alertname="DroverDeletionsBlocked", bundle="main/guarded""#,
        r#"alertname="DroverReceiverFailing", receiver="revoked""#,
    ] {
        prometheus.wait_series(&format!("ALERTS{{{labels}}}"))?;
    }
    add_replica_that_never_starts(&hub)?;
    prometheus.wait_series(r#"ALERTS{alertname="DroverHubReplicaNotVoting", reason="unreachable"}"#)?;
    check_metrics_exist(&prometheus)?;
    let description = wait_status(&gitea, &broken, "failure")?;
    ensure!(description.contains("(a)"), "{description}");
    let error =
        hub.fleet.drover(&["wait", "--commit", &broken, "--timeout", "3m"]).err().context("the wait succeeded")?;
    ensure!(["exit status: 1", "(a)"].iter().all(|text| error.to_string().contains(text)), "{error}");

    hub.fleet.kill_hub();
    prometheus.wait_series(r#"ALERTS{alertname="DroverHubDown", job="drover-hub"}"#)?;
    prometheus.wait_series(r#"ALERTS{alertname="DroverSpokeDisconnected"}"#)
}

fn add_replica_that_never_starts(hub: &Hub) -> Result<()> {
    let mut join = hub.fleet.command("drover-hub");
    join.args(["join", "--advertise", "127.0.0.1:0", "--dir"]).arg(hub.fleet.dir().join("learner"));
    join.env("DROVER_REPLICA_TOKEN", hub.fleet.drover(&["hub", "add"])?.trim());
    tests_tools::fleet::run(join).map(drop)
}

/// Checks that the programs export every metric that the rules and the dashboard use, and that the queries run.
fn check_metrics_exist(prometheus: &Prometheus) -> Result<()> {
    // The range covers a scrape that timed out on a busy machine.
    let series = prometheus.query(r#"last_over_time({__name__=~"drover_.+"}[5m])"#)?;
    let exported: BTreeSet<&str> = series.iter().filter_map(|labels| labels["__name__"].as_str()).collect();
    let used = read("alerts.yaml")? + &read("dashboard.json")?;
    let missing: Vec<&str> = metric_names(&used).difference(&exported).copied().collect();
    ensure!(missing.is_empty(), "no program exports {missing:?}");
    dashboard_queries()?.iter().try_for_each(|query| prometheus.query(query).map(drop))
}
