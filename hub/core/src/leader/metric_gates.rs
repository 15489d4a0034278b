//! Decides when the leader measures a wave's metric gates, and what the measurements mean.
//!
//! The server asks [`GateScheduler::due`] for checks, runs their queries, and proposes the result of
//! [`GateScheduler::finish`]. The scheduler holds only what a new leader can do without: the time of the last check,
//! and how many measurements in a row were out of bounds.

mod response;

use std::collections::BTreeMap;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{MetricGate, PrometheusSpec};
use hub_desired::waves::WaveGroup;
use proto_model::report::truncate_message;
pub use response::{Measurement, Series, parse_response};

use crate::planner::WaveProgress;
use crate::state::rollout::Rollout;
use crate::state::stored_text::{GATE_ERROR, GATE_SERIES};
use crate::state::{Bundle, Fleet, GateBreach, GateResult, GateVerdict};

/// One measurement of all gates of a wave.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    pub bundle: String,
    pub server: PrometheusSpec,
    /// With the placeholders of their queries filled in.
    pub gates: Vec<MetricGate>,
    rollout: u64,
    group: WaveGroup,
    /// Fleet time.
    at_millis: u64,
}

#[derive(Debug, Default)]
pub struct GateScheduler {
    /// By bundle and group.
    waves: BTreeMap<(String, WaveGroup), WaveChecks>,
}

#[derive(Debug, Default)]
struct WaveChecks {
    rollout: u64,
    last_at_millis: Option<u64>,
    is_in_flight: bool,
    /// By gate name, how many measurements in a row were out of bounds.
    breaches: BTreeMap<String, u32>,
}

impl GateScheduler {
    /// The checks to start at fleet time `now_millis`. A group gets no other until its check is finished.
    pub fn due(&mut self, fleet: &Fleet, now_millis: u64) -> Vec<Check> {
        self.waves.retain(|(name, group), checks| {
            let rollout = fleet.bundles().get(name).and_then(|bundle| bundle.rollout.as_deref());
            let is_measured = |rollout: &Rollout| {
                is_gating(rollout, group) || rollout.watched_gates().any(|passed| passed.group == *group)
            };
            checks.is_in_flight || rollout.filter(|rollout| rollout.number == checks.rollout).is_some_and(is_measured)
        });
        let mut due = Vec::new();
        for (name, bundle) in fleet.bundles() {
            let Some(rollout) = bundle.rollout.as_deref() else { continue };
            let Some(server) = &rollout.policy.prometheus else { continue };
            let is_soaking = rollout.awaits_gates() && WaveProgress::of(bundle, rollout).is_soaking();
            let current = rollout.current.as_ref().zip(is_soaking.then_some(&rollout.members));
            for (group, members) in
                rollout.watched_gates().map(|passed| (&passed.group, &passed.members)).chain(current)
            {
                let first = || WaveChecks { rollout: rollout.number, ..WaveChecks::default() };
                let checks = self.waves.entry((name.clone(), group.clone())).or_insert_with(first);
                let is_due = |last: u64| {
                    let has_soak_ended = last < rollout.soak_end() && rollout.soak_end() <= now_millis;
                    has_soak_ended && is_gating(rollout, group) || last + server.interval.secs * 1_000 <= now_millis
                };
                if checks.is_in_flight || !checks.last_at_millis.is_none_or(is_due) {
                    continue;
                }
                (checks.is_in_flight, checks.last_at_millis) = (true, Some(now_millis));
                due.push(Check {
                    bundle: name.clone(),
                    server: server.clone(),
                    gates: filled_gates(fleet, name, bundle, rollout, group, members),
                    rollout: rollout.number,
                    group: group.clone(),
                    at_millis: now_millis,
                });
            }
        }
        due
    }

    /// Takes one measurement for each of the check's gates. Returns the verdict if the log does not have it yet.
    pub fn finish(&mut self, fleet: &Fleet, check: Check, measurements: &[Measurement]) -> Option<GateResult> {
        let checks = self.waves.get_mut(&(check.bundle.clone(), check.group.clone()))?;
        checks.is_in_flight = false;
        let rollout =
            fleet.bundles().get(&check.bundle)?.rollout.as_deref().filter(|rollout| rollout.number == check.rollout)?;
        let passed = rollout.watched_gates().find(|passed| passed.group == check.group);
        let known_breach = passed.and_then(|passed| passed.breach.as_ref());
        let verdict = match passed {
            Some(_) => GateVerdict::Later(judge_later(&check, measurements, &mut checks.breaches, known_breach)),
            None if is_gating(rollout, &check.group) => {
                judge(&check.gates, check.at_millis, measurements, &mut checks.breaches)?
            }
            None => return None,
        };
        let is_new = match &verdict {
            GateVerdict::Later(breach) => breach.as_ref() != known_breach,
            GateVerdict::Failed { .. } => true,
            GateVerdict::NoData { reason, .. } => rollout.gate_without_data() != Some(reason),
            GateVerdict::Passed { at_millis } => {
                rollout.gate_without_data().is_some() || rollout.awaits_gates() && *at_millis >= rollout.soak_end()
            }
        };
        is_new.then_some(GateResult { bundle: check.bundle, rollout: check.rollout, group: check.group, verdict })
    }
}

fn is_gating(rollout: &Rollout, group: &WaveGroup) -> bool {
    rollout.current.as_ref() == Some(group) && !rollout.active_gates().is_empty()
}

/// Empty if there is no cluster to measure, as when the wave only removes the bundle.
fn filled_gates(
    fleet: &Fleet,
    name: &str,
    bundle: &Bundle,
    rollout: &Rollout,
    group: &WaveGroup,
    members: &Bits,
) -> Vec<MetricGate> {
    let mut clusters = bundle.gated_clusters(rollout, members);
    // A cluster with a head start runs another commit.
    clusters -= &rollout.turns.ahead.0;
    // A cluster that cannot try the release must not fail it. But a gate without any cluster would pass.
    let without_evidence = bundle.without_evidence();
    if !clusters.is_subset(&without_evidence) {
        clusters -= without_evidence;
    }
    // Cluster names are DNS labels, so they need no escaping.
    let names: Vec<&str> = clusters.iter().filter_map(|number| Some(fleet.names().get(&number)?.as_str())).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let (source, bundle) = name.split_once('/').unwrap_or_default();
    let values = [
        ("${clusters}", &*format!("(?:{})", names.join("|"))),
        ("${bundle}", bundle),
        ("${source}", source),
        ("${commit}", &rollout.commit),
        ("${group}", &group.group),
    ];
    let fill = |gate: &MetricGate| {
        let query = values.iter().fold(gate.query.clone(), |query, (name, value)| query.replace(name, value));
        MetricGate { query, ..gate.clone() }
    };
    rollout.policy.waves.get(group.wave as usize).into_iter().flat_map(|wave| &wave.metrics).map(fill).collect()
}

/// For a group that has passed. A known breach lasts until its own gate is measured within bounds, or is removed.
fn judge_later(
    check: &Check,
    measurements: &[Measurement],
    breaches: &mut BTreeMap<String, u32>,
    known: Option<&GateBreach>,
) -> Option<GateBreach> {
    let mut found = None;
    for (index, gate) in check.gates.iter().enumerate() {
        let own = measurements.get(index..).unwrap_or_default();
        match judge(std::slice::from_ref(gate), check.at_millis, own, breaches) {
            Some(GateVerdict::Passed { .. }) => {}
            _ if known.is_some_and(|known| known.gate == gate.name) => found = known.cloned(),
            Some(GateVerdict::Failed { reason }) if found.is_none() => {
                found = Some(GateBreach { gate: gate.name.clone(), reason })
            }
            _ => {}
        }
    }
    found
}

/// A failure outweighs missing data. `None` if a gate is out of bounds, but still within its `failureLimit`.
fn judge(
    gates: &[MetricGate],
    at_millis: u64,
    measurements: &[Measurement],
    breaches: &mut BTreeMap<String, u32>,
) -> Option<GateVerdict> {
    let (mut without_data, mut is_tolerating) = (None, false);
    let missing = Err("it was not measured".to_owned());
    for (at, gate) in gates.iter().enumerate() {
        let series = match measurements.get(at).unwrap_or(&missing) {
            Ok(series) => series,
            Err(reason) => {
                without_data.get_or_insert(format!("metric gate {:?}{GATE_ERROR}{reason}", gate.name));
                continue;
            }
        };
        let Some(breach) = series.iter().find_map(|series| describe_breach(gate, series)) else {
            breaches.remove(&gate.name);
            continue;
        };
        let count = breaches.entry(gate.name.clone()).or_default();
        *count += 1;
        if *count > gate.failure_limit {
            return Some(GateVerdict::Failed { reason: truncate_message(&breach) });
        }
        is_tolerating = true;
    }
    match without_data {
        Some(reason) => Some(GateVerdict::NoData { since_millis: at_millis, reason: truncate_message(&reason) }),
        None => (!is_tolerating).then_some(GateVerdict::Passed { at_millis }),
    }
}

fn describe_breach(gate: &MetricGate, Series { labels, value }: &Series) -> Option<String> {
    let below = gate.min.filter(|min| value < min).map(|min| format!("below min {min}"));
    let bound = below.or_else(|| gate.max.filter(|max| value > max).map(|max| format!("above max {max}")))?;
    let series = if labels.is_empty() { String::new() } else { format!("{GATE_SERIES}{labels}") };
    Some(format!("metric gate {:?} measured {value}, {bound}{series}", gate.name))
}
