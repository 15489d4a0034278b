//! Lists the waves whose metrics the leader must measure, and records the results.

use hub_desired::source::catalog::spec::{MetricGate, PrometheusSpec};
use hub_releases::facts::{AppId, Clusters, Metrics, Number, Union, Version, places};
use hub_releases::reports;

use crate::facts::{Delivery, wave_of};

/// The updated clusters of one wave or group, and their queries.
#[derive(Clone, Debug, PartialEq)]
pub struct GatedWave {
    /// The full name of the stage's first bundle.
    pub bundle: String,
    pub commit: String,
    pub group: String,
    pub clusters: Clusters,
    /// The wave's own or, for a change that no earlier wave has tried, theirs.
    pub gates: Vec<(PrometheusSpec, MetricGate)>,
    app: AppId,
    versions: Vec<(Version, Clusters)>,
}

impl Delivery {
    /// A wave stays listed after it has passed, until its release has finished the pipeline.
    #[must_use]
    pub fn gated_waves(&self) -> Vec<GatedWave> {
        let has_gates = |id: AppId| {
            self.app(id).live().iter().any(|release| release.declaration.waves.iter().any(|wave| wave.has_metric_gate))
        };
        let apps = self.rules.applications.iter().filter(|app| has_gates(app.id));
        let waves =
            apps.flat_map(|app| hub_releases::gated_waves(&self.rules, app).into_iter().map(|wave| (app.id, wave)));
        waves.filter_map(|(app, (number, index, own))| self.gated_wave(app, number, index, own)).collect()
    }

    fn gated_wave(&self, app: AppId, number: Number, index: usize, own: Clusters) -> Option<GatedWave> {
        let (policy, notes) = (&self.app(app).releases[number].declaration, &self.records[&app].releases[&number]);
        let has_own = policy.waves[index].has_metric_gate;
        let waves = std::iter::successors(Some(index), |index| policy.previous(*index).filter(|_| !has_own));
        let mut gates = Vec::new();
        for index in waves {
            let policy = &notes.of_stage(policy.waves[index].stage)?.policy;
            for gate in &wave_of(policy, notes.waves[index].wave).metrics {
                let query = (policy.prometheus.clone()?, gate.clone());
                // The groups of a wave have the same gates.
                if !gates.contains(&query) {
                    gates.push(query);
                }
            }
        }
        Some(GatedWave {
            bundle: notes.of_stage(policy.waves[index].stage)?.name.clone(),
            commit: notes.commit.clone(),
            group: notes.waves[index].group.clone(),
            clusters: places::clusters_of(&own),
            gates,
            app,
            versions: self.app(app).deployments.runs.split(&own).map(|(version, own)| (*version, own)).collect(),
        })
    }

    /// `None` means that a query has no data. The result does not count for a cluster that has moved on since.
    pub fn report_metrics(&mut self, wave: &GatedWave, metrics: Option<Metrics>) {
        if self.rules.applications.find(wave.app).is_some() {
            let app = &mut self.rules.applications[wave.app];
            let measured = wave.versions.iter().map(|(version, own)| own & app.deployments.runs.get(version)).union();
            reports::metrics(app, &measured, metrics);
        }
    }
}
