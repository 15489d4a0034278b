//! Lets streams in at the pace at which the log records their sessions, and after a restore their resyncs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::delta::Refusal;
use tokio::sync::{OwnedSemaphorePermit, SemaphorePermit};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::SpokeServer;
use super::outgoing::Sender;
use super::stream::End;
use crate::limits;
use crate::runtime::{spawn, stopping};

const READINESS_POLL: Duration = Duration::from_millis(250);

/// A place among the open resyncs, until it is dropped or has expired.
pub(super) struct ResyncPlace(AbortHandle);

impl ResyncPlace {
    fn new(permit: OwnedSemaphorePermit, time: Duration) -> Self {
        let holder = spawn(async move {
            sleep(time).await;
            drop(permit);
        });
        Self(holder.abort_handle())
    }
}

impl Drop for ResyncPlace {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The permit is for writing the session to the log.
pub(super) async fn wait<'a>(
    server: &'a SpokeServer,
    cluster: &str,
    delay: Duration,
    out: &Sender,
) -> Result<(SemaphorePermit<'a>, Option<ResyncPlace>), End> {
    if server.replicas.should_redirect_spokes() {
        return Err(End::Refused(Refusal::Retry));
    }
    let turn = async {
        sleep(delay).await;
        let _waiting = server.backlog.enter(Instant::now());
        let place = match may_need_resync(server, cluster) {
            true => Some(wait_for_place(server).await?),
            false => None,
        };
        Some((server.attaching.acquire().await.ok()?, place))
    };
    let mut stop = server.stop.clone();
    tokio::select! {
        turn = timeout(Duration::from_secs(limits::ATTACH_WAIT_SECS_MAX), turn) => {
            turn.ok().flatten().ok_or(End::Refused(Refusal::Retry))
        }
        () = stopping(&mut stop) => Err(End::Redirect),
        () = out.closed() => Err(End::Disconnected),
    }
}

/// A new replica cannot tell until it has the log. If it redirected the spokes instead, they would return at once.
fn may_need_resync(server: &SpokeServer, cluster: &str) -> bool {
    let state = server.log.state();
    state.index == 0 || state.fleet().clusters().get(cluster).is_some_and(|known| !state.fleet().is_resynced(known))
}

async fn wait_for_place(server: &SpokeServer) -> Option<ResyncPlace> {
    let permit = Arc::clone(&server.resyncing).acquire_owned().await.ok()?;
    // A replica that has just joined a restored hub lacks content, and would record all that the spoke runs as unknown.
    while !server.replicas.is_leader() && server.replicas.readiness().is_err() {
        sleep(READINESS_POLL).await;
    }
    Some(ResyncPlace::new(permit, Duration::from_secs(limits::OPEN_RESYNC_SECS)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn a_place_is_free_once_it_is_dropped_or_has_expired() {
        let places = Arc::new(Semaphore::new(1));
        let acquire = async || Arc::clone(&places).acquire_owned().await.unwrap();
        let lasting = ResyncPlace::new(acquire().await, Duration::from_secs(3_600));
        tokio::task::yield_now().await;
        assert!(acquire().now_or_never().is_none());
        drop(lasting);
        let _expired = ResyncPlace::new(acquire().await, Duration::ZERO);
        drop(acquire().await);
    }
}
