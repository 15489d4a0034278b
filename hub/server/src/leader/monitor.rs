//! Samples the planner inputs that are not in the log: cluster connectivity, clocks and maintenance windows.
//!
//! The leader shares the result with the other replicas, so that each of them can explain why a cluster is waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::inputs::{Maintenance, maintenance};
use hub_core::leader::liveness::{ConnectionState, LivenessTracker};
use hub_core::leader::proposals::ProposalQueue;
use hub_core::leader::wall_clock::{SKEW_MILLIS_MAX, is_log_ahead};
use hub_core::state::command::{Command, Departure, LastSeen};
use hub_core::state::{Cluster, Fleet, Source};
use hub_delivery::facts::Status;
use hub_desired::source::catalog::Catalog;
use hub_views::status::{Connection, StatusSource as _};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::Digest;
use roaring::RoaringBitmap;
use tracing::{info, warn};

use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::unix_millis;
use crate::status::StatusStore;
use crate::storage::BodyCache;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const DEPARTURES_INTERVAL: Duration = Duration::from_secs(limits::DEPARTURE_SECS);
const PAUSE_FACTOR: u32 = 20;
/// Well below the time after which a cluster counts as silent.
const INTERVAL_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct RolloutMonitor {
    tracker: LivenessTracker,
    sampled_at: Option<Instant>,
    departures_at: Option<Instant>,
    /// How long the last look at the absent clusters took.
    absences_cost: Duration,
    /// The sessions that seemed to have ended at that time, by cluster.
    departing: BTreeMap<u32, u64>,
    seen: OrdMap<String, Cluster>,
    unenrolled: RoaringBitmap,
    /// The enrolled clusters that may be disconnected, with their numbers.
    absent: BTreeMap<String, u32>,
    /// When this leader first missed each cluster of which no replica knows anything.
    unknown_since: BTreeMap<u32, u64>,
    /// `None` after a change of clusters or catalogs.
    maintenance: Option<Arc<Maintenance>>,
    catalogs: BTreeMap<Digest, Arc<Catalog>>,
    /// The sources when `catalogs` was last complete.
    loaded_sources: OrdMap<String, Source>,
    was_impaired: bool,
    was_skewed: bool,
}

/// An enrolled cluster that is not connected.
struct Absence {
    number: u32,
    state: ConnectionState,
    /// Set if its spoke is known to have left.
    connection: Option<Connection>,
}

impl RolloutMonitor {
    /// Takes a sample if one is due.
    pub(super) fn sample(
        &mut self,
        fleet: &Fleet,
        queue: &mut ProposalQueue,
        (status, replicas, bodies): (&StatusStore, &Replicas, &BodyCache),
        now_mono_millis: u64,
    ) {
        // Until a sample has a newly declared cluster, the views take it for connected.
        let has_new_unenrolled = self.follow_clusters(fleet, status);
        if !has_new_unenrolled && self.sampled_at.is_some_and(|at| at.elapsed() < self.paced(INTERVAL)) {
            return;
        }
        self.sampled_at = Some(Instant::now());
        let explained = fleet.bundles().flat_map(|(_, bundle)| bundle.with_status(Status::Fresh));
        let now = unix_millis();
        let contacts =
            self.absences(status, now_mono_millis).into_iter().map(|absence| (absence.number, absence.state));
        let contacts = self.unenrolled.iter().map(|number| (number, ConnectionState::NeverEnrolled)).chain(contacts);
        let is_replica_lost = replicas.others().iter().any(|member| status.remote().progress(member.id).is_none());
        let liveness =
            self.tracker.sample_absent(self.seen.len() as u64, contacts, explained, is_replica_lost, now_mono_millis);
        self.log_impaired(liveness.is_impaired, liveness.disconnected.len());
        // A clock that is behind the log or far from the other replicas' clocks cannot be trusted.
        let mut skews = replicas.members().into_iter().filter_map(|member| replicas.clock_skew_millis(member.id));
        let is_skewed = is_log_ahead(fleet, now) || skews.any(|skew| skew.unsigned_abs() > SKEW_MILLIS_MAX);
        self.log_skew(is_skewed);
        let minute = (!is_skewed).then_some(now / 60_000);
        self.load_catalogs(fleet, bodies);
        let catalogs = self.catalogs.values().map(|catalog| &**catalog);
        let windows = self.maintenance.get_or_insert_with(|| Arc::new(maintenance(fleet, catalogs)));
        queue.update_inputs(fleet, liveness, Arc::clone(windows), minute);
    }

    /// No entry is proposed during a sample, and most of a large fleet is absent just when the log is busiest.
    fn paced(&self, interval: Duration) -> Duration {
        interval.max((self.absences_cost * PAUSE_FACTOR).min(INTERVAL_MAX))
    }

    fn absences(&mut self, status: &StatusStore, mono_millis: u64) -> Vec<Absence> {
        let start = Instant::now();
        let mut absences = Vec::new();
        self.absent.retain(|name, number| {
            let connection = status.connection(name);
            let is_awaited = status.awaits_reconnect(name);
            let ago = |last: &Connection| unix_millis().saturating_sub(last.seen_unix_millis);
            let state = match &connection {
                Some(last) if last.connected => return false,
                Some(last) if !is_awaited => ConnectionState::Gone(ago(last)),
                Some(last) if status.remote().was_just_lost(name) => ConnectionState::Disconnected(Some(ago(last))),
                None if self.seen.get(name).is_some_and(|known| known.last_seen.is_some()) => {
                    ConnectionState::Gone(u64::MAX)
                }
                _ => ConnectionState::Gone(mono_millis - *self.unknown_since.entry(*number).or_insert(mono_millis)),
            };
            absences.push(Absence { number: *number, state, connection: connection.filter(|_| !is_awaited) });
            true
        });
        let absent: RoaringBitmap = absences.iter().map(|absence| absence.number).collect();
        self.unknown_since.retain(|number, _| absent.contains(*number));
        self.absences_cost = start.elapsed();
        absences
    }

    /// The last-seen times that are due for the log. The spokes of a lost or restarted replica first get time to return.
    pub(super) fn departures(&mut self, fleet: &Fleet, status: &StatusStore, mono_millis: u64) -> Option<Command> {
        if self.departures_at.is_some_and(|at| at.elapsed() < self.paced(DEPARTURES_INTERVAL)) {
            return None;
        }
        self.departures_at = Some(Instant::now());
        self.follow_clusters(fleet, status);
        // The log can have a new session just before the status does, so one sample is no proof.
        let suspected = std::mem::take(&mut self.departing);
        let mut departures = Vec::new();
        for Absence { number, state, connection } in self.absences(status, mono_millis) {
            let is_due = connection.is_some()
                || matches!(state, ConnectionState::Gone(ago) if ago >= limits::SILENCE_GRACE_SECS * 1_000);
            let known = fleet.by_number(number).map(|(_, known)| known);
            let Some(known) = known.filter(|known| is_due && known.last_seen.is_none()) else { continue };
            self.departing.insert(number, known.session);
            if suspected.get(&number) == Some(&known.session) && departures.len() < limits::DEPARTURES_PER_ENTRY_MAX {
                let Connection { seen_unix_millis, version, acked_generation, .. } = connection.unwrap_or_default();
                let last_seen = LastSeen { at_unix_millis: seen_unix_millis, version, acked_generation };
                departures.push(Departure {
                    cluster: number,
                    incarnation: known.incarnation,
                    session: known.session,
                    last_seen,
                });
            }
        }
        (!departures.is_empty()).then_some(Command::Departed(departures))
    }

    /// Visits only the clusters whose record or connection has changed. Returns whether one is newly unenrolled.
    fn follow_clusters(&mut self, fleet: &Fleet, status: &StatusStore) -> bool {
        let mut changed = status.take_connection_changes();
        let before = std::mem::replace(&mut self.seen, fleet.clusters().clone());
        let enrollment = |cluster: &Cluster| (cluster.number, cluster.key.is_some());
        for change in before.diff(fleet.clusters()) {
            let (name, old) = match change {
                DiffItem::Update { old: (_, old), new: (_, new) } if enrollment(old) == enrollment(new) => continue,
                DiffItem::Update { old: (name, old), .. } | DiffItem::Remove(name, old) => (name, Some(old)),
                DiffItem::Add(name, _) => (name, None),
            };
            if let Some(old) = old {
                self.unenrolled.remove(old.number);
            }
            self.maintenance = None;
            changed.insert(name.clone());
        }
        let mut has_new_unenrolled = false;
        for name in changed {
            self.absent.remove(&name);
            match fleet.clusters().get(&name).map(enrollment) {
                Some((number, true)) => self.absent.extend([(name, number)]),
                Some((number, false)) => has_new_unenrolled |= self.unenrolled.insert(number),
                None => {}
            }
        }
        has_new_unenrolled
    }

    /// Loads the current catalogs from the body store, which works while Git is unreachable.
    fn load_catalogs(&mut self, fleet: &Fleet, bodies: &BodyCache) {
        if fleet.sources().ptr_eq(&self.loaded_sources) {
            return;
        }
        let heads = fleet.sources().values().filter_map(|source| Some(source.head.as_ref()?.catalog));
        let heads: BTreeSet<Digest> = heads.collect();
        if self.catalogs.extract_if(.., |digest, _| !heads.contains(digest)).count() > 0 {
            self.maintenance = None;
        }
        for digest in heads.iter().filter(|digest| !self.catalogs.contains_key(digest)).collect::<Vec<_>>() {
            self.catalogs.extend(bodies.catalog(digest).map(|catalog| (*digest, catalog)));
            self.maintenance = None;
        }
        if self.catalogs.len() == heads.len() {
            self.loaded_sources = fleet.sources().clone();
        }
    }

    fn log_impaired(&mut self, is_impaired: bool, away: u64) {
        if std::mem::replace(&mut self.was_impaired, is_impaired) == is_impaired {
            return;
        }
        if is_impaired {
            warn!(away, "many clusters disconnected at once, so the fault may be at the hub; rollouts are on hold");
        } else {
            info!(away, "rollouts are no longer on hold; disconnected clusters are treated as offline again");
        }
    }

    fn log_skew(&mut self, is_skewed: bool) {
        if !std::mem::replace(&mut self.was_skewed, is_skewed) && is_skewed {
            warn!("clock skew between hub replicas: maintenance windows count as closed until they agree; check NTP");
        }
    }
}
