//! Opens a log at a spoke, through the replica that the spoke is connected to.

use futures::StreamExt as _;
use prost::Message as _;
use proto_model::logs::{LogQuery, LogRun};
use proto_model::query::Question;
use proto_wire::{peer, status as wire};
use tonic::{Code, Status};

use super::caller::SpokeCaller;
use super::log_relay::LogStream;
use crate::limits;

impl SpokeCaller {
    /// The stream's first message has the source.
    pub(crate) async fn open_log(&self, request: wire::StreamLogsRequest) -> Result<LogStream, Status> {
        let query = query(&request)?;
        if let Some(replica) = self.remote_replica(&request.cluster) {
            return self.forward_log(replica, &request).await;
        }
        let download = self.logs().register(&request.cluster)?;
        let question = Question::Log(LogQuery { ticket: download.ticket(), ..query });
        self.clone().without_forwarding().ask(&request.cluster, &request.bundle, question).await?;
        download.open().await
    }

    async fn forward_log(&self, replica: u64, request: &wire::StreamLogsRequest) -> Result<LogStream, Status> {
        let request = peer::RelayLogsRequest { request: request.encode_to_vec().into() };
        let messages = self.replicas().exclusive_client(replica)?.relay_logs(request).await?.into_inner();
        let decode = move |message: Result<peer::RelayLogsResponse, Status>| match message {
            Ok(message) => {
                wire::StreamLogsResponse::decode(message.response).map_err(|error| Status::internal(error.to_string()))
            }
            Err(status) if matches!(status.code(), Code::NotFound | Code::FailedPrecondition | Code::Aborted) => {
                Err(status)
            }
            Err(_) => Err(Status::aborted(format!(
                "the log was interrupted: lost replica {replica:016x}, to which the spoke was connected; try again"
            ))),
        };
        Ok(messages.map(decode).boxed())
    }
}

fn query(request: &wire::StreamLogsRequest) -> Result<LogQuery, Status> {
    for (field, name) in [("pod", &request.pod), ("container", &request.container)] {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-./".contains(&byte);
        if name.len() > limits::LOG_NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
            return Err(Status::invalid_argument(format!("the {field} is not a valid name; omit it to get the worst")));
        }
    }
    let run = match wire::LogRun::try_from(request.run) {
        Ok(wire::LogRun::Unspecified) => LogRun::Newest,
        Ok(wire::LogRun::Previous) => LogRun::Previous,
        Ok(wire::LogRun::Crashed) => LogRun::Crashed,
        Err(_) => return Err(Status::invalid_argument("run must be unset, LOG_RUN_PREVIOUS or LOG_RUN_CRASHED")),
    };
    let tail_lines = match request.tail_lines.unwrap_or(limits::LOG_TAIL_LINES_DEFAULT) {
        ..-1 => return Err(Status::invalid_argument("tail_lines must be a number of lines, or -1 for all")),
        lines => u32::try_from(lines).ok(),
    };
    let (pod, container) = (request.pod.clone(), request.container.clone());
    Ok(LogQuery { ticket: 0, pod, container, run, tail_lines, follow: request.follow })
}
