//! Decides when the leader measures a wave's metric gates, and what the measurements mean.
//!
//! The server asks [`GateScheduler::due`] for checks, runs their queries, and proposes the result of
//! [`GateScheduler::finish`]. The scheduler holds only what a new leader can do without: the time of the last check,
//! and how many measurements in a row were out of bounds.

mod response;

use std::collections::BTreeMap;

use hub_delivery::{Delivery, GateVerdict, GatedWave, MeasuredWave};
use hub_desired::source::catalog::spec::{MetricGate, PrometheusSpec};
use proto_model::report::truncate_message;
pub use response::{Measurement, Series, parse_response};

use crate::state::Fleet;
use crate::state::command::GateResult;
use crate::state::stored_text::{GATE_ERROR, GATE_SERIES};

/// The pause before a check that is early, because further clusters have been updated or have ended their soak.
const EARLY_CHECK_MILLIS: u64 = 2_000;

const BUNDLE: &str = "${bundle}";

/// One measurement of all gates of a wave.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    pub bundle: String,
    /// With the placeholders of their queries filled in.
    pub gates: Vec<(PrometheusSpec, MetricGate)>,
    wave: MeasuredWave,
}

/// An application, a release and the position of a wave.
type Key = (usize, usize, usize);

#[derive(Debug, Default)]
pub struct GateScheduler {
    waves: BTreeMap<Key, WaveChecks>,
}

#[derive(Debug, Default)]
struct WaveChecks {
    /// The fleet time of the last check, and what it was about.
    last: Option<(u64, MeasuredWave)>,
    is_in_flight: bool,
    /// By gate name, how many measurements in a row were out of bounds.
    breaches: BTreeMap<String, u32>,
}

impl GateScheduler {
    /// The checks to start at fleet time `now_millis`. A wave gets no other until its check is finished.
    pub fn due(&mut self, fleet: &Fleet, now_millis: u64) -> Vec<Check> {
        let waves =
            if fleet.recovery().is_none() { fleet.delivery().gated_waves(now_millis / 1_000) } else { Vec::new() };
        self.waves.retain(|own, checks| checks.is_in_flight || waves.iter().any(|wave| key(&wave.id) == *own));
        let mut due = Vec::new();
        for wave in waves {
            let checks = self.waves.entry(key(&wave.id)).or_default();
            if checks.is_due(&wave, now_millis) {
                checks.is_in_flight = true;
                checks.last = Some((now_millis, wave.id.clone()));
                due.push(Check { gates: filled_gates(fleet, &wave), bundle: wave.bundle, wave: wave.id });
            }
        }
        due
    }

    /// Takes one measurement for each of the check's gates. Returns the verdict if the log does not have it yet.
    pub fn finish(&mut self, fleet: &Fleet, check: Check, measurements: &[Measurement]) -> Option<GateResult> {
        let checks = self.waves.get_mut(&key(&check.wave))?;
        checks.is_in_flight = false;
        let verdict = judge(check.gates.iter().map(|(_, gate)| gate), measurements, &mut checks.breaches);
        let mut next = Delivery::clone(fleet.delivery());
        next.report_metrics(&check.wave, &verdict);
        let is_new = !next.rows_since(fleet.delivery()).is_empty();
        is_new.then_some(GateResult { bundle: check.bundle, wave: check.wave, verdict })
    }
}

impl WaveChecks {
    fn is_due(&self, wave: &GatedWave, now_millis: u64) -> bool {
        let Some((last_millis, measured)) = &self.last else { return true };
        let interval_secs = wave.gates.iter().map(|(server, _)| server.interval.secs).min().unwrap_or(1);
        !self.is_in_flight
            && (last_millis + interval_secs * 1_000 <= now_millis
                || *measured != wave.id && last_millis + EARLY_CHECK_MILLIS <= now_millis)
    }
}

fn key(wave: &MeasuredWave) -> Key {
    (wave.app, wave.release, wave.wave)
}

/// A query with `${bundle}` is asked for each bundle of the application. Empty if there is no cluster to measure, as
/// when the wave only removes the bundle.
fn filled_gates(fleet: &Fleet, wave: &GatedWave) -> Vec<(PrometheusSpec, MetricGate)> {
    // Cluster names are DNS labels, so they need no escaping.
    let names: Vec<&str> =
        wave.clusters.iter().filter_map(|number| Some(fleet.names().get(&number)?.as_str())).collect();
    let clusters = format!("(?:{})", names.join("|"));
    let mut filled = Vec::new();
    for (server, gate) in &wave.gates {
        let count = if gate.query.contains(BUNDLE) { wave.members.len() } else { 1 };
        for (source, bundle) in wave.members.iter().take(count).filter_map(|name| name.split_once('/')) {
            let values = [
                ("${clusters}", &*clusters),
                (BUNDLE, bundle),
                ("${source}", source),
                ("${commit}", &wave.commit),
                ("${group}", &wave.group),
            ];
            let query = values.iter().fold(gate.query.clone(), |query, (name, value)| query.replace(name, value));
            let name = if count > 1 { format!("{} of {bundle}", gate.name) } else { gate.name.clone() };
            filled.push((server.clone(), MetricGate { name, query, ..gate.clone() }));
        }
    }
    filled
}

/// A failure outweighs missing data.
fn judge<'a>(
    gates: impl Iterator<Item = &'a MetricGate>,
    measurements: &[Measurement],
    breaches: &mut BTreeMap<String, u32>,
) -> GateVerdict {
    let (mut without_data, mut is_tolerating) = (None, false);
    let missing = Err("it was not measured".to_owned());
    for (at, gate) in gates.enumerate() {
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
            return GateVerdict::Failed(truncate_message(&breach));
        }
        is_tolerating = true;
    }
    match without_data {
        Some(reason) => GateVerdict::NoData(truncate_message(&reason)),
        None if is_tolerating => GateVerdict::Tolerated,
        None => GateVerdict::Passed,
    }
}

fn describe_breach(gate: &MetricGate, Series { labels, value }: &Series) -> Option<String> {
    let below = gate.min.filter(|min| value < min).map(|min| format!("below min {min}"));
    let bound = below.or_else(|| gate.max.filter(|max| value > max).map(|max| format!("above max {max}")))?;
    let series = if labels.is_empty() { String::new() } else { format!("{GATE_SERIES}{labels}") };
    Some(format!("metric gate {:?} measured {value}, {bound}{series}", gate.name))
}
