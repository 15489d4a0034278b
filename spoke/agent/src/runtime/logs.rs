//! Sends the logs that the hub asked for, each in a task of its own that ends with the connection.

mod upload;

use std::sync::Arc;
use std::time::Duration;

use proto_model::logs::LineLimiter;
use proto_model::query::{Answer, QueryResult};
use spoke_core::agent::Event;
use spoke_core::logs::{KeptLog, LogError, LogJob, OpenLog};
use spoke_core::port::Cluster;
use spoke_core::port::log::LogReader;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::Channel;
use tracing::info;

use super::executor::Completion;
use crate::limits;
use upload::{Pacer, Upload};

/// How long a line waits for others to share its message.
const LINGER: Duration = Duration::from_millis(100);
/// Time for a Pod's status to catch up with a restart.
const STATUS_LAG: Duration = Duration::from_millis(1_500);

#[derive(Default)]
pub(crate) struct Logs {
    connection: Option<watch::Receiver<Option<Channel>>>,
    pacer: Pacer,
    tasks: JoinSet<()>,
}

impl Logs {
    pub(crate) fn new(connection: watch::Receiver<Option<Channel>>) -> Self {
        Self { connection: Some(connection), ..Self::default() }
    }

    pub(crate) fn start(
        &mut self,
        cluster: Option<Arc<dyn Cluster>>,
        job: LogJob,
        now_unix_millis: u64,
    ) -> QueryResult {
        while self.tasks.try_join_next().is_some() {}
        if self.tasks.len() >= limits::LOGS_PER_SPOKE_MAX {
            return Err(format!("it is already sending {} logs, which is its limit; close one", self.tasks.len()));
        }
        let mut connection = self.connection.clone().ok_or("it has no connection for logs")?;
        let channel = connection.borrow_and_update().clone().ok_or("it is reconnecting; try again")?;
        let pacer = self.pacer.clone();
        self.tasks.spawn(async move {
            let send = async {
                match open(&job, cluster.as_deref(), now_unix_millis).await {
                    Ok(OpenLog { source, start, rest, .. }) => {
                        info!(pod = source.pod, container = source.container, "sending a log to the hub");
                        let upload = Upload::start(channel, job.query.ticket, upload::source(source)).await?;
                        drop(job);
                        copy(start, rest, upload, &pacer).await
                    }
                    Err(error) => Upload::start(channel, job.query.ticket, upload::end(Some(error))).await.map(drop),
                }
            };
            tokio::select! {
                _ = Box::pin(send) => {}
                _ = connection.changed() => {}
            }
        });
        Ok(Answer::LogAccepted)
    }
}

pub(super) async fn keep(
    cluster: Arc<dyn Cluster>,
    bundle: String,
    job: Box<LogJob>,
    now_unix_millis: u64,
) -> Completion {
    let read = Box::pin(KeptLog::read(&job, &*cluster, now_unix_millis));
    let log = timeout(Duration::from_secs(limits::LOG_OPEN_SECS_MAX), read).await.ok().flatten();
    Event::LogKept { bundle, log }.into()
}

async fn open(job: &LogJob, cluster: Option<&dyn Cluster>, now_unix_millis: u64) -> Result<OpenLog, LogError> {
    let attempts = async {
        let log = job.open(cluster, now_unix_millis).await?;
        if !log.may_be_stale {
            return Ok(log);
        }
        sleep(STATUS_LAG).await;
        job.open(cluster, now_unix_millis).await
    };
    let secs = limits::LOG_OPEN_SECS_MAX;
    timeout(Duration::from_secs(secs), attempts).await.unwrap_or_else(|_| {
        Err(LogError::Failed(format!(
            "the API server sent no log within {secs} s; check that it can reach the Pod's node"
        )))
    })
}

/// Reads only while less than one message is waiting. Returns `None` if the hub ended the upload.
async fn copy(
    start: Vec<u8>,
    mut rest: Result<Option<Box<dyn LogReader>>, LogError>,
    mut upload: Upload,
    pacer: &Pacer,
) -> Option<()> {
    let (mut limiter, mut pending) = (LineLimiter::default(), Vec::new());
    limiter.append(&start, &mut pending);
    drop(start);
    loop {
        let due = Instant::now() + LINGER;
        while pending.len() < limits::LOG_MESSAGE_BYTES_MAX
            && let Ok(Some(reader)) = &mut rest
        {
            let read = if pending.is_empty() {
                tokio::select! {
                    read = reader.read() => read,
                    () = upload.closed() => return None,
                }
            } else {
                let Ok(read) = timeout_at(due, reader.read()).await else { break };
                read
            };
            match read {
                Ok(Some(bytes)) => limiter.append(&bytes, &mut pending),
                Ok(None) => rest = Ok(None),
                Err(failure) => rest = Err(LogError::Failed(format!("the log was interrupted: {failure}; try again"))),
            }
        }
        if pending.is_empty() {
            return upload.finish(rest.err()).await;
        }
        upload.send_some(&mut pending, pacer).await?;
    }
}
