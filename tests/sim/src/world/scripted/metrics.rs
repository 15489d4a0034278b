//! Answers the leader's metric gates by what the measured clusters run.

use hub_core::leader::metric_gates::{GateScheduler, Measurement, Series};
use hub_core::state::command::Command;

use crate::guarantees::event::Event;
use crate::guarantees::git::Quality;
use crate::guarantees::setup::Bundle;
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct Prometheus {
    scheduler: GateScheduler,
    is_down: bool,
}

impl World {
    pub(crate) fn set_metrics_down(&mut self, is_down: bool) -> Option<()> {
        let is_changed = std::mem::replace(&mut self.script.metrics.is_down, is_down) != is_down;
        (is_changed && self.script.setup.has_metric_gates).then(|| self.record(Event::MetricsDown(is_down)))
    }

    pub(super) fn measure_gates(&mut self) {
        let Some(lead) = self.leader_state().filter(|_| self.script.setup.has_metric_gates) else { return };
        let now_millis = lead.queue.inputs().now_millis;
        for check in self.script.metrics.scheduler.due(&self.hub.committed, now_millis) {
            let measurements: Vec<Measurement> = check.gates.iter().map(|gate| self.measure(&gate.query)).collect();
            let result = self.script.metrics.scheduler.finish(&self.hub.committed, check, &measurements);
            if let Some((lead, result)) =
                self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()).zip(result)
            {
                lead.push(Command::MetricGate(result));
            }
        }
    }

    /// The query is the bundle's name, and a pattern for the clusters.
    fn measure(&self, query: &str) -> Measurement {
        let (bundle, clusters) =
            query.split_once(' ').filter(|_| !self.script.metrics.is_down).ok_or("connection refused")?;
        let measured = self.script.workloads.iter().filter(|(cluster, _)| clusters.contains(**cluster));
        let mut workloads = measured.filter_map(|(_, workloads)| workloads.get(&Bundle::named(bundle).app));
        let is_slow = workloads.any(|workload| workload.owner == bundle && workload.revision.has(Quality::Slow));
        Ok(vec![Series { labels: String::new(), value: f64::from(u8::from(is_slow)) }])
    }
}
