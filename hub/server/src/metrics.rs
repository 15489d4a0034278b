//! Defines the hub's Prometheus metrics. They contain counts and sizes, never operator names or object content.

use std::collections::BTreeMap;

use hub_core::state::Fleet;
use hub_core::state::rollout::State;
use hub_core::status;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The metrics of one replica. Each is described by its help text below.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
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
    defects: Family<[(&'static str, String); 1], Gauge>,
    rollouts: Family<[(&'static str, &'static str); 1], Gauge>,
    pub impaired: Gauge,
    pub bodies_missing: Gauge,
    pub applied_index: Gauge,
    pub leads: Gauge,
    pub voters: Gauge,
    pub recovering: Gauge,
    pub diverged: Gauge,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("drover_hub");
        let seconds = || Histogram::new(exponential_buckets(0.001, 2.0, 16));
        macro_rules! metric {
            ($name:literal, $help:literal, $metric:expr) => {{
                let metric = $metric;
                registry.register($name, $help, metric.clone());
                metric
            }};
        }
        Self {
            connections: metric!("connections", "Open TLS connections", Gauge::default()),
            connections_refused: metric!(
                "connections_refused",
                "Connections closed on accept because the connection limit was reached",
                Counter::default()
            ),
            handshakes_failed: metric!(
                "handshakes_failed",
                "TLS handshakes that failed or timed out",
                Counter::default()
            ),
            streams: metric!("streams", "Connected spoke streams", Gauge::default()),
            streams_refused: metric!("streams_refused", "Spoke streams that were refused", Counter::default()),
            planning_stopped: metric!(
                "planning_stopped",
                "1 if planning stopped because a spoke is ahead of the hub, whose data directory is out of date",
                Gauge::default()
            ),
            delta_bytes: metric!(
                "sync_delta_bytes",
                "Bytes of deltas, variants and bodies sent to spokes",
                Counter::default()
            ),
            acks: metric!("acks", "Deltas that spokes acknowledged as stored", Counter::default()),
            reports: metric!("reports", "Status reports received from spokes", Counter::default()),
            report_lag: metric!("report_lag_seconds", "Time from receiving a report to committing it", seconds()),
            enrolments: metric!(
                "enrolments",
                "Clusters that joined or renewed an expired certificate",
                Counter::default()
            ),
            entries: metric!("entries", "Entries proposed to the Raft log", Counter::default()),
            entry_bytes: metric!("entry_bytes", "Bytes of entries proposed to the Raft log", Counter::default()),
            entries_refused: metric!(
                "entries_refused",
                "Log entries that the state machine rejected",
                Counter::default()
            ),
            propose: metric!("propose_seconds", "Time from proposing an entry to applying it", seconds()),
            fetches: metric!("fetches", "Successful Git fetches", Counter::default()),
            fetches_failed: metric!("fetches_failed", "Failed Git fetches", Counter::default()),
            hooks: metric!("hooks", "Webhooks received, by provider and outcome", Family::default()),
            renderings: metric!("renderings", "Renderings performed, excluding cache hits", Counter::default()),
            defects: metric!("defects", "Errors in the current commit of each source", Family::default()),
            rollouts: metric!("rollouts", "Rollouts by state; exported only by the leader", Family::default()),
            impaired: metric!(
                "impaired",
                "1 if rollouts are on hold because many clusters disconnected at once, which may be a fault \
                     at the hub",
                Gauge::default()
            ),
            bodies_missing: metric!("bodies_missing", "Bodies that this replica has yet to fetch", Gauge::default()),
            applied_index: metric!("applied_index", "Index of the last log entry applied", Gauge::default()),
            leads: metric!("leads", "1 if this replica is the leader", Gauge::default()),
            voters: metric!("voters", "Voting replicas", Gauge::default()),
            recovering: metric!(
                "recovering",
                "1 if the hub was restored or recovered and is waiting for `drover hub resume`",
                Gauge::default()
            ),
            diverged: metric!("diverged", "1 if another replica's state differs from this one's", Gauge::default()),
            registry,
        }
    }
}

impl Metrics {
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
        for rollout in fleet.bundles.values().filter_map(|bundle| bundle.rollout.as_ref()) {
            let needs_approval = rollout.state == State::Running && rollout.is_asked();
            let state = if needs_approval { "approval" } else { status::word(&rollout.state) };
            if let Some(count) = counts.get_mut(state) {
                *count += 1;
            }
        }
        for (state, count) in counts {
            self.rollouts.get_or_create(&[("state", state)]).set(count);
        }
    }

    /// Clears the metrics that only the leader exports.
    pub fn clear_leader_metrics(&self) {
        self.leads.set(0);
        self.impaired.set(0);
        self.rollouts.clear();
    }

    /// The OpenMetrics text format.
    #[must_use]
    pub fn text(&self) -> String {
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
