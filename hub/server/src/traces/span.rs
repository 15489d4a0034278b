//! Builds the OTLP spans of one trace.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use proto_model::Digest;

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
    trace_id: Vec<u8>,
    last_span_id: u64,
    /// Set on every span, so that a trace can be found before its root span is exported.
    attributes: Vec<KeyValue>,
}

impl SpanBuilder {
    pub(super) fn new(source: &str, commit: &str, start: SystemTime) -> Self {
        let start = unix_nanos(start).to_be_bytes();
        let digest = Digest::of_parts([source.as_bytes(), commit.as_bytes(), &start]);
        let attributes = vec![text("drover.source", source), text("drover.commit", commit)];
        Self { trace_id: digest.0[..16].to_vec(), last_span_id: ROOT_SPAN_ID, attributes }
    }

    pub(super) fn root(&self, name: &str, time: Range<SystemTime>, outcome: Outcome) -> Span {
        let mut attributes = self.attributes.clone();
        attributes.push(text("drover.outcome", outcome.as_str()));
        let error = Status { code: StatusCode::Error.into(), message: String::new() };
        Span {
            trace_id: self.trace_id.clone(),
            span_id: ROOT_SPAN_ID.to_be_bytes().to_vec(),
            name: name.to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: unix_nanos(time.start),
            // The wall clock may have been set back.
            end_time_unix_nano: unix_nanos(time.end.max(time.start)),
            attributes,
            status: (outcome == Outcome::Failed).then_some(error),
            ..Span::default()
        }
    }

    pub(super) fn child(&mut self, name: &str, time: Range<SystemTime>, outcome: Outcome) -> Span {
        self.last_span_id += 1;
        Span {
            span_id: self.last_span_id.to_be_bytes().to_vec(),
            parent_span_id: ROOT_SPAN_ID.to_be_bytes().to_vec(),
            ..self.root(name, time, outcome)
        }
    }
}

pub(super) fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

pub(super) fn count(key: &str, value: usize) -> KeyValue {
    attribute(key, Value::IntValue(i64::try_from(value).unwrap_or(i64::MAX)))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn unix_nanos(time: SystemTime) -> u64 {
    u64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}
