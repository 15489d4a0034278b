//! Implements the traits through which the leader and the status views read the [`StatusStore`].

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::inputs::PlannerInputs;
use hub_core::leader::proposals::Facts;
use hub_core::state::SessionId;
use hub_delivery::{Bodies, Cache};
use hub_views::status::{Connection, Defect, ReceivedFields, StatusSource};
use proto_model::{Digest, Report};

use super::{RECONNECT_GRACE, StatusStore};
use crate::runtime::unix_millis;

impl Bodies for StatusStore {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest)
    }
}

impl Facts for StatusStore {
    fn last_report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        StatusSource::report(self, cluster, bundle)
    }
}

impl StatusSource for StatusStore {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        let known = match self.is_remote(cluster) {
            true => self.remote.with_cluster(cluster, |_, one| one.connection.clone()),
            false => self.with_cluster(cluster, |entry| entry.connection.clone()),
        };
        let mut connection = known.or_else(|| self.stored_connection(cluster))?;
        if connection.connected {
            // HTTP/2 pings keep the connection alive, so a connected spoke counts as seen now.
            connection.seen_unix_millis = unix_millis();
        }
        (connection != Connection::default()).then_some(connection)
    }

    fn awaits_reconnect(&self, cluster: &str) -> bool {
        if self.is_remote(cluster) && self.remote.was_just_lost(cluster) {
            return true;
        }
        // Another replica may remember only an earlier session than the one that ended with this replica's last run.
        let uptime = self.started.elapsed();
        let predates_start =
            |last: Connection| u128::from(unix_millis().saturating_sub(last.seen_unix_millis)) > uptime.as_millis();
        uptime < RECONNECT_GRACE
            && self.stored_connection(cluster).is_none()
            && self.connection(cluster).is_none_or(predates_start)
    }

    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        if self.is_remote(cluster) {
            return self
                .remote
                .with_cluster(cluster, |_, one| one.reports.get(bundle).map(|(report, _)| Arc::clone(report)))?;
        }
        self.with_cluster(cluster, |entry| entry.reports.get(bundle).cloned())?
    }

    fn live_fields(&self, cluster: &str, bundle: &str) -> Option<(Arc<ReceivedFields>, SessionId)> {
        self.newest_fields(cluster, bundle)
    }

    fn since_unix_millis(&self, cluster: &str, bundle: &str) -> Option<u64> {
        let since = match self.is_remote(cluster) {
            true => self.remote.with_cluster(cluster, |_, one| one.reports.get(bundle).map(|(_, since)| *since))?,
            false => self.with_cluster(cluster, |entry| entry.reports.since_unix_millis(bundle))?,
        };
        since.filter(|at| *at > 0)
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.now()
    }

    fn take_cache(&self) -> Cache {
        self.caches.lock().take()
    }

    fn keep_cache(&self, cache: Cache) {
        self.caches.lock().keep(cache);
    }

    fn source_error(&self, source: &str) -> Option<String> {
        let state = self.source_state(source)?;
        state.error.or(state.unpublished)
    }

    fn fetched_unix_millis(&self, source: &str) -> Option<u64> {
        self.source_state(source)?.fetched_unix_millis
    }

    fn defects(&self, body: &Digest) -> BTreeMap<String, Defect> {
        let found = self.bodies.defects(body).unwrap_or_default();
        let mut first = BTreeMap::new();
        for defect in found.defects.into_iter().filter(|defect| !defect.note) {
            if let Some(bundle) = defect.bundle {
                let at = if defect.line == 0 { defect.file } else { format!("{}:{}", defect.file, defect.line) };
                let since_unix_millis = found.since.get(&bundle).copied();
                let message = format!("{at}: {}", defect.message);
                first.entry(bundle).or_insert(Defect { message, reason: defect.reason, since_unix_millis });
            }
        }
        first
    }
}
