//! Keeps the last lines of a container that failed in a release, because a rollback deletes its Pod.

use std::fmt;

use proto_model::logs::{LogQuery, LogRun};

use super::{LogError, LogJob, LogSource, OpenLog, choice};
use crate::limits;
use crate::port::Cluster;
use crate::port::log::tail;

/// It is held in memory only.
#[derive(Clone, PartialEq, Eq)]
pub struct KeptLog {
    pub(super) source: LogSource,
    pub(super) bytes: Vec<u8>,
}

impl fmt::Debug for KeptLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptLog").field("source", &self.source).finish_non_exhaustive()
    }
}

impl KeptLog {
    /// The query for the run to keep. `pod` is `NAMESPACE/NAME`.
    pub(crate) fn query(pod: String) -> LogQuery {
        LogQuery { pod, run: LogRun::Crashed, tail_lines: Some(limits::KEPT_LOG_LINES), ..LogQuery::default() }
    }

    /// `None` if the run has not ended, has no output, or cannot be read. The caller sets the time limit.
    pub async fn read(job: &LogJob, cluster: &dyn Cluster, now_unix_millis: u64) -> Option<Self> {
        let log = job.open(Some(cluster), now_unix_millis).await.ok().filter(|log| log.source.has_ended)?;
        let (mut bytes, mut rest) = (log.start, log.rest.ok()?);
        loop {
            bytes.drain(..bytes.len().saturating_sub(limits::KEPT_LOG_BYTES_MAX));
            let Some(reader) = &mut rest else { break };
            match reader.read().await.ok()? {
                Some(more) => bytes.extend(more),
                None => rest = None,
            }
        }
        bytes.shrink_to_fit();
        let containers = vec![log.source.container.clone()];
        let source = LogSource { containers, pods: Vec::new(), pods_omitted: 0, ..log.source };
        (!bytes.is_empty()).then_some(Self { source, bytes })
    }

    /// The kept log, if the query is for it and the cluster has no failed run to answer with.
    pub(super) fn instead_of(&self, live: &Result<OpenLog, LogError>, query: &LogQuery) -> Option<OpenLog> {
        let is_named = (query.pod.is_empty() || choice::names_pod(query, &self.source.pod))
            && ["", &self.source.container].contains(&query.container.as_str());
        let is_missing = match live {
            Ok(log) => !log.has_failed && query.run != LogRun::Newest,
            Err(error) => matches!(error, LogError::NotFound(_)),
        };
        (is_named && is_missing).then(|| OpenLog {
            source: LogSource {
                state: format!("{}, kept from the failed release", self.source.state),
                ..self.source.clone()
            },
            start: tail(&self.bytes, query.tail_lines).to_vec(),
            rest: Ok(None),
            may_be_stale: false,
            has_failed: true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_for_the_previous_run_unless_the_cluster_has_a_failed_one() {
        let source = LogSource { pod: "shop/web-1".into(), container: "app".into(), ..LogSource::default() };
        let kept = KeptLog { source, bytes: b"starting\nfatal\n".to_vec() };
        let live = |has_failed| {
            Ok(OpenLog {
                source: LogSource::default(),
                start: Vec::new(),
                rest: Ok(None),
                may_be_stale: false,
                has_failed,
            })
        };
        for (live, pod, run, is_kept) in [
            (live(false), "", LogRun::Previous, true),
            (live(false), "", LogRun::Newest, false),
            (live(true), "", LogRun::Previous, false),
            (live(false), "web-2", LogRun::Previous, false),
            (Err(LogError::NotFound(String::new())), "web-1", LogRun::Newest, true),
            (Err(LogError::Failed("forbidden".into())), "web-1", LogRun::Previous, false),
        ] {
            let query = LogQuery { pod: pod.into(), run, tail_lines: Some(1), ..LogQuery::default() };
            let answer = kept.instead_of(&live, &query).map(|log| log.start);
            assert_eq!(answer, is_kept.then(|| b"fatal\n".to_vec()), "{query:?}");
        }
    }
}
