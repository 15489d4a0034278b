//! Implements the traits through which `hub_core`'s planner and status views read the [`StatusStore`].

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::planner::PlannerInputs;
use hub_core::planner::guard::{Facts, ObjectSet};
use hub_core::state::SessionId;
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_views::status::{Connection, Defect, ReceivedFields, StatusSource};
use proto_model::ansible::Backend;
use proto_model::variant::Dependency;
use proto_model::{Digest, Report};

use super::{RECONNECT_GRACE, StatusStore};
use crate::runtime::unix_millis;

impl Facts for StatusStore {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.bodies.identities(pair)
    }

    fn contents(&self, pair: &Pair) -> Option<hub_desired::desired::Contents> {
        self.bodies.contents(pair)
    }

    fn object_set(&self, variant: &Digest) -> Option<ObjectSet> {
        self.bodies.object_set(variant)
    }

    fn unrendered_keeps(&self, defects: &Digest) -> Option<Arc<[hub_core::planner::guard::UnrenderedKeep]>> {
        self.bodies.unrendered_keeps(defects)
    }

    fn hides_change_after(&self, defects: &Digest, bundle: &str, commit: &str) -> bool {
        self.bodies.defects(defects).is_some_and(|stored| stored.hides_change_after(bundle, commit))
    }

    fn pending_template(&self, table: &Digest) -> Option<Digest> {
        self.bodies.pending_template(table)
    }

    fn has_all_variables(&self, pair: &Pair) -> bool {
        self.bodies.has_all_variables(pair)
    }

    fn backend(&self, variant: &Digest) -> Option<Backend> {
        self.bodies.backend(variant)
    }

    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        self.bodies.required_rules(variant)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.bodies.depends_on(variant)
    }

    fn last_report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        StatusSource::report(self, cluster, bundle)
    }

    fn reported_identities(&self, body: &Digest) -> Option<Arc<Identities>> {
        self.bodies.reported_identities(body)
    }

    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest)
    }

    fn variable_table(&self, digest: &Digest) -> Option<Arc<proto_model::Variables>> {
        self.bodies.variables(digest)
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
