//! One call of `UploadLog`, and the pacing that keeps logs from filling the link to the hub.
//!
//! **Invariant:** all logs together have one message of data in transit, so a report waits behind no more than that.

use std::sync::Arc;
use std::time::Duration;

use proto_wire::convert::logs::write_source;
use proto_wire::sync::log_upload_service_client::LogUploadServiceClient;
use proto_wire::sync::upload_log_request::Part;
use proto_wire::sync::{LogEnd, LogProgress, UploadLogRequest, UploadLogResponse};
use spoke_core::logs::{LogError, LogSource};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep_until};
use tonic::Streaming;
use tonic::transport::Channel;

use crate::limits;

/// A message grows only as far as the link delivers it within this time.
const TRANSIT_TARGET: Duration = Duration::from_millis(250);
/// Between two messages, so that many quiet logs send few.
const PAUSE_MIN: Duration = Duration::from_millis(25);

/// Logs take turns in the order in which they ask. The value is what the link last delivered in [`TRANSIT_TARGET`].
#[derive(Clone, Default)]
pub(super) struct Pacer(Arc<Mutex<usize>>);

/// Its methods return `None` once the hub has ended the call.
pub(super) struct Upload {
    parts: mpsc::Sender<Part>,
    progress: Streaming<UploadLogResponse>,
}

impl Upload {
    pub(super) async fn start(channel: Channel, ticket: u64, first: Part) -> Option<Self> {
        let (parts, mut queued) = mpsc::channel(1);
        parts.try_send(first).ok()?;
        let requests = futures::stream::poll_fn(move |cx| {
            queued.poll_recv(cx).map(|part| part.map(|part| UploadLogRequest { ticket, part: Some(part) }))
        });
        let progress = LogUploadServiceClient::new(channel).upload_log(requests).await.ok()?.into_inner();
        let mut upload = Self { parts, progress };
        upload.wait_for(LogProgress::Ready).await?;
        Some(upload)
    }

    /// Sends the start of `pending`, and waits until the reader has room for more.
    pub(super) async fn send_some(&mut self, pending: &mut Vec<u8>, pacer: &Pacer) -> Option<()> {
        let mut turn = tokio::select! {
            turn = pacer.0.lock() => turn,
            () = self.closed() => return None,
        };
        let bytes = pending.len().min((*turn).clamp(limits::LOG_MESSAGE_BYTES_MIN, limits::LOG_MESSAGE_BYTES_MAX));
        let (data, sent_at) = (pending.drain(..bytes).collect::<Vec<u8>>(), Instant::now());
        self.parts.send(Part::Data(data.into())).await.ok()?;
        self.wait_for(LogProgress::Received).await?;
        *turn = (bytes as f64 * TRANSIT_TARGET.div_duration_f64(sent_at.elapsed())) as usize;
        let share = Duration::from_secs_f64(bytes as f64 / limits::LOG_BYTES_PER_SEC_MAX as f64);
        sleep_until(sent_at + share.max(PAUSE_MIN)).await;
        drop(turn);
        self.wait_for(LogProgress::Ready).await
    }

    pub(super) async fn finish(mut self, error: Option<LogError>) -> Option<()> {
        self.parts.send(end(error)).await.ok()?;
        self.wait_for(LogProgress::Ready).await
    }

    /// Only for the time between two messages, in which the hub sends nothing. Cancel safe.
    pub(super) async fn closed(&mut self) {
        while let Ok(Some(_)) = self.progress.message().await {}
    }

    async fn wait_for(&mut self, progress: LogProgress) -> Option<()> {
        while self.progress.message().await.ok()??.progress() != progress {}
        Some(())
    }
}

pub(super) fn source(source: LogSource) -> Part {
    let LogSource { pod, container, has_ended: ended, state, restarts, containers, pods, pods_omitted } = source;
    let pods_omitted = u32::try_from(pods_omitted).unwrap_or(u32::MAX);
    write_source(&proto_wire::status::LogSource {
        pod,
        container,
        ended,
        state,
        restarts,
        containers,
        pods,
        pods_omitted,
    })
}

pub(super) fn end(error: Option<LogError>) -> Part {
    Part::End(match error {
        None => LogEnd::default(),
        Some(LogError::NotFound(error)) => LogEnd { error, not_found: true },
        Some(LogError::Failed(error)) => LogEnd { error, not_found: false },
    })
}
