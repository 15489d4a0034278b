//! Asks spokes to pull the images of coming updates while this replica leads, and proposes their progress.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use hub_core::prepull::{Check, PrepullScheduler, PullFinder, PullPlan, Task};
use hub_delivery::{Cache, Library};
use proto_model::prepull::{PrepullQuery, Progress};
use proto_model::query::{Answer, Query, Question};
use tokio::sync::Mutex;
use tokio::task::{JoinSet, spawn_blocking};
use tonic::Status;
use tracing::warn;

use super::{QueryError, SpokeCaller};
use crate::leader::LeaderHandle;
use crate::runtime::panicked;
use crate::status::StatusStore;
use crate::storage::BodyCache;

/// How often to propose answers and look for due checks.
const TICK: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct Prepuller {
    pub(crate) spokes: SpokeCaller,
    pub(crate) bodies: Arc<BodyCache>,
    pub(crate) status: Arc<StatusStore>,
    pub(crate) leader: LeaderHandle,
}

impl Prepuller {
    pub(crate) async fn run(self) {
        let mut terms = self.leader.terms();
        loop {
            let is_leader = terms.borrow_and_update().is_some();
            tokio::select! {
                () = self.lead(), if is_leader => {}
                changed = terms.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Runs until it is dropped, which also cancels the queries in flight.
    async fn lead(&self) {
        let (mut scheduler, mut checks) = (PrepullScheduler::default(), JoinSet::<(Check, _)>::new());
        let (log, finder, started) =
            (self.spokes.replicas().log(), Arc::<Mutex<PullFinder>>::default(), Instant::now());
        loop {
            tokio::time::sleep(TICK).await;
            let now_millis = u64::try_from(started.elapsed().as_millis()).unwrap_or_default();
            while let Some(Ok((check, result))) = checks.try_join_next() {
                scheduler.finish(log.state().fleet(), &check, result, now_millis);
            }
            let proposals = join_all(scheduler.take_commands().into_iter().map(|command| self.leader.command(command)));
            if let Some(error) = proposals.await.into_iter().find_map(Result::err) {
                warn!(%error, "cannot record the progress of image pulls; the spokes will be asked again");
            }
            let due = {
                let library = Library { bodies: &*self.bodies, cache: &Cache::default() };
                scheduler.due(log.state().fleet(), library, &self.status.planner_inputs(), now_millis)
            };
            for check in due {
                let (this, finder) = (self.clone(), Arc::clone(&finder));
                checks.spawn(async move {
                    let result = Box::pin(this.check(&check, finder)).await;
                    (check, result)
                });
            }
        }
    }

    async fn check(&self, check: &Check, finder: Arc<Mutex<PullFinder>>) -> Result<Progress, String> {
        let PullPlan { query, note } = match check.task {
            Task::Clean => return self.ask(check, PrepullQuery::default()).await,
            Task::Skip(note) => PullPlan { note: note.into(), ..PullPlan::default() },
            Task::Pull { goal, assigned } => {
                let (bodies, mut finder) = (Arc::clone(&self.bodies), finder.lock_owned().await);
                let plan = spawn_blocking(move || finder.plan(goal, assigned, &*bodies)).await;
                plan.unwrap_or_else(|_| Err(panicked("listing images")))?
            }
        };
        let mut progress = if query.pulls.is_empty() { Progress::default() } else { self.ask(check, query).await? };
        progress.add_note(&note);
        Ok(progress)
    }

    async fn ask(&self, check: &Check, query: PrepullQuery) -> Result<Progress, String> {
        let query = Query { bundle: check.bundle.clone(), question: Question::Prepull(query) };
        let answer = self.spokes.send(&check.cluster, query).await;
        match &*answer.map_err(|error| Status::from(error).message().to_owned())? {
            Answer::Prepull(progress) => Ok(progress.clone()),
            _ => Err(QueryError::WrongAnswer.to_string()),
        }
    }
}
