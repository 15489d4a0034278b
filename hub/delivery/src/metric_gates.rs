//! Lists the waves whose metrics the leader must measure, and records the results.

use hub_desired::source::catalog::spec::{MetricGate, PrometheusSpec};
use hub_releases::facts::{AppId, Clusters, Flag, Metrics, Number, Secs, Shared, Union, Version, places};
use hub_releases::{Gated, reports};
use serde::{Deserialize, Serialize};

use crate::facts::journal::{Ending, Gate};
use crate::facts::{Delivery, wave_of};

/// The updated clusters of one wave or group, and their queries.
#[derive(Clone, Debug, PartialEq)]
pub struct GatedWave {
    /// The full name of the stage's first bundle.
    pub bundle: String,
    /// The full names under which those clusters run its bundles. After a rename, that can be a former one.
    pub members: Vec<String>,
    pub commit: String,
    pub group: String,
    /// A cluster from which the release only removes bundles has nothing to measure.
    pub clusters: Clusters,
    /// The wave's own or, for a change that no earlier wave has tried, theirs.
    pub gates: Vec<(PrometheusSpec, MetricGate)>,
    pub id: MeasuredWave,
}

/// The subject of a measurement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredWave {
    pub app: AppId,
    pub release: Number,
    /// Its position among the release's waves.
    pub wave: usize,
    versions: Vec<(Version, Shared)>,
    /// A good result does not end the soak of these places.
    soaking: Shared,
}

/// The result of one measurement of all gates of a wave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GateVerdict {
    Passed,
    /// A gate is out of bounds, but within its `failureLimit`. The soak stands still.
    Tolerated,
    NoData(String),
    Failed(String),
}

impl Delivery {
    /// A wave stays listed after it has passed, until its release has finished the pipeline.
    #[must_use]
    pub fn gated_waves(&self, now: Secs) -> Vec<GatedWave> {
        let has_gates = |id: AppId| {
            self.app(id).live().iter().any(|release| release.declaration.waves.iter().any(|wave| wave.has_metric_gate))
        };
        let apps = self.rules.applications.iter().filter(|app| has_gates(app.id));
        let waves = apps
            .flat_map(|app| hub_releases::gated_waves(&self.rules, app, now).into_iter().map(|wave| (app.id, wave)));
        waves.filter_map(|(app, wave)| self.gated_wave(app, wave)).collect()
    }

    fn gated_wave(&self, app: AppId, gated: Gated) -> Option<GatedWave> {
        let Gated { release: number, wave: index, clusters: own, soaking } = gated;
        let (policy, notes) = (&self.app(app).releases[number].declaration, &self.records[&app].releases[&number]);
        let has_own = policy.waves[index].has_metric_gate;
        let waves = std::iter::successors(Some(index), |index| if has_own { None } else { policy.previous(*index) });
        let mut gates = Vec::new();
        for index in waves.filter(|index| policy.waves[*index].has_metric_gate) {
            for gate in self.gates(app, number, index)? {
                // The groups of a wave have the same gates.
                if !gates.contains(&gate) {
                    gates.push(gate);
                }
            }
        }
        let stage = policy.waves[index].stage;
        let clusters = places::clusters_of(&own);
        let running = self.members(app).map(|(_, bundle)| bundle).filter(|bundle| bundle.spec.stage() == stage);
        let running = Vec::from_iter(running.filter(|bundle| !bundle.assigned().is_disjoint(&clusters)));
        let names = running.iter().flat_map(|bundle| &bundle.entries);
        let names = names.filter(|(_, entries)| !entries.released.clusters().is_disjoint(&clusters));
        let versions =
            self.app(app).deployments.runs.split(&own).map(|(version, own)| (*version, own.into())).collect();
        Some(GatedWave {
            bundle: notes.of_stage(stage)?.name.clone(),
            members: names.map(|(name, _)| name.clone()).collect(),
            commit: notes.commit.clone(),
            group: notes.waves[index].group.clone(),
            clusters: clusters & running.iter().map(|bundle| bundle.assigned()).union(),
            gates,
            id: MeasuredWave { app, release: number, wave: index, versions, soaking: soaking.into() },
        })
    }

    /// Git's head can correct the gates of a release, because a mistyped query would otherwise hold it for good.
    fn gates(&self, id: AppId, number: Number, index: usize) -> Option<Vec<(PrometheusSpec, MetricGate)>> {
        let (app, record) = (self.app(id), &self.records[&id]);
        let (declared, notes) = (&app.releases[number].declaration.waves[index], &record.releases[&number]);
        let then = &notes.of_stage(declared.stage)?.policy;
        let mut specs = self.members(id).map(|(_, bundle)| &bundle.spec);
        let today = specs.find(|spec| spec.is_declared && spec.stage() == declared.stage).map(|spec| &spec.policy);
        let server = today.and_then(|policy| policy.prometheus.as_ref()).or(then.prometheus.as_ref())?;
        let wave = match today.zip(app.header.declaration.position_of(declared)) {
            Some((policy, position)) => wave_of(policy, record.waves[position].wave),
            None => wave_of(then, notes.waves[index].wave),
        };
        Some(wave.metrics.iter().map(|gate| (server.clone(), gate.clone())).collect())
    }

    /// The result does not count for a cluster that has moved on since. Only a good one ends a breach.
    pub fn report_metrics(&mut self, measured: &MeasuredWave, verdict: &GateVerdict) {
        let release = self.rules.applications.find(measured.app).and_then(|app| app.releases.find(measured.release));
        let Some(stage) = release.and_then(|own| own.declaration.waves.get(measured.wave)).map(|wave| wave.stage)
        else {
            return;
        };
        let app = &mut self.rules.applications[measured.app];
        let own = measured.versions.iter().map(|(version, own)| &*own.0 & app.deployments.runs.get(version)).union();
        let breached = &own & app.deployments.metrics.get(&Metrics::Bad);
        match verdict {
            GateVerdict::Passed => {
                reports::metrics(app, &own, Some(Metrics::Good));
                let flags = &mut app.deployments.flags;
                flags
                    .set(Flag::MeasuredEarly, (flags.get(&Flag::MeasuredEarly) - &own) | (&own & &*measured.soaking.0));
            }
            GateVerdict::Failed(_) => reports::metrics(app, &own, Some(Metrics::Bad)),
            GateVerdict::Tolerated | GateVerdict::NoData(_) => reports::metrics(app, &(&own - &breached), None),
        }
        let wave = measured.wave;
        let Some(rollout) = self.records[&measured.app].rollout(stage, measured.release) else { return };
        // The reason of a failure stays, and a breach outweighs missing data.
        let known = rollout.gate.as_ref();
        let has_stopped = rollout.ending.as_ref().is_some_and(|ending| *ending != Ending::Completed);
        let is_final = has_stopped && known.is_some_and(|gate| gate.is_breached);
        let is_other = known.is_some_and(|gate| gate.wave != wave);
        let gate = match verdict {
            _ if is_final || own.is_empty() => return,
            GateVerdict::Failed(_) if known.is_some_and(|gate| gate.is_breached) && breached == own => return,
            GateVerdict::Failed(reason) => Some(Gate { wave, is_breached: true, reason: reason.clone() }),
            GateVerdict::Passed if !is_other => None,
            GateVerdict::Tolerated if !is_other && breached.is_empty() => None,
            GateVerdict::NoData(reason) if known.is_none_or(|gate| !gate.is_breached && gate.wave <= wave) => {
                Some(Gate { wave, is_breached: false, reason: reason.clone() })
            }
            _ => return,
        };
        if gate != rollout.gate
            && let Some(rollout) = self.records[&measured.app].rollout_mut(stage, measured.release)
        {
            rollout.gate = gate;
        }
    }
}
