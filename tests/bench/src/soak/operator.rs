//! An operator who writes to the hub throughout the soak, and remembers which writes were acknowledged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hub_core::limits;
use parking_lot::Mutex;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{CreateJoinToken, ExecuteRequest};
use proto_wire::status::GetAuditLogRequest;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use super::replicas::{NUMBERS, ReplicaSet};
use crate::progress;
use crate::stats::Times;

/// How long to wait for one replica before trying the next.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(10);
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// All writes must still be in the audit log at the end.
const WRITES_MAX: u32 = limits::AUDIT_KEPT as u32 * 9 / 10;

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Operator {
    runtime: Handle,
    clients: Vec<ControlClient<Channel>>,
    timeout: Duration,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    started: AtomicUsize,
    /// The reason and the duration of each acknowledged write.
    acknowledged: Mutex<Vec<(String, Duration)>>,
    is_finished: AtomicBool,
}

impl Operator {
    pub(super) fn new(hub: &ReplicaSet, runtime: Handle) -> Result<Self> {
        let entered = runtime.enter();
        let clients = NUMBERS.into_iter().map(|number| progress::control(&hub.context, hub.address(number)));
        let clients = clients.collect::<Result<_>>()?;
        drop(entered);
        Ok(Self { runtime, clients, timeout: hub.timeout, state: Arc::default() })
    }

    /// Writes until [`Self::finish`], at a rate that would last for twice the planned duration.
    pub(super) fn write_continuously(&self, planned: Duration) -> JoinHandle<Result<()>> {
        let (this, interval) = (self.clone(), INTERVAL_MIN.max(planned * 2 / WRITES_MAX));
        self.state.is_finished.store(false, Ordering::Relaxed);
        self.runtime.spawn(async move {
            for _ in 0..WRITES_MAX {
                if this.state.is_finished.load(Ordering::Relaxed) {
                    break;
                }
                this.write().await?;
                tokio::time::sleep(interval).await;
            }
            Ok(())
        })
    }

    /// Stops the writer, and returns the durations of all writes.
    pub(super) fn finish(&self, writer: JoinHandle<Result<()>>) -> Result<Times> {
        self.state.is_finished.store(true, Ordering::Relaxed);
        self.runtime.block_on(writer)??;
        let mut times = Times::default();
        self.state.acknowledged.lock().iter().for_each(|(_, took)| times.push(*took));
        Ok(times)
    }

    pub(super) fn write_now(&self) -> Result<()> {
        self.runtime.block_on(self.write())
    }

    /// Tries the replicas in turn until one acknowledges. The request id makes the retries idempotent.
    async fn write(&self) -> Result<()> {
        let (start, number) = (Instant::now(), self.state.started.fetch_add(1, Ordering::Relaxed));
        let reason = format!("write {number}");
        let token = CreateJoinToken { names: vec!["nobody".into()], ttl_secs: 60, ..CreateJoinToken::default() };
        let command = Some(Command::CreateJoinToken(token));
        let request = ExecuteRequest { request_id: reason.clone(), reason: reason.clone(), command };
        for client in self.clients.iter().cycle().skip(number) {
            let result = tokio::time::timeout(ATTEMPT_TIMEOUT, client.clone().execute(request.clone())).await;
            if matches!(result, Ok(Ok(_))) {
                break;
            }
            ensure!(start.elapsed() < self.timeout, "{reason} was never acknowledged: {result:?}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.state.acknowledged.lock().push((reason, start.elapsed()));
        Ok(())
    }

    /// Fails unless each acknowledged write is in one replica's audit log exactly once.
    pub(super) fn check_recorded(&self, hub: &ReplicaSet, number: usize) -> Result<()> {
        let audit = progress::block_on(async {
            let mut client = tests_wire::status_client::client(&hub.context, hub.address(number))?;
            Ok(client.get_audit_log(GetAuditLogRequest {}).await?.into_inner().records)
        })?;
        for (reason, _) in self.state.acknowledged.lock().iter() {
            let count = audit.iter().filter(|line| line.reason == *reason).count();
            ensure!(count == 1, "{reason} was acknowledged, but is in replica {number}'s audit log {count} times");
        }
        Ok(())
    }
}
