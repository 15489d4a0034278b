//! Picks a Pod, one of its containers, and one of that container's runs.

use proto_model::Health;
use proto_model::logs::{LogQuery, LogRun};
use proto_model::object_tree::ContainerSummary;

use super::LogError;
use crate::limits;
use crate::object::health::pods::describe_exit;
use crate::object::pod::{ContainerExit, Pod};
use crate::tree::{BundlePod, BundlePods};

/// Names that an error lists.
const EXAMPLES: usize = 5;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    /// Whether the kubelet calls it the previous one. An ended run stays the current one until the container waits.
    pub(super) is_previous: bool,
    pub(super) has_ended: bool,
    pub(super) has_failed: bool,
    pub(super) state: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingRun {
    NotStarted,
    NeverEnded,
}

pub(super) fn full_name(pod: &BundlePod) -> String {
    format!("{}/{}", pod.status.object.namespace, pod.status.object.name)
}

/// `full_name` is `NAMESPACE/NAME`.
pub(super) fn names_pod(query: &LogQuery, full_name: &str) -> bool {
    let bare = ["pod/", "Pod/", "pods/"].iter().find_map(|kind| query.pod.strip_prefix(kind)).unwrap_or(&query.pod);
    full_name == query.pod || full_name.split_once('/').is_some_and(|(_, name)| name == bare)
}

/// The worst Pod and container that have the names in the query.
pub(super) fn container<'a>(
    all: &'a BundlePods,
    query: &LogQuery,
) -> Result<(&'a BundlePod, &'a ContainerSummary), LogError> {
    let is_named = |pod: &&BundlePod| query.pod.is_empty() || names_pod(query, &full_name(pod));
    let pods: Vec<&BundlePod> = all.pods.iter().filter(is_named).collect();
    if !query.pod.is_empty() && pods.len() > 1 {
        let names = examples(pods.into_iter().map(full_name));
        return Err(LogError::Failed(format!("several Pods are named {}; use one of {names}", query.pod)));
    }
    let containers =
        || pods.iter().flat_map(|&pod| pod.summary.containers.iter().map(move |container| (pod, container)));
    let named = containers().filter(|(_, container)| ["", &*container.name].contains(&&*query.container));
    // A Pod that is only starting, such as a CronJob's, has neither a log nor a failure to show.
    let is_starting = |(pod, container): &(&BundlePod, &ContainerSummary)| {
        pod.status.health != Health::Degraded && container.state == "ContainerCreating"
    };
    if let Some(found) = named.min_by_key(is_starting) {
        return Ok(found);
    }
    Err(match (pods.first(), all.gaps.first()) {
        (Some(pod), _) => {
            let names = examples(pod.summary.containers.iter().map(|container| container.name.clone()));
            LogError::NotFound(format!("container {:?} not found; Pod {} has {names}", query.container, full_name(pod)))
        }
        (None, Some(gap)) => LogError::Failed(format!("found no Pod to read: {gap}")),
        (None, None) if all.pods.is_empty() => LogError::NotFound(
            "the bundle has no Pods, and a deleted Pod keeps no log; `drover get objects` shows its workloads".into(),
        ),
        (None, None) => LogError::NotFound(format!(
            "the bundle has no Pod {}, and a deleted Pod keeps no log; its Pods are {}",
            query.pod,
            examples(all.pods.iter().map(full_name))
        )),
    })
}

fn examples(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(EXAMPLES);
    let listed = names.take(EXAMPLES).collect::<Vec<_>>().join(", ");
    if more == 0 { listed } else { format!("{listed} and {more} more") }
}

pub(super) fn run(pod: &Pod, container: &str, wanted: LogRun, now_secs: u64) -> Result<Run, MissingRun> {
    let ended = |exit: &ContainerExit, is_previous| Run {
        is_previous,
        has_ended: true,
        has_failed: exit.exit_code != 0,
        state: describe_exit(exit, false),
    };
    let running = || match wanted {
        LogRun::Previous => Err(MissingRun::NeverEnded),
        _ => Ok(Run { is_previous: false, has_ended: false, has_failed: false, state: "Running".into() }),
    };
    let mut statuses = pod.status.container_statuses.iter().chain(&pod.status.init_container_statuses);
    let Some(status) = statuses.find(|status| status.name == container) else {
        return if pod.status.phase == "Running" { running() } else { Err(MissingRun::NotStarted) };
    };
    match (&status.state.terminated, &status.state.running, &status.last_state.terminated) {
        (Some(exit), ..) => Ok(ended(exit, false)),
        (None, None, Some(exit)) => Ok(ended(exit, true)),
        (None, None, None) => Err(MissingRun::NotStarted),
        (None, Some(_), None) => running(),
        (None, Some(current), Some(exit)) => {
            let is_recent = current.started_at.0.is_none_or(|at| now_secs < at + limits::LOG_CRASH_RECENT_SECS);
            let is_crash = is_recent && (exit.exit_code != 0 || !status.ready);
            let is_wanted = wanted == LogRun::Previous || (wanted == LogRun::Crashed && is_crash);
            if is_wanted { Ok(ended(exit, true)) } else { running() }
        }
    }
}

impl MissingRun {
    pub(super) fn explain(self, pod: &BundlePod, container: &ContainerSummary) -> LogError {
        let subject = format!("container {} of Pod {}", container.name, full_name(pod));
        let cause = if pod.status.message.is_empty() { &container.state } else { &pod.status.message };
        match self {
            Self::NotStarted => LogError::Failed(format!("{subject} has not started, so it has no log: {cause}")),
            Self::NeverEnded => LogError::NotFound(format!("{subject} has never stopped, so it has no previous run")),
        }
    }
}
