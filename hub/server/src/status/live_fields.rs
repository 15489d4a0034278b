//! Stores the live fields that spokes send to this replica, and finds the newest on any replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::SessionId;
use hub_views::status::ReceivedFields;
use proto_model::live_fields::FieldReport;

use super::StatusStore;
use crate::runtime::unix_millis;

pub(super) type FieldsByBundle = BTreeMap<String, Arc<ReceivedFields>>;

impl StatusStore {
    pub(crate) fn record_fields(&self, cluster: &str, session: SessionId, report: FieldReport) {
        let (bundle, previous) = (report.bundle.clone(), self.newest_fields(cluster, &report.bundle));
        let received = ReceivedFields::new(session, report, previous.as_ref().map(|found| &*found.0), unix_millis());
        self.update(cluster, |entry| {
            // A displaced stream may still deliver a message.
            if entry.session == session {
                self.change_log.report(cluster, &bundle);
                entry.fields.insert(bundle, Arc::new(received));
            }
        });
    }

    /// Drops the fields that the spoke no longer keeps current.
    pub(crate) fn retain_fields(&self, cluster: &str, is_requested: impl Fn(&str) -> bool) {
        self.update(cluster, |entry| {
            entry
                .fields
                .keys()
                .filter(|name| !is_requested(name))
                .for_each(|name| self.change_log.report(cluster, name));
            entry.fields.retain(|name, _| is_requested(name));
        });
    }

    /// Also returns the cluster's latest session. The fields may be from an earlier one, on another replica.
    pub(super) fn newest_fields(&self, cluster: &str, bundle: &str) -> Option<(Arc<ReceivedFields>, SessionId)> {
        let mut all = self.remote.map_cluster(cluster, |one| (one.session, one.fields.get(bundle).cloned()));
        all.extend(self.with_cluster(cluster, |entry| (entry.session, entry.fields.get(bundle).cloned())));
        let latest = all.iter().map(|(session, _)| *session).max()?;
        Some((all.into_iter().filter_map(|(_, fields)| fields).max_by_key(|fields| fields.session)?, latest))
    }
}
