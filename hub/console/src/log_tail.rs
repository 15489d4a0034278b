//! Reads one log in the background, and keeps its last lines for as long as a page shows them.

use std::collections::VecDeque;
use std::time::Duration;

use proto_wire::status::{LogLine, LogSource, StreamLogsRequest, StreamLogsResponse};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::{Client, Result};
use crate::limits;

#[derive(Default)]
pub(crate) struct LogTail {
    pub(crate) source: Option<LogSource>,
    pub(crate) lines: VecDeque<LogLine>,
    /// Earlier lines that did not fit.
    pub(crate) dropped: usize,
    /// `None` while lines can still arrive.
    pub(crate) end: Option<Result<()>>,
    bytes: usize,
}

impl LogTail {
    /// Returns when there is enough to show. Dropping the receiver closes the log.
    pub(crate) async fn open(client: &Client, request: StreamLogsRequest) -> watch::Receiver<Self> {
        let ((sender, mut tail), mut service) = (watch::channel(Self::default()), client.status_service());
        let follow = request.follow;
        tokio::spawn(async move {
            let read = async {
                let mut messages = service.stream_logs(request).await?.into_inner();
                while let Some(message) = messages.message().await? {
                    sender.send_modify(|tail| tail.push(message));
                }
                Result::<()>::Ok(())
            };
            tokio::select! {
                end = read => sender.send_modify(|tail| tail.end = Some(end)),
                () = sender.closed() => {}
            }
        });
        // A live page must render before the browser gives up on its stream.
        let secs = if follow { 1 } else { limits::CONSOLE_LOG_SECS_MAX };
        let is_ready = |tail: &Self| tail.end.is_some() || (follow && !tail.lines.is_empty());
        drop(timeout(Duration::from_secs(secs), tail.wait_for(is_ready)).await);
        tail
    }

    fn push(&mut self, message: StreamLogsResponse) {
        self.source = self.source.take().or(message.source);
        for line in message.lines {
            self.bytes += line.text.len();
            self.lines.push_back(line);
            while self.lines.len() > limits::CONSOLE_LOG_LINES_MAX || self.bytes > limits::CONSOLE_LOG_BYTES_MAX {
                self.bytes -= self.lines.pop_front().map_or(0, |line| line.text.len());
                self.dropped += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_last_lines_within_both_limits() {
        let mut tail = LogTail::default();
        let line = |text: String| LogLine { text, truncated: false };
        let lines = (0..limits::CONSOLE_LOG_LINES_MAX + 2).map(|number| line(number.to_string())).collect();
        tail.push(StreamLogsResponse { source: None, lines });
        assert_eq!((tail.dropped, &*tail.lines[0].text), (2, "2"));
        let lines = vec![line("a".repeat(limits::CONSOLE_LOG_BYTES_MAX / 4)); 5];
        tail.push(StreamLogsResponse { source: None, lines });
        assert_eq!((tail.dropped, tail.lines.len()), (limits::CONSOLE_LOG_LINES_MAX + 3, 4));
    }
}
