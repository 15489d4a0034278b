//! Answers the leader's metric gates by what the measured clusters run.

use hub_core::leader::metric_gates::{GateScheduler, Measurement, Series};
use hub_core::state::command::Command;

use crate::guarantees::event::{Event, SiteChange};
use crate::guarantees::git::{App, Cluster, Quality, Revision};
use crate::guarantees::setup::Bundle;
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct Prometheus {
    scheduler: GateScheduler,
    is_down: bool,
    /// The revisions of `web` that have become slow in one cluster.
    slowed: Vec<(Cluster, Revision)>,
}

impl World {
    pub(crate) fn set_metrics_down(&mut self, is_down: bool) -> Option<()> {
        let is_changed = std::mem::replace(&mut self.script.metrics.is_down, is_down) != is_down;
        (is_changed && self.script.setup.has_metric_gates).then(|| self.record(Event::MetricsDown(is_down)))
    }

    pub(crate) fn slow_workload(&mut self, cluster: Cluster) -> Option<()> {
        let revision = self.script.workloads.get(cluster)?.get(&App::Web)?.revision;
        self.script.metrics.slowed.push((cluster, revision));
        self.record(Event::Site(cluster, SiteChange::SlowedWorkload));
        Some(())
    }

    pub(super) fn measure_gates(&mut self) {
        let Some(lead) = self.leader_state().filter(|_| self.script.setup.has_metric_gates) else { return };
        let now_millis = lead.queue.inputs().now_millis;
        for check in self.script.metrics.scheduler.due(&self.hub.committed, now_millis) {
            let measurements: Vec<Measurement> =
                check.gates.iter().map(|(_, gate)| self.measure(&gate.query)).collect();
            let result = self.script.metrics.scheduler.finish(&self.hub.committed, check, &measurements);
            if let Some(result) = result {
                self.push_command(Command::MetricGate(result));
            }
        }
    }

    /// The query is the bundle's name, and a pattern for the clusters.
    fn measure(&self, query: &str) -> Measurement {
        let (bundle, clusters) =
            query.split_once(' ').filter(|_| !self.script.metrics.is_down).ok_or("connection refused")?;
        let measured = self.script.workloads.iter().filter(|(cluster, _)| clusters.contains(**cluster));
        let app = Bundle::named(bundle).app;
        let mut workloads = measured.filter_map(|(cluster, workloads)| Some((*cluster, workloads.get(&app)?)));
        let is_slow = workloads.any(|(cluster, workload)| {
            let was_slowed = app == App::Web && self.script.metrics.slowed.contains(&(cluster, workload.revision));
            workload.owner == bundle && (was_slowed || workload.revision.has(Quality::Slow))
        });
        Ok(vec![Series { labels: String::new(), value: f64::from(u8::from(is_slow)) }])
    }
}
