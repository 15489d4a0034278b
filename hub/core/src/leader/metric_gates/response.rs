//! Parses the response to a Prometheus instant query.

use std::collections::BTreeMap;

use hub_desired::source::catalog::sanitize;
use serde::Deserialize;

/// The bytes of a server's error, and of a series' labels, that a message quotes.
const QUOTED_BYTES_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// As in PromQL: `{cluster="a"}`. Empty if there are none.
    pub labels: String,
    /// Never NaN.
    pub value: f64,
}

/// At least one series, or the reason why there is no data.
pub type Measurement = Result<Vec<Series>, String>;

#[derive(Deserialize)]
struct Response {
    status: String,
    #[serde(default)]
    error: String,
    data: Option<Data>,
    warnings: Option<Vec<String>>,
    /// Set by VictoriaMetrics.
    #[serde(rename = "isPartial")]
    is_partial: Option<bool>,
}

#[derive(Deserialize)]
struct Data {
    #[serde(rename = "resultType")]
    kind: String,
    result: serde_json::Value,
}

/// A timestamp and a number as text.
type Sample = (f64, String);

#[derive(Deserialize)]
struct VectorItem {
    #[serde(default)]
    metric: BTreeMap<String, String>,
    value: Sample,
}

/// Never quotes a body that is not from Prometheus, because the URL may point to any server.
pub fn parse_response(status: u16, body: &[u8]) -> Measurement {
    let Ok(response) = serde_json::from_slice::<Response>(body) else {
        return Err(match status {
            401 | 403 => format!("the server answered with status {status}; check prometheus.credentials"),
            500.. | 429 => format!("the server answered with status {status}"),
            _ => format!("the server's answer (status {status}) is not from the Prometheus API; check prometheus.url"),
        });
    };
    let Some(Data { kind, result }) = response.data.filter(|_| response.status == "success") else {
        return Err(format!("Prometheus refused the query: {}", sanitize(&response.error, QUOTED_BYTES_MAX)));
    };
    // The missing series may be the very ones that are out of bounds.
    let warning = response.warnings.iter().flatten().map(String::as_str).find(|warning| !is_annotation(warning));
    if let Some(cause) = warning.or((response.is_partial == Some(true)).then_some("isPartial is set")) {
        return Err(format!(
            "the answer is incomplete ({}); check the server's stores",
            sanitize(cause, QUOTED_BYTES_MAX)
        ));
    }
    let items = match &*kind {
        "vector" => Vec::<VectorItem>::deserialize(result).ok(),
        "scalar" => Sample::deserialize(result).ok().map(|value| vec![VectorItem { metric: BTreeMap::new(), value }]),
        _ => None,
    };
    let items =
        items.ok_or("the query must return numbers, not a range, a string or a histogram; use rate() or similar")?;
    if items.is_empty() {
        return Err("the query returned no series".into());
    }
    // A ratio is NaN where there was no traffic. That is no evidence either way.
    let series: Vec<Series> = items.iter().filter_map(series).collect();
    if series.is_empty() {
        Err("the query returned only NaN, as a ratio does without traffic".into())
    } else {
        Ok(series)
    }
}

/// Whether a warning is the PromQL engine's remark on the query. The others come from storage, as when a Thanos store or
/// a remote read fails. The API tells them apart only by their text.
fn is_annotation(warning: &str) -> bool {
    warning.contains("PromQL info: ")
        || warning.contains("PromQL warning: ")
        || warning.ends_with("annotations omitted")
}

fn series(item: &VectorItem) -> Option<Series> {
    let value = item.value.1.parse::<f64>().ok().filter(|value| !value.is_nan())?;
    let labels = item.metric.iter().filter(|(name, _)| *name != "__name__");
    let labels: Vec<String> = labels.map(|(name, value)| format!("{name}={value:?}")).collect();
    let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(", ")) };
    Some(Series { labels: sanitize(&labels, QUOTED_BYTES_MAX), value })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(kind: &str, result: &str) -> Measurement {
        let body = format!(r#"{{"status": "success", "data": {{"resultType": "{kind}", "result": {result}}}}}"#);
        parse_response(200, body.as_bytes())
    }

    #[test]
    fn reads_vectors_and_scalars_and_drops_nan() {
        let series = |labels: &str, value| Series { labels: labels.into(), value };
        assert_eq!(parse("scalar", r#"[1.5, "1e-3"]"#), Ok(vec![series("", 0.001)]));
        let vector = r#"[{"metric": {"__name__": "x", "cluster": "a\n"}, "value": [1, "+Inf"]},
            {"metric": {"cluster": "b"}, "value": [1, "NaN"]}, {"metric": {}, "value": [1, "-2"]}]"#;
        assert_eq!(parse("vector", vector), Ok(vec![series(r#"{cluster="a\n"}"#, f64::INFINITY), series("", -2.0)]));
    }

    #[test]
    fn explains_missing_data() {
        let refused = br#"{"status": "error", "errorType": "bad_data", "error": "1:4: parse error"}"#;
        for (measurement, reason) in [
            (parse("vector", "[]"), "no series"),
            (parse("scalar", r#"[1, "NaN"]"#), "only NaN"),
            (parse("matrix", r#"[{"metric": {}, "values": [[1, "1"]]}]"#), "not a range"),
            (parse("vector", r#"[{"metric": {}, "histogram": [1, {}]}]"#), "histogram"),
            (parse_response(400, refused), "refused the query: 1:4: parse error"),
            (parse_response(401, b"private"), "prometheus.credentials"),
            (parse_response(200, b"<html>private"), "prometheus.url"),
            (parse_response(503, b"private"), "status 503"),
        ] {
            let is_explained = |text: &String| text.contains(reason) && !text.contains("private");
            assert!(measurement.as_ref().is_err_and(is_explained), "{reason}: {measurement:?}");
        }
    }
}
