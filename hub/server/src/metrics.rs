//! Defines the hub's Prometheus metrics. They contain counts and sizes, never operator names or object content.

mod images;
pub(crate) mod notifications;

use std::collections::BTreeMap;

use hub_core::state::Fleet;
use hub_views::status;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

/// The metrics of one replica. Each is described by its help text below.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    /// Metrics that are computed for each scrape.
    collectors: Registry,
    pub connections: Gauge,
    pub connections_refused: Counter,
    pub handshakes_failed: Counter,
    pub streams: Gauge,
    pub streams_refused: Counter,
    pub planning_stopped: Gauge,
    pub delta_bytes: Counter,
    pub acks: Counter,
    pub reports: Counter,
    pub report_lag: Histogram,
    pub enrolments: Counter,
    pub entries: Counter,
    pub entry_bytes: Counter,
    pub entries_refused: Counter,
    pub propose: Histogram,
    pub fetches: Counter,
    pub fetches_failed: Counter,
    hooks: Family<[(&'static str, &'static str); 2], Counter>,
    pub renderings: Counter,
    pub(crate) helm_runs: Counter,
    pub(crate) notifications: notifications::NotificationMetrics,
    pub(crate) images: images::ImageMetrics,
    defects: Family<[(&'static str, String); 1], Gauge>,
    rollouts: Family<[(&'static str, &'static str); 1], Gauge>,
    pub impaired: Gauge,
    pub bodies_missing: Gauge,
    learner_waiting: Family<[(&'static str, String); 2], Gauge>,
    pub applied_index: Gauge,
    pub leads: Gauge,
    pub ready: Gauge,
    pub stalled: Gauge,
    pub clock_skew: Gauge,
    pub last_backup: Gauge,
    pub voters: Gauge,
    pub recovering: Gauge,
    pub diverged: Gauge,
    pub ca_expiry: Gauge,
    pub ca_overlap_end: Gauge,
    pub clusters_on_old_ca: Gauge,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("drover_hub");
        let r = &mut registry;

        Self {
            connections: metric(r, "connections", "Open TLS connections"),
            connections_refused: metric(r, "connections_refused", "Connections closed at the connection limit"),
            handshakes_failed: metric(r, "handshakes_failed", "TLS handshakes that failed or timed out"),
            streams: metric(r, "streams", "Connected spoke streams"),
            streams_refused: metric(r, "streams_refused", "Spoke streams that were refused"),
            planning_stopped: metric(r, "planning_stopped", "1 if a spoke is ahead of the hub, which stops planning"),
            delta_bytes: metric(r, "sync_delta_bytes", "Bytes of deltas, variants and bodies sent to spokes"),
            acks: metric(r, "acks", "Deltas that spokes acknowledged as stored"),
            reports: metric(r, "reports", "Status reports received from spokes"),
            report_lag: histogram(r, "report_lag_seconds", "Time from receiving a report to committing it"),
            enrolments: metric(r, "enrolments", "Clusters that joined or renewed an expired certificate"),
            entries: metric(r, "entries", "Entries proposed to the Raft log"),
            entry_bytes: metric(r, "entry_bytes", "Bytes of entries proposed to the Raft log"),
            entries_refused: metric(r, "entries_refused", "Log entries that the state machine rejected"),
            propose: histogram(r, "propose_seconds", "Time from proposing an entry to applying it"),
            fetches: metric(r, "fetches", "Successful Git fetches"),
            fetches_failed: metric(r, "fetches_failed", "Failed Git fetches"),
            hooks: metric(r, "hooks", "Webhooks received, by provider and outcome"),
            renderings: metric(r, "renderings", "Renderings performed, excluding cache hits"),
            helm_runs: metric(r, "helm_runs", "Runs of helm template"),
            notifications: notifications::NotificationMetrics::new(r),
            images: images::ImageMetrics::new(r),
            defects: metric(r, "defects", "Errors in the current commit of each source"),
            rollouts: metric(r, "rollouts", "Rollouts by state; exported only by the leader"),
            impaired: metric(r, "impaired", "1 if rollouts are on hold because many clusters disconnected at once"),
            bodies_missing: metric(r, "bodies_missing", "Bodies that this replica has yet to fetch"),
            learner_waiting: metric(r, "learner_waiting", "1 for each replica that cannot vote yet, by reason"),
            applied_index: metric(r, "applied_index", "Index of the last log entry applied"),
            leads: metric(r, "leads", "1 if this replica is the leader"),
            ready: metric(r, "ready", "1 if /readyz reports that this replica is ready"),
            stalled: metric(r, "stalled", "1 if this replica's disk hangs, or it has stopped applying the log"),
            clock_skew: metric(r, "clock_skew_seconds", "How far this replica's clock is ahead of the majority's"),
            last_backup: metric(r, "last_backup_timestamp_seconds", "When the last complete backup was sent, or 0"),
            voters: metric(r, "voters", "Voting replicas"),
            recovering: metric(r, "recovering", "1 if a restored or recovered hub is waiting for `drover hub resume`"),
            diverged: metric(r, "diverged", "1 if another replica's state differs from this one's"),
            ca_expiry: metric(r, "ca_expiry_timestamp_seconds", "When the current CA expires"),
            ca_overlap_end: metric(r, "ca_overlap_end_timestamp_seconds", "When the old CA stops being trusted, or 0"),
            clusters_on_old_ca: metric(r, "clusters_on_old_ca", "Clusters that have not moved to the current CA"),
            registry,
            collectors: Registry::with_prefix("drover_hub"),
        }
    }
}

fn metric<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

/// A histogram of durations from 1 ms to about 33 s.
fn histogram(registry: &mut Registry, name: &str, help: &str) -> Histogram {
    let histogram = Histogram::new(exponential_buckets(0.001, 2.0, 16));
    registry.register(name, help, histogram.clone());
    histogram
}

impl Metrics {
    /// Adds metrics that are computed for each scrape.
    pub(crate) fn with_collector(mut self, collector: impl Collector) -> Self {
        self.collectors.register_collector(Box::new(collector));
        self
    }

    /// Counts a webhook. Both labels have a small fixed set of values.
    pub fn hook(&self, provider: &'static str, outcome: &'static str) {
        self.hooks.get_or_create(&[("provider", provider), ("outcome", outcome)]).inc();
    }

    pub fn defects(&self, source: &str, found: usize) {
        let found = i64::try_from(found).unwrap_or(i64::MAX);
        self.defects.get_or_create(&[("source", source.to_owned())]).set(found);
    }

    pub fn forget(&self, source: &str) {
        self.defects.remove(&[("source", source.to_owned())]);
    }

    pub fn rollouts(&self, fleet: &Fleet) {
        let mut counts = BTreeMap::from(["running", "approval", "paused", "failed", "aborted"].map(|state| (state, 0)));
        for state in fleet.bundles().filter_map(|(name, bundle)| status::metric_state(fleet, name, bundle)) {
            if let Some(count) = counts.get_mut(state) {
                *count += 1;
            }
        }
        for (state, count) in counts {
            self.rollouts.get_or_create(&[("state", state)]).set(count);
        }
    }

    /// Each learner's id, with the reason.
    pub(crate) fn waiting_learners(&self, learners: Vec<(String, &'static str)>) {
        self.learner_waiting.clear();
        for (replica, reason) in learners {
            self.learner_waiting.get_or_create(&[("learner", replica), ("reason", reason.to_owned())]).set(1);
        }
    }

    /// Clears the metrics that only the leader exports.
    pub fn clear_leader_metrics(&self) {
        self.leads.set(0);
        self.impaired.set(0);
        self.rollouts.clear();
    }

    /// The OpenMetrics text format.
    pub fn text(&self) -> String {
        let mut out = String::new();
        // Writing to a `String` cannot fail.
        let _ = encode_registry(&mut out, &self.registry).and_then(|()| encode(&mut out, &self.collectors));
        out
    }

    /// Like [`Self::text`], without the collectors. Its cost does not depend on the size of the fleet.
    pub fn replica_text(&self) -> String {
        let mut out = String::new();
        // Writing to a `String` cannot fail.
        let _ = encode(&mut out, &self.registry);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_their_names_and_units() {
        let metrics = Metrics::default();
        metrics.delta_bytes.inc_by(7);
        metrics.streams.set(3);
        let text = metrics.text();
        assert!(text.contains("drover_hub_sync_delta_bytes_total 7"), "{text}");
        assert!(text.contains("drover_hub_streams 3"), "{text}");
        assert!(text.contains("drover_hub_report_lag_seconds_bucket"), "{text}");
    }

    #[test]
    fn defects_are_counted_per_source() {
        let metrics = Metrics::default();
        metrics.defects("main", 2);
        metrics.defects("team", 1);
        metrics.defects("main", 0);
        let text = metrics.text();
        assert!(text.contains("drover_hub_defects{source=\"main\"} 0"), "{text}");
        assert!(text.contains("drover_hub_defects{source=\"team\"} 1"), "{text}");
        metrics.forget("team");
        assert!(!metrics.text().contains("team"));
    }
}
