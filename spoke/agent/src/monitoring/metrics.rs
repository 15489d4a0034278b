//! Defines the spoke's Prometheus metrics. Their labels have fixed values, and never name a bundle or an object.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use proto_model::{Health, Sync};
use spoke_core::port::{Failure, Op, Reason};

use super::Snapshot;

type Labels = [(&'static str, &'static str); 2];

/// Counts finished operations on the cluster. Clones share their counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiRequests(Family<Labels, Counter>);

impl ApiRequests {
    pub(crate) fn count(&self, verb: &'static str, failure: Option<&Failure>) {
        let outcome = failure.map_or("ok", |failure| match failure.reason {
            Reason::Invalid => "invalid",
            Reason::Forbidden | Reason::Quota | Reason::NoRoom | Reason::Terminating => "forbidden",
            Reason::Unauthorized => "unauthorized",
            Reason::NoSuchKind | Reason::NoSuchNamespace => "not_found",
            Reason::Conflict | Reason::Gone => "conflict",
            Reason::Throttled => "throttled",
            Reason::Server | Reason::Webhook => "server_error",
            Reason::Unreachable => "unreachable",
        });
        self.0.get_or_create(&[("verb", verb), ("outcome", outcome)]).inc();
    }
}

/// The `verb` label of an operation.
pub(crate) fn verb(op: &Op) -> &'static str {
    match op {
        Op::As(_, op) => verb(op),
        Op::Discover(_) => "discover",
        Op::Get { .. } => "get",
        Op::List { .. } | Op::ListPods { .. } | Op::ListPage(_) | Op::DeletedJobs { .. } | Op::Contents { .. } => {
            "list"
        }
        Op::Connect(_) => "connect",
        Op::Apply { dry_run: false, .. } => "apply",
        Op::Apply { dry_run: true, .. } | Op::DryRunCreate { .. } => "dry_run",
        Op::Patch { .. } => "patch",
        Op::Delete { .. } => "delete",
        Op::EnsureNamespace(_) => "create_namespace",
    }
}

/// Formats a snapshot as OpenMetrics text.
pub(super) fn text(snapshot: Snapshot) -> String {
    let Snapshot { agent, has_lease, reconnects, api_requests, .. } = snapshot;
    let mut registry = Registry::with_prefix("drover_spoke");
    for (name, help, value) in [
        ("connected", "1 while the hub has accepted the spoke's stream", u64::from(agent.is_connected)),
        ("lease_held", "1 while this spoke holds the cluster's Lease", u64::from(has_lease)),
        ("bundles_drifted", "Bundles with drift that is not corrected yet", agent.bundles_drifted),
        ("objects", "Objects that the bundles own", agent.objects),
        ("generation", "Generation of the stored assignments", agent.generation),
    ] {
        registry.register(name, help, ConstGauge::new(value.cast_signed()));
    }
    let bundles = Family::<Labels, Gauge>::default();
    for sync in Sync::ALL {
        for health in Health::ALL {
            let count = agent.bundles.get(&(*sync, *health)).copied().unwrap_or(0);
            bundles.get_or_create(&[("sync", sync.as_str()), ("health", health.as_str())]).set(count.cast_signed());
        }
    }
    registry.register("bundles", "Bundles by sync state and health", bundles);
    registry.register("api_requests", "Finished operations on the Kubernetes API", api_requests.0);
    registry.register("reconnects", "Connections to the hub after the first", ConstCounter::new(reconnects));
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = encode(&mut text, &registry);
    text
}
