//! Converts requests for logs to and from protobuf.

use prost::Message as _;
use proto_model::logs::{LogQuery, LogRun};

use crate::status::LogSource;
use crate::sync::LogQuestion;
use crate::sync::upload_log_request::Part;

pub(super) fn write_question(query: &LogQuery) -> LogQuestion {
    let LogQuery { ticket, pod, container, run, tail_lines, follow } = query.clone();
    let (previous, prefer_crashed) = (run == LogRun::Previous, run == LogRun::Crashed);
    LogQuestion { ticket, pod, container, previous, prefer_crashed, tail_lines, follow }
}

pub(super) fn read_question(question: LogQuestion) -> LogQuery {
    let LogQuestion { ticket, pod, container, previous, prefer_crashed, tail_lines, follow } = question;
    let run = match (previous, prefer_crashed) {
        (true, _) => LogRun::Previous,
        (false, true) => LogRun::Crashed,
        (false, false) => LogRun::Newest,
    };
    LogQuery { ticket, pod, container, run, tail_lines, follow }
}

#[must_use]
pub fn write_source(source: &LogSource) -> Part {
    Part::Source(source.encode_to_vec().into())
}
