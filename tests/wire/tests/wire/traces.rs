//! Tests the export of commit traces over OTLP/HTTP.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use prost::Message as _;
use tests_tools::fleet::wait_for;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};

/// Reads one export request and acknowledges it.
fn receive(mut stream: &TcpStream) -> Result<Vec<Span>> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(reader.read_line(&mut head)? > 0, "incomplete request: {head}");
    }
    ensure!(head.starts_with("POST /v1/traces ") && head.contains("content-type: application/x-protobuf"), "{head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?;
    let mut body = vec![0; length.parse()?];
    reader.read_exact(&mut body)?;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")?;
    let resources = ExportTraceServiceRequest::decode(body.as_slice())?.resource_spans;
    Ok(resources.into_iter().flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans).collect())
}

fn attribute(span: &Span, key: &str) -> String {
    let found = span.attributes.iter().find(|attribute| attribute.key == key);
    match found.and_then(|attribute| attribute.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        _ => String::new(),
    }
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
fn commit_is_traced_to_the_last_acknowledgement() -> Result<()> {
    let (collector, received) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(Mutex::new(Vec::new())));
    let (listener, sink) = (collector.try_clone()?, Arc::clone(&received));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let spans = receive(&stream.unwrap()).unwrap();
            sink.lock().extend(spans);
        }
    });
    let hub = start(&collector)?;
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    let mut spans: Vec<Span> = Vec::new();
    wait_for("the root span", || {
        spans = received.lock().iter().filter(|span| attribute(span, "drover.commit") == commit).cloned().collect();
        Ok(spans.iter().any(|span| span.name == "commit"))
    })?;

    let names: Vec<&str> = spans.iter().map(|span| span.name.as_str()).collect();
    ensure!(names == ["fetch", "render", "publish", "deliver", "commit"], "{spans:#?}");
    let (deliver, root) = (&spans[3], &spans[4]);
    ensure!(root.trace_id.len() == 16 && root.parent_span_id.is_empty() && attribute(root, "drover.outcome") == "ok");
    ensure!(spans.iter().map(|span| &span.span_id).collect::<BTreeSet<_>>().len() == spans.len());
    ensure!(spans[..4].iter().all(|span| span.trace_id == root.trace_id && span.parent_span_id == root.span_id));
    ensure!(root.start_time_unix_nano == spans[0].start_time_unix_nano);
    ensure!(root.end_time_unix_nano == deliver.end_time_unix_nano);
    let found = ["drover.bundle", "drover.clusters", "drover.clusters.acknowledged"].map(|key| attribute(deliver, key));
    ensure!(found == ["main/web", "2", "2"], "{deliver:#?}");
    Ok(())
}

#[test]
fn commits_deploy_while_the_collector_never_answers() -> Result<()> {
    let collector = TcpListener::bind("127.0.0.1:0")?;
    let hub = start(&collector)?;
    for value in ["two", "three"] {
        hub.fleet.wait_settled(&hub.commit("web/web.yaml", &config_map("web", value))?)?;
    }
    wait_for("the hub to report the failure", || Ok(hub.fleet.hub_log().contains("cannot export traces")))
}
