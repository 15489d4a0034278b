//! Builds the spans of one trace, in OTLP's JSON encoding: ids are hexadecimal, and 64-bit numbers are strings.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use proto_model::Digest;
use serde::Serialize;

const SPAN_KIND_INTERNAL: u8 = 1;
const STATUS_UNSET: u8 = 0;
const STATUS_ERROR: u8 = 2;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Span {
    trace_id: String,
    span_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_span_id: Option<String>,
    pub(super) name: &'static str,
    kind: u8,
    start_time_unix_nano: String,
    end_time_unix_nano: String,
    pub(super) attributes: Vec<Attribute>,
    status: Status,
}

#[derive(Serialize)]
struct Status {
    code: u8,
}

#[derive(Clone, Serialize)]
pub(super) struct Attribute {
    pub(super) key: &'static str,
    pub(super) value: Value,
}

#[derive(Clone, Serialize)]
pub(super) enum Value {
    #[serde(rename = "stringValue")]
    Text(String),
    #[serde(rename = "intValue")]
    Integer(String),
}

/// How a span ended, best first. A trace has the worst outcome of its spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Ok,
    /// The remaining clusters are offline or have not joined.
    Incomplete,
    /// A newer commit took over.
    Superseded,
    /// The trace was open for too long, or too many were open.
    Abandoned,
    Failed,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Incomplete => "incomplete",
            Self::Superseded => "superseded",
            Self::Abandoned => "abandoned",
            Self::Failed => "failed",
        }
    }
}

const ROOT_SPAN_ID: u64 = 1;

pub(super) struct SpanBuilder {
    trace_id: String,
    last_span_id: u64,
    /// Set on every span, so that a trace can be found before its root span is exported.
    attributes: Vec<Attribute>,
}

impl SpanBuilder {
    pub(super) fn new(source: &str, commit: &str, start: SystemTime) -> Self {
        let digest = Digest::of_parts([source.as_bytes(), commit.as_bytes(), unix_nanos(start).as_bytes()]);
        let attributes = vec![text("drover.source", source), text("drover.commit", commit)];
        Self { trace_id: hex::encode(&digest.0[..16]), last_span_id: ROOT_SPAN_ID, attributes }
    }

    pub(super) fn root(&self, name: &'static str, time: Range<SystemTime>, outcome: Outcome) -> Span {
        let mut attributes = self.attributes.clone();
        attributes.push(text("drover.outcome", outcome.as_str()));
        Span {
            trace_id: self.trace_id.clone(),
            span_id: span_id(ROOT_SPAN_ID),
            parent_span_id: None,
            name,
            kind: SPAN_KIND_INTERNAL,
            start_time_unix_nano: unix_nanos(time.start),
            // The wall clock may have been set back.
            end_time_unix_nano: unix_nanos(time.end.max(time.start)),
            attributes,
            status: Status { code: if outcome == Outcome::Failed { STATUS_ERROR } else { STATUS_UNSET } },
        }
    }

    pub(super) fn child(&mut self, name: &'static str, time: Range<SystemTime>, outcome: Outcome) -> Span {
        self.last_span_id += 1;
        let (span_id, parent_span_id) = (span_id(self.last_span_id), Some(span_id(ROOT_SPAN_ID)));
        Span { span_id, parent_span_id, ..self.root(name, time, outcome) }
    }
}

pub(super) fn text(key: &'static str, value: &str) -> Attribute {
    Attribute { key, value: Value::Text(value.to_owned()) }
}

pub(super) fn count(key: &'static str, value: usize) -> Attribute {
    Attribute { key, value: Value::Integer(value.to_string()) }
}

fn span_id(number: u64) -> String {
    format!("{number:016x}")
}

fn unix_nanos(time: SystemTime) -> String {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().to_string()
}
