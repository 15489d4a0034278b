//! Tests the export of commit traces over OTLP/HTTP.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use serde_json::Value as Json;
use tests_tools::fleet::wait_for;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};

/// Reads one export request and acknowledges it.
fn receive(mut stream: &TcpStream) -> Result<Vec<Json>> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(reader.read_line(&mut head)? > 0, "incomplete request: {head}");
    }
    ensure!(head.starts_with("POST /v1/traces ") && head.contains("content-type: application/json"), "{head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?;
    let mut body = vec![0; length.parse()?];
    reader.read_exact(&mut body)?;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")?;
    let request: Json = serde_json::from_slice(&body)?;
    let resource = &request["resourceSpans"][0];
    ensure!(attribute(&resource["resource"], "service.name") == "drover-hub", "{request:#}");
    resource["scopeSpans"][0]["spans"].as_array().cloned().context("no spans")
}

fn attribute<'a>(owner: &'a Json, key: &str) -> &'a str {
    let found = owner["attributes"].as_array().into_iter().flatten().find(|attribute| attribute["key"] == key);
    let value = found.map(|attribute| &attribute["value"]);
    value.and_then(|value| value["stringValue"].as_str().or(value["intValue"].as_str())).unwrap_or_default()
}

/// Starts a hub that exports to `collector`, with two settled clusters.
fn start(collector: &TcpListener) -> Result<Hub> {
    let files: [(&str, &str); 2] = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Hub::start_with_args(&files, &["--otlp-endpoint", &format!("http://{}", collector.local_addr()?)])?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.wait_settled(&hub.head()?)?;
    Ok(hub)
}

#[test]
#[ignore = "slow end-to-end test"]
fn commit_is_traced_to_the_last_acknowledgement() -> Result<()> {
    let (collector, received) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(Mutex::new(Vec::<Json>::new())));
    let (listener, sink) = (collector.try_clone()?, Arc::clone(&received));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let spans = receive(&stream.unwrap()).unwrap();
            sink.lock().extend(spans);
        }
    });
    let hub = start(&collector)?;
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    let mut spans: Vec<Json> = Vec::new();
    wait_for("the root span", || {
        spans = received.lock().iter().filter(|span| attribute(span, "drover.commit") == commit).cloned().collect();
        Ok(spans.iter().any(|span| span["name"] == "commit"))
    })?;

    let names: Vec<&str> = spans.iter().filter_map(|span| span["name"].as_str()).collect();
    ensure!(names == ["fetch", "render", "publish", "deliver", "commit"], "{spans:#?}");
    let (deliver, root) = (&spans[3], &spans[4]);
    let id = |span: &Json, key: &str| hex::decode(span[key].as_str().unwrap()).unwrap();
    ensure!(id(root, "traceId").len() == 16 && id(root, "spanId").len() == 8 && root["parentSpanId"].is_null());
    ensure!(attribute(root, "drover.outcome") == "ok");
    ensure!(spans.iter().map(|span| id(span, "spanId")).collect::<BTreeSet<_>>().len() == spans.len());
    ensure!(spans[..4].iter().all(|span| span["traceId"] == root["traceId"] && span["parentSpanId"] == root["spanId"]));
    ensure!(root["startTimeUnixNano"].is_string() && root["startTimeUnixNano"] == spans[0]["startTimeUnixNano"]);
    ensure!(root["endTimeUnixNano"].is_string() && root["endTimeUnixNano"] == deliver["endTimeUnixNano"]);
    let found = ["drover.bundle", "drover.clusters", "drover.clusters.acknowledged"].map(|key| attribute(deliver, key));
    ensure!(found == ["main/web", "2", "2"], "{deliver:#?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn commits_deploy_while_the_collector_never_answers() -> Result<()> {
    let collector = TcpListener::bind("127.0.0.1:0")?;
    let hub = start(&collector)?;
    for value in ["two", "three"] {
        hub.fleet.wait_settled(&hub.commit("web/web.yaml", &config_map("web", value))?)?;
    }
    wait_for("the hub to report the failure", || Ok(hub.fleet.hub_log().contains("cannot export traces")))
}
