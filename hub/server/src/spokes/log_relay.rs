//! Passes each log that a spoke uploads to the caller that asked for it.
//!
//! **Invariant:** a log costs at most two of the spoke's messages here, however slow its reader is. The spoke sends the next
//! only when it is told to, so nothing waits in the HTTP/2 window that the log shares with the sync stream.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use prost::Message as _;
use proto_model::logs::{Line, LineReader};
use proto_model::printable;
use proto_wire::status::{LogLine, LogSource, StreamLogsResponse};
use proto_wire::sync::upload_log_request::Part;
use proto_wire::sync::{LogEnd, LogProgress, UploadLogRequest, UploadLogResponse};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::limits;
use crate::rate_limit::random_below;
use crate::runtime::spawn;

pub(crate) type LogStream = BoxStream<'static, Result<StreamLogsResponse, Status>>;
type Progress = Result<UploadLogResponse, Status>;

/// A cluster and a ticket.
type Key = (String, u64);

/// The open logs. An upload takes its log's sender.
#[derive(Clone, Default)]
pub(crate) struct LogRelay(Arc<Mutex<HashMap<Key, Option<mpsc::Sender<Part>>>>>);

/// The reader's end of a log. Dropping it ends the upload.
pub(super) struct Download {
    relay: LogRelay,
    key: Key,
    parts: mpsc::Receiver<Part>,
}

impl LogRelay {
    pub(super) fn register(&self, cluster: &str) -> Result<Download, Status> {
        let (key, mut open) = ((cluster.to_owned(), random_below(u64::MAX)), self.0.lock());
        if open.len() >= limits::LOGS_PER_REPLICA_MAX || open.contains_key(&key) {
            return Err(Status::failed_precondition("too many logs are open on the spoke's hub replica; close one"));
        }
        let (sender, parts) = mpsc::channel(1);
        open.insert(key.clone(), Some(sender));
        Ok(Download { relay: self.clone(), key, parts })
    }

    /// Serves an upload from the authenticated spoke of `cluster`.
    pub(crate) async fn accept(
        &self,
        cluster: &str,
        mut upload: Streaming<UploadLogRequest>,
    ) -> Result<ReceiverStream<Progress>, Status> {
        let first = timeout(Duration::from_secs(limits::QUERY_TIMEOUT_SECS), upload.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("the upload sent no message"))??.unwrap_or_default();
        let reader = self.0.lock().get_mut(&(cluster.to_owned(), first.ticket)).and_then(Option::take);
        let reader = reader.ok_or_else(|| Status::failed_precondition("nobody is waiting for this log"))?;
        let (progress, responses) = mpsc::channel(2);
        spawn(async move {
            tokio::select! {
                _ = relay(first, upload, &reader, &progress) => {}
                () = reader.closed() => {}
                () = progress.closed() => {}
            }
        });
        Ok(ReceiverStream::new(responses))
    }
}

async fn relay(
    mut message: UploadLogRequest,
    mut upload: Streaming<UploadLogRequest>,
    reader: &mpsc::Sender<Part>,
    progress: &mpsc::Sender<Progress>,
) -> Option<()> {
    loop {
        progress.send(Ok(UploadLogResponse { progress: LogProgress::Received.into() })).await.ok()?;
        reader.send_timeout(message.part?, Duration::from_secs(limits::LOG_UNREAD_SECS_MAX)).await.ok()?;
        progress.send(Ok(UploadLogResponse { progress: LogProgress::Ready.into() })).await.ok()?;
        message = upload.message().await.ok()??;
    }
}

impl Download {
    pub(super) fn ticket(&self) -> u64 {
        self.key.1
    }

    /// Waits until the spoke has chosen a log. The stream starts with its source.
    pub(super) async fn open(mut self) -> Result<LogStream, Status> {
        let secs = limits::QUERY_TIMEOUT_SECS;
        let first = timeout(Duration::from_secs(secs), self.parts.recv()).await.map_err(|_| {
            Status::aborted(format!("the spoke of {} did not send the log within {secs} s; try again", self.key.0))
        })?;
        let source = match first {
            Some(Part::Source(source)) => LogSource::decode(source).map_err(|_| self.failure(None))?,
            other => return Err(self.failure(other)),
        };
        let rest = stream::unfold(Some((self, LineReader::default())), |open| async move {
            let (mut download, mut reader) = open?;
            Some(match download.parts.recv().await {
                Some(Part::Data(bytes)) => (response(reader.read(&bytes)), Some((download, reader))),
                Some(Part::End(end)) if end.error.is_empty() => (response(reader.finish()), None),
                other => (Some(Err(download.failure(other))), None),
            })
        });
        let first = StreamLogsResponse { source: Some(source), lines: Vec::new() };
        Ok(stream::iter([Ok(first)]).chain(rest.filter_map(std::future::ready)).fuse().boxed())
    }

    fn failure(&self, last: Option<Part>) -> Status {
        let cluster = &self.key.0;
        let Some(Part::End(LogEnd { error, not_found })) = last else {
            return Status::aborted(format!(
                "the log was interrupted: the spoke of {cluster} disconnected, or the log was not read for {} s; try again",
                limits::LOG_UNREAD_SECS_MAX
            ));
        };
        let error = printable::truncate(printable::line(&error), limits::LOG_ERROR_BYTES_MAX);
        let message = format!("cluster {cluster}: {error}");
        if not_found { Status::not_found(message) } else { Status::failed_precondition(message) }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.relay.0.lock().remove(&self.key);
    }
}

fn response(lines: impl IntoIterator<Item = Line>) -> Option<Result<StreamLogsResponse, Status>> {
    let lines: Vec<_> =
        lines.into_iter().map(|line| LogLine { text: line.text, truncated: line.is_truncated }).collect();
    (!lines.is_empty()).then_some(Ok(StreamLogsResponse { source: None, lines }))
}
