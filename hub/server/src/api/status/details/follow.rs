//! Repeats a read after every change of the fleet.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::{DetailQueries, Views};
use crate::api::auth::{Action, Caller, Guarded};
use crate::api::read::respond;
use crate::api::status::Reply;
use crate::limits;
use crate::runtime::{spawn, stopping};

impl DetailQueries {
    /// Streams the messages of `compute` now and after each change, at most once per `limits::WATCH_MILLIS_MIN`, until
    /// the client disconnects or the hub stops. `request` is authorized again each time.
    pub(in crate::api) fn follow<T: Send + 'static>(
        &self,
        caller: &Caller,
        request: Request<()>,
        min_applied_index: u64,
        compute: impl Fn(&Views, &Caller) -> Vec<T> + Clone + Send + 'static,
    ) -> Reply<Guarded<T>> {
        let permit = Arc::clone(&self.watches).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted("too many watches are open on this replica; close some, or use another replica")
        })?;
        let (out, responses) = mpsc::channel(1);
        let (this, mut stop) = (self.clone(), self.stop.clone());
        spawn(async move {
            let result = tokio::select! {
                result = this.repeat(&request, min_applied_index, compute, &out) => result,
                // An isolated replica would look like a fleet in which nothing changes.
                () = this.views.replicas.clone().isolated() => {
                    Err(Status::unavailable("this replica cannot reach the leader; use another replica"))
                }
                () = out.closed() => Ok(()),
                () = stopping(&mut stop) => Ok(()),
            };
            if let Err(error) = result {
                let _ = out.send(Err(error)).await;
            }
            drop(permit);
        });
        let responses = caller.guard(self.views.replicas.log(), Action::Read, ReceiverStream::new(responses));
        Ok(respond(responses, caller.is_stale))
    }

    async fn repeat<T: Send + 'static>(
        &self,
        request: &Request<()>,
        min_applied_index: u64,
        compute: impl Fn(&Views, &Caller) -> Vec<T> + Clone + Send + 'static,
        out: &mpsc::Sender<Result<T, Status>>,
    ) -> Result<(), Status> {
        let (mut applied, mut changes) = (self.views.replicas.log().subscribe(), self.views.status.changes());
        loop {
            let (next, compute) = (Instant::now() + Duration::from_millis(limits::WATCH_MILLIS_MIN), compute.clone());
            applied.mark_unchanged();
            changes.mark_unchanged();
            let caller = self.auth.require_at(request, Action::Read, min_applied_index).await?;
            for message in self.read(caller, move |views, caller| Ok(compute(views, caller))).await?.into_inner() {
                // `follow` notices a closed stream.
                let _ = out.send(Ok(message)).await;
            }
            sleep_until(next).await;
            let changed = tokio::select! {
                changed = applied.changed() => changed,
                changed = changes.changed() => changed,
            };
            if changed.is_err() {
                return Ok(());
            }
        }
    }
}
