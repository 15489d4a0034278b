//! Chooses and opens the log that an operator asked for. The agent hands out a [`LogJob`], which the runtime runs in a task.
//!
//! **Invariant:** only Pods that [`tree::pods`] finds for the bundle are read, and only under its service account.

mod choice;
mod kept;
#[cfg(test)]
mod tests;

use std::fmt;

use proto_model::logs::LogQuery;
use proto_model::variant::ServiceAccount;

use crate::limits;
use crate::port::log::{LogReader, LogRequest};
use crate::port::{Cluster, Failure, Op, Outcome, Pod, Reason};
use crate::tree::{self, BundlePod, Scope};
pub use kept::KeptLog;

pub(crate) const DISABLED: &str =
    "logs are off, because they can hold secrets; start the spoke with `--ask logs` (in its chart, `ask: logs`)";

/// The kubelet sends this, with a status of success, in place of a log that it has deleted.
const REMOVED: &[u8] = b"unable to retrieve container logs for ";

#[derive(Clone, PartialEq, Eq)]
pub struct LogJob {
    pub query: LogQuery,
    pub origin: Origin,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Origin {
    /// With the log of a container that failed in the last release, if that was kept.
    Pods(Scope, Option<KeptLog>),
    /// The masked output of a run.
    Playbook(Result<(LogSource, Vec<u8>), LogError>),
}

/// See `drover.status.v1.LogSource`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSource {
    pub pod: String,
    pub container: String,
    pub has_ended: bool,
    pub state: String,
    pub restarts: u32,
    pub containers: Vec<String>,
    pub pods: Vec<String>,
    pub pods_omitted: usize,
}

/// Each message is written for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogError {
    NotFound(String),
    Failed(String),
}

pub struct OpenLog {
    pub source: LogSource,
    /// Bytes that have been read already.
    pub start: Vec<u8>,
    /// `None` if `start` is the whole log. An error has a source too, so that the operator can choose another container.
    pub rest: Result<Option<Box<dyn LogReader>>, LogError>,
    /// An ended run had no log. A Pod's status lags behind a restart, so another attempt may find it.
    pub may_be_stale: bool,
    /// The run has ended with another exit code than 0.
    pub has_failed: bool,
}

impl fmt::Debug for LogJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogJob").field("query", &self.query).finish_non_exhaustive()
    }
}

impl LogJob {
    /// The caller sets the time limit.
    pub async fn open(&self, cluster: Option<&dyn Cluster>, now_unix_millis: u64) -> Result<OpenLog, LogError> {
        match (&self.origin, cluster) {
            (Origin::Playbook(output), _) => output.clone().map(|(source, start)| OpenLog {
                source,
                start,
                rest: Ok(None),
                may_be_stale: false,
                has_failed: false,
            }),
            (Origin::Pods(scope, kept), Some(cluster)) => {
                let live = open_container(cluster, scope, &self.query, now_unix_millis).await;
                kept.as_ref().and_then(|kept| kept.instead_of(&live, &self.query)).map_or(live, Ok)
            }
            (Origin::Pods(..), None) => Err(LogError::Failed("this spoke manages no Kubernetes cluster".into())),
        }
    }
}

async fn open_container(
    cluster: &dyn Cluster,
    scope: &Scope,
    query: &LogQuery,
    now_unix_millis: u64,
) -> Result<OpenLog, LogError> {
    let all = Box::pin(tree::pods(cluster, scope.clone(), now_unix_millis)).await;
    let (pod, container) = choice::container(&all, query)?;
    let live = read_pod(cluster, scope.account.clone(), pod).await?;
    let run = choice::run(&live, &container.name, query.run, now_unix_millis / 1_000);
    let source = LogSource {
        pod: choice::full_name(pod),
        container: container.name.clone(),
        has_ended: run.as_ref().is_ok_and(|run| run.has_ended),
        state: run.as_ref().map_or_else(|_| container.state.clone(), |run| run.state.clone()),
        restarts: container.restarts,
        containers: pod.summary.containers.iter().map(|container| container.name.clone()).collect(),
        pods: all.pods.iter().take(limits::LOG_PODS_LISTED_MAX).map(choice::full_name).collect(),
        pods_omitted: all.pods.len().saturating_sub(limits::LOG_PODS_LISTED_MAX),
    };
    let has_failed = run.as_ref().is_ok_and(|run| run.has_failed);
    let mut log = OpenLog { source, start: Vec::new(), rest: Ok(None), may_be_stale: false, has_failed };
    let run = match run {
        Ok(run) => run,
        Err(missing) => return Ok(OpenLog { rest: Err(missing.explain(pod, container)), ..log }),
    };
    let request = LogRequest {
        account: scope.account.clone(),
        namespace: pod.status.object.namespace.clone(),
        pod: pod.status.object.name.clone(),
        container: container.name.clone(),
        previous: run.is_previous,
        tail_lines: query.tail_lines,
        follow: query.follow && !run.has_ended,
    };
    log.rest = log.begin(cluster, request).await;
    Ok(log)
}

impl OpenLog {
    async fn begin(
        &mut self,
        cluster: &dyn Cluster,
        request: LogRequest,
    ) -> Result<Option<Box<dyn LogReader>>, LogError> {
        let (pod, is_impersonated) = (&self.source.pod, request.account.is_some());
        let failed = |failure| read_error(&failure, pod, is_impersonated);
        let mut reader = cluster.open_log(request).await.map_err(failed)?;
        if !self.source.has_ended {
            return Ok(Some(reader));
        }
        let start = reader.read().await.map_err(failed)?;
        let is_removed = start.as_ref().is_some_and(|bytes| bytes.starts_with(REMOVED) && !bytes.contains(&b'\n'));
        self.may_be_stale = is_removed || start.is_none();
        if is_removed {
            return Err(LogError::NotFound(format!("the node of Pod {pod} has already deleted the log of that run")));
        }
        let Some(start) = start else { return Ok(None) };
        self.start = start;
        Ok(Some(reader))
    }
}

/// A log is requested by name, so this also checks that the name still belongs to the bundle's Pod.
async fn read_pod(cluster: &dyn Cluster, account: Option<ServiceAccount>, pod: &BundlePod) -> Result<Pod, LogError> {
    let (name, is_impersonated) = (choice::full_name(pod), account.is_some());
    let get = Op::Get { identity: pod.status.object.clone(), version: "v1".into() };
    let op = match account {
        Some(account) => Op::As(account, Box::new(get)),
        None => get,
    };
    match cluster.execute(op).await {
        Outcome::Failed(failure) => Err(read_error(&failure, &name, is_impersonated)),
        Outcome::Got(Some(live)) if live.uid == pod.uid => {
            let read = live.object.as_deref().and_then(Pod::read);
            read.ok_or_else(|| LogError::Failed(format!("cannot decode Pod {name}")))
        }
        _ => Err(deleted(&name)),
    }
}

fn deleted(pod: &str) -> LogError {
    LogError::NotFound(format!("Pod {pod} was deleted, and its log with it; choose another Pod"))
}

fn read_error(failure: &Failure, pod: &str, is_impersonated: bool) -> LogError {
    let remedy = match failure.reason {
        Reason::Gone => return deleted(pod),
        Reason::Forbidden if is_impersonated => "; grant `get` on pods and pods/log to the bundle's service account",
        Reason::Forbidden => "; grant `get` on pods and pods/log to the spoke's service account",
        Reason::Server => "; check that the API server can reach the Pod's node",
        _ => "",
    };
    LogError::Failed(format!("cannot read the log of Pod {pod}: {failure}{remedy}"))
}
