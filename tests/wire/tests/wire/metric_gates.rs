//! Tests metric gates against a real Prometheus, and their credentials against a mock.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use tests_tools::fleet::wait_for;
use tests_tools::prometheus::Prometheus;
use tests_wire::hub::{Hub, config_map};
use tests_wire::receiver::{Receiver, Reply};

use super::notifications::credentials;
use super::rollout_actions::commit;
use super::wait::expect;

/// Serves whatever metrics the test sets, in place of an application.
fn exporter() -> Result<(String, Arc<Mutex<String>>)> {
    let (listener, metrics) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(Mutex::new(String::new())));
    let (address, served) = (listener.local_addr()?.to_string(), Arc::clone(&metrics));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            let body = served.lock().clone();
            let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nConnection: close";
            let _ = write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        }
    });
    Ok((address, metrics))
}

fn declarations(url: &str, query: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: gated}}
spec:
  prometheus: {{url: '{url}', interval: 1s}}
  onFailure: rollback
  waves:
  - name: canary
    selector: {{matchLabels: {{site: a}}}}
    soak: 2s
    metrics: [{{name: errors, query: '{query}', max: 0.05}}]
  - name: rest
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: web}}
spec: {{path: web, namespace: web, rollout: gated, targets: [{{selector: {{}}}}]}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: a, labels: {{site: a}}}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: b}}
"
    )
}

const QUERY: &str = r#"max by (cluster) (error_ratio{cluster=~"${clusters}", app="${bundle}"})"#;

/// The bundle is declared only once both clusters have joined, because a wave without clusters passes at once.
fn start_joined(declared: &str) -> Result<Hub> {
    let others = Vec::from_iter(declared.split("---\n").filter(|item| !item.contains("kind: Bundle"))).join("---\n");
    let mut hub = Hub::start_with(&[("drover.yaml", &others)])?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    hub.commit("drover.yaml", declared)?;
    Ok(hub)
}

fn wait_described(hub: &Hub, text: &str) -> Result<()> {
    wait_for(text, || Ok(hub.fleet.drover(&["rollout", "describe", "web"]).is_ok_and(|shown| shown.contains(text))))
}

#[test]
#[ignore = "needs Prometheus"]
fn gate_holds_without_data_passes_within_bounds_and_rolls_back_a_breach() -> Result<()> {
    let (address, metrics) = exporter()?;
    let rules = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/monitoring/alerts.yaml");
    let prometheus = Prometheus::start(&[("web", &address)], &rules)?;
    // Cluster b is always out of bounds, but it is not in the gated wave.
    let set = |ratio: &str| {
        *metrics.lock() =
            format!("error_ratio{{cluster=\"a\",app=\"web\"}} {ratio}\nerror_ratio{{cluster=\"b\",app=\"web\"}} 1\n");
    };
    let mistyped = declarations(prometheus.url(), &QUERY.replace("max by", "max bye"));
    let mut hub = start_joined(&mistyped)?;
    wait_described(&hub, "has no data: Prometheus refused the query")?;

    let fixed = hub.commit("drover.yaml", &declarations(prometheus.url(), QUERY))?;
    let held = r#"is held because metric gate "errors" has no data: the query returned no series"#;
    wait_described(&hub, held)?;
    hub.restart()?;
    hub.fleet
        .wait("both spokes to reconnect", |status| status.to_string().matches("\"connected\":true").count() == 2)?;
    expect(&hub, &format!("wait --commit {fixed} --timeout 4s"), 9, held)?;
    expect(&hub, "rollout list", 0, "blocked")?;
    expect(&hub, "explain b web", 0, held)?;
    set("0.01");
    expect(&hub, &format!("wait --commit {fixed} --timeout 1m"), 0, "succeeded")?;

    set("0.25");
    prometheus.wait_series("error_ratio == 0.25")?;
    let broken = commit(&hub, "two")?;
    let cause = r#"metric gate "errors" measured 0.25, above max 0.05 for {cluster="a"} (a); "#;
    expect(&hub, &format!("wait --commit {broken} --timeout 1m"), 1, cause)?;

    drop(prometheus);
    commit(&hub, "three")?;
    wait_described(&hub, "has no data: cannot reach http://127.0.0.1:")?;
    let events = expect(&hub, "get events", 0, "is held because")?;
    ensure!(events.contains("measured 0.25"), "{events}");
    expect(&hub, "rollout expedite web --reason outage", 0, "")?;
    expect(&hub, &format!("wait --commit {} --timeout 1m", hub.head()?), 0, "succeeded").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn last_wave_sends_its_credentials_and_keeps_the_commit_in_progress() -> Result<()> {
    const ZERO: &str = r#"{"status": "success", "data": {"resultType": "scalar", "result": [1, "0"]}}"#;
    let server = Receiver::start(|request| match request.headers.get("authorization").map(String::as_str) {
        Some("Bearer current-secret") => Reply::Status(200, "", ZERO),
        _ => Reply::Status(401, "", "old-secret is not valid"),
    })?;
    let dir = credentials(&[("metrics/bearerToken", "old-secret")])?;
    let declared = declarations(&format!("{}/prometheus/", server.url()), QUERY)
        .replace("interval: 1s", "interval: 1s, credentials: metrics, tenant: shops")
        .replace("targets: [{selector: {}}]", "targets: [{selector: {matchLabels: {site: a}}}]");
    let files: [(&str, &str); 2] = [("drover.yaml", &declared), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Hub::start_with_args(&files, &["--credentials-dir", &dir.path().to_string_lossy()])?;
    hub.fleet.join_all(&["a"])?;
    wait_described(&hub, "status 401; check prometheus.credentials")?;
    let wait = format!("wait --commit {}", hub.head()?);
    expect(&hub, &format!("{wait} --timeout 4s"), 9, "1 of 1 deployment ready")?;

    std::fs::write(dir.path().join("metrics/bearerToken"), "current-secret")?;
    expect(&hub, &format!("{wait} --timeout 1m"), 0, "succeeded")?;
    let request = server.about("").remove(0);
    ensure!(request.path == "/prometheus/api/v1/query" && request.headers["x-scope-orgid"] == "shops", "{request:?}");
    ensure!(!hub.fleet.hub_log().contains("-secret"), "a token is in the log");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn partial_answer_holds_the_wave_but_a_remark_on_the_query_does_not() -> Result<()> {
    let extra = Arc::new(Mutex::new(r#""warnings": ["receive series from store c: connection refused"]"#));
    let shared = Arc::clone(&extra);
    let server = Receiver::serve(move |_| {
        let data = r#"{"resultType": "vector", "result": [{"metric": {"cluster": "a"}, "value": [1, "0"]}]}"#;
        (200, String::new(), format!(r#"{{"status": "success", "data": {data}, {}}}"#, shared.lock()))
    })?;
    let declared = declarations(&server.url(), QUERY);
    let mut hub = Hub::start_with(&[("drover.yaml", &declared), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a", "b"])?;
    // The release had finished before the clusters joined, so the gate holds `b` as an untried change.
    let wait_held = |text: &str| wait_for(text, || Ok(hub.fleet.drover(&["explain", "b", "web"])?.contains(text)));
    wait_held("has no data: the answer is incomplete (receive series from store c: connection refused)")?;
    assert_eq!(server.about("")[0].parameters("partial_response"), ["false"]);
    *extra.lock() = r#""isPartial": true, "warnings": null"#;
    wait_held("has no data: the answer is incomplete (isPartial is set)")?;
    *extra.lock() = r#""isPartial": false, "warnings": ["PromQL info: metric might not be a counter",
        "PromQL warning: quantile value should be between 0 and 1", "2 more annotations omitted"]"#;
    expect(&hub, &format!("wait --commit {} --timeout 1m", hub.head()?), 0, "succeeded").map(drop)
}
