//! Validates a rollout policy's metric gates and its Prometheus server.

use std::collections::BTreeSet;

use proto_model::name;

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::{MetricGate, PrometheusSpec, QUERY_PLACEHOLDERS, RolloutPolicySpec};
use crate::source::yaml::unknown;

type PolicyFindings<'a> = Findings<'a, RolloutPolicySpec>;

pub(super) fn check(spec: &RolloutPolicySpec, findings: &mut PolicyFindings<'_>) {
    if let Some(server) = &spec.prometheus {
        check_server(server, findings);
    }
    for (index, wave) in spec.waves.iter().enumerate().filter(|(_, wave)| !wave.metrics.is_empty()) {
        let path = format!("spec.waves.{index}.metrics");
        findings.at_most(&path, wave.metrics.len(), limits::METRIC_GATES_PER_WAVE_MAX);
        if spec.prometheus.is_none() {
            findings
                .defect(&path, "metrics needs a server to query; add `prometheus: {url: URL}` to the policy's spec");
        }
        if wave.soak_secs() == 0 {
            findings.defect(
                &path,
                "metrics are measured during the soak, but this wave has none; add one, such as `soak: 10m`",
            );
        }
        let mut names = BTreeSet::new();
        for (at, gate) in wave.metrics.iter().enumerate() {
            let path = format!("{path}.{at}");
            if !names.insert(&gate.name) {
                findings.defect(&path, format!("this wave has two metric gates named {:?}; rename one", gate.name));
            }
            check_gate(gate, &path, findings);
        }
    }
}

fn check_server(server: &PrometheusSpec, findings: &mut PolicyFindings<'_>) {
    let address = server.url.strip_prefix("https://").or_else(|| server.url.strip_prefix("http://"));
    let is_plain = |address: &str| {
        let is_refused = |c: char| c.is_control() || c.is_whitespace() || "?#".contains(c);
        !address.is_empty() && !address.starts_with('/') && !address.contains(is_refused)
    };
    if !address.is_some_and(is_plain) {
        findings
            .defect("spec.prometheus.url", "url must have the form https://HOST[:PORT][/PATH], or the same with http");
    } else if let Err(message) = super::url(&server.url) {
        findings.defect("spec.prometheus.url", message);
    }
    if let Some(Err(error)) = server.credentials.as_ref().map(|name| name::check_label("credentials", name, 63)) {
        findings.defect("spec.prometheus.credentials", error.to_string());
    }
    let is_header = |text: &String| (1..=150).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    if !server.tenant.as_ref().is_none_or(is_header) {
        findings.defect("spec.prometheus.tenant", "tenant must be 1 to 150 ASCII characters without spaces");
    }
    if server.interval.secs == 0 {
        findings.defect("spec.prometheus.interval", "interval must be at least 1s");
    }
}

fn check_gate(gate: &MetricGate, path: &str, findings: &mut PolicyFindings<'_>) {
    if gate.name.trim().is_empty() || gate.name.len() > 63 || gate.name.contains(char::is_control) {
        findings.defect(&format!("{path}.name"), "the name of a metric gate must be one line of 1 to 63 bytes");
    }
    let query = format!("{path}.query");
    if gate.query.trim().is_empty() || gate.query.len() > limits::METRIC_QUERY_BYTES_MAX {
        let max = limits::METRIC_QUERY_BYTES_MAX;
        findings.defect(&query, format!("query must have 1 to {max} bytes; use a recording rule for a longer one"));
        return;
    }
    for name in gate.placeholders().into_iter().filter(|name| !QUERY_PLACEHOLDERS.contains(name)) {
        findings.defect(&query, unknown("placeholder", name, &QUERY_PLACEHOLDERS));
    }
    match (gate.min, gate.max) {
        (None, None) => {
            findings.defect(path, "a metric gate needs min, max or both; move the comparison out of the query")
        }
        (Some(min), Some(max)) if min > max => {
            findings.defect(path, format!("min {min} is above max {max}, so no value can pass"));
        }
        _ => {}
    }
}
