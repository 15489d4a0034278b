//! The reports that wait for a log entry: the newest for each cluster and bundle.

use std::collections::BTreeMap;

use proto_model::Report;

use crate::state::SessionId;

/// A cluster and a bundle.
type Key = (String, String);

/// Clusters take turns by name. Always starting with the first name would starve the last ones during a backlog.
#[derive(Debug, Default)]
pub(super) struct ReportQueue {
    /// Those from `position` on.
    this_round: BTreeMap<Key, (SessionId, Report)>,
    next_round: BTreeMap<Key, (SessionId, Report)>,
    position: Key,
}

impl ReportQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.this_round.is_empty()
    }

    /// Replicas resend reports until they appear in `Fleet`, so one from an earlier session can arrive late.
    pub(super) fn push(&mut self, cluster: String, session: SessionId, report: Report) {
        let key = (cluster, report.bundle.clone());
        let round = if key > self.position { &mut self.this_round } else { &mut self.next_round };
        if round.get(&key).is_none_or(|(known, _)| *known <= session) {
            round.insert(key, (session, report));
        }
    }

    pub(super) fn pop(&mut self) -> Option<(String, SessionId, Report)> {
        let (key, (session, report)) = self.this_round.pop_first()?;
        let cluster = key.0.clone();
        self.position = key;
        if self.this_round.is_empty() {
            self.this_round = std::mem::take(&mut self.next_round);
            self.position = Key::default();
        }
        Some((cluster, session, report))
    }
}
