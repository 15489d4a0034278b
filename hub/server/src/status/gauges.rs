//! Computes the fleet gauges from the status index for each scrape. No series has a cluster label.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use hub_views::status::index::{ConnectionState, Filter, Severity, StatusIndex};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use proto_model::{Health, Sync};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::{Indexer, SourceSummary};
use crate::limits;

/// The `bundle` label of the bundles beyond `limits::GAUGE_BUNDLES_MAX`.
const OTHER_BUNDLES: &str = "_other";

/// Names and help texts.
const GAUGES: [(&str, &str); 8] = [
    ("clusters", "Clusters by state"),
    ("bundle_deployments", "Deployments of each bundle, by health"),
    ("bundle_deployments_failed", "Deployments of each bundle whose sync state is Failed"),
    ("bundle_deployments_drifted", "Deployments of each bundle with uncorrected drift"),
    ("bundle_holds", "Held deployments of each bundle, by kind of hold"),
    ("bundle_rollout", "1 for the state of each bundle's rollout"),
    ("source_rewind_held", "1 if a source's branch was rewound and needs approval"),
    ("source_error", "1 if a source could not be fetched or published"),
];

pub(crate) struct FleetGauges(Arc<Indexer>);

type Labels = Vec<(&'static str, String)>;

/// Values by gauge and labels. Label values are validated names, so they need no escaping.
#[derive(Default)]
struct Samples(BTreeMap<&'static str, BTreeMap<Labels, u64>>);

impl FleetGauges {
    pub(crate) fn new(indexer: Arc<Indexer>) -> Self {
        Self(indexer)
    }

    fn sample(&self) -> Samples {
        let (mut samples, _demand) = (Samples::default(), self.0.demand_rollouts());
        let fleet = self.0.read_current(|index| {
            samples.add_clusters(index);
            samples.add_bundles(index);
            index.fleet().clone()
        });
        for SourceSummary { name, error, is_rewind_held, .. } in self.0.sources(&fleet) {
            samples.add("source_rewind_held", &[("source", &name)], is_rewind_held.into());
            samples.add("source_error", &[("source", &name)], error.is_some().into());
        }
        samples
    }
}

impl Samples {
    fn add(&mut self, gauge: &'static str, labels: &[(&'static str, &str)], value: u64) {
        let labels = labels.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        *self.0.entry(gauge).or_default().entry(labels).or_default() += value;
    }

    fn add_clusters(&mut self, index: &StatusIndex) {
        let states: [(_, _, &[Severity]); 6] = [
            ("healthy", ConnectionState::Connected, &[Severity::Behind, Severity::Settled]),
            // A connected cluster's health is unknown until its first report on a new assignment.
            ("progressing", ConnectionState::Connected, &[Severity::Unknown, Severity::Progressing]),
            ("progressing", ConnectionState::Unknown, &Severity::ALL),
            ("degraded", ConnectionState::Connected, &[Severity::Degraded]),
            ("offline", ConnectionState::Offline, &Severity::ALL),
            ("not_joined", ConnectionState::NotJoined, &Severity::ALL),
        ];
        for (state, connection, severities) in states {
            self.add("clusters", &[("state", state)], index.count_clusters(connection, severities));
        }
    }

    fn add_bundles(&mut self, index: &StatusIndex) {
        let selection = index.select(&Filter::default());
        let mut groups = selection.by_bundle();
        // In name order, so that a bundle keeps its series when its health changes.
        groups.sort_by(|one, other| one.name().cmp(other.name()));
        for (at, group) in groups.iter().enumerate() {
            let bundle = ("bundle", if at < limits::GAUGE_BUNDLES_MAX { group.name() } else { OTHER_BUNDLES });
            let counts = selection.counts(group);
            for health in Health::ALL {
                let count = counts.health.get(health).copied().unwrap_or_default();
                self.add("bundle_deployments", &[bundle, ("health", &health.as_str().to_lowercase())], count);
            }
            self.add(
                "bundle_deployments_failed",
                &[bundle],
                counts.sync.get(&Sync::Failed).copied().unwrap_or_default(),
            );
            self.add("bundle_deployments_drifted", &[bundle], counts.drifted);
            for (kind, count) in counts.holds {
                self.add("bundle_holds", &[bundle, ("hold", kind.as_str())], count);
            }
            if let Some(rollout) = index.rollout(group.name()) {
                self.add("bundle_rollout", &[bundle, ("state", rollout.state.as_str())], 1);
            }
        }
    }
}

impl Collector for FleetGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // The first scrape builds the index, which must not stall the other tasks of this thread.
        let samples = match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(|| self.sample()),
            _ => self.sample(),
        };
        for (name, help) in GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (labels, value) in samples.0.get(name).into_iter().flatten() {
                ConstGauge::new(value.cast_signed()).encode(family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for FleetGauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FleetGauges")
    }
}
