//! Times the hints of a summary's errors against the rest of `GetSummary`. It runs in this process, so the reference
//! lacks the time for authorization, encoding and the network.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use hub_core::publish;
use hub_delivery::Bodies;
use hub_views::status::index::{Attribute, Filter, ReplicaChanges, StatusIndex};
use hub_views::status::{Connection, StatusSource};
use proto_model::{Digest, Health, ObjectProblem, Report, Sync};

use super::{PlannerBench, SOURCE, bundle};
use crate::figure::Figure;
use crate::show;
use crate::stats::Times;

const CLUSTERS: usize = 50_000;
const BUNDLES: usize = 20;
const ROUNDS: usize = 501;
/// A summary lists at most 20 errors.
const ERRORS: [usize; 3] = [1, 5, 20];
const CAUSE: &str = "hardware";
/// Each label with its number of values.
const LABELS: [(&str, usize); 8] = [
    ("env", 1),
    ("arch", 2),
    ("tier", 3),
    ("cloud", 5),
    ("region", 19),
    (CAUSE, 101),
    ("city", 997),
    ("store", CLUSTERS),
];

/// The reports of failing deployments, by cluster. Each cluster has at most one.
#[derive(Default)]
struct Failures(BTreeMap<String, Arc<Report>>);

impl Bodies for Failures {
    fn body(&self, _: &Digest) -> Option<Arc<[u8]>> {
        None
    }
}

impl StatusSource for Failures {
    fn connection(&self, _: &str) -> Option<Connection> {
        Some(Connection { connected: true, ..Connection::default() })
    }

    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.0.get(cluster).filter(|report| report.bundle == bundle).cloned()
    }
}

pub(crate) fn run() -> Result<()> {
    let mut bench = PlannerBench::new(CLUSTERS, BUNDLES)?;
    relabel(&mut bench)?;
    show(&[("clusters, bundles, labels", format!("{CLUSTERS}, {BUNDLES}, {}", LABELS.len()))]);
    let mut failures = Failures::default();
    let mut broken = 0;
    for errors in ERRORS {
        for number in broken..errors {
            break_bundle(&mut bench, &mut failures, number)?;
        }
        broken = errors;
        let mut index = StatusIndex::default();
        index.update(&bench.fleet, &failures, &ReplicaChanges::default());
        measure(&index, errors)?;
    }
    Ok(())
}

fn relabel(bench: &mut PlannerBench) -> Result<()> {
    let labels =
        |number: usize| BTreeMap::from(LABELS.map(|(key, values)| (key.to_owned(), (number % values).to_string())));
    let declared = bench.fleet.clusters().keys().cloned().zip((0..).map(labels)).collect();
    while let Some(command) = publish::declare(&bench.fleet, SOURCE, &declared) {
        bench.queue.push(command);
        bench.settle()?;
    }
    Ok(())
}

/// Makes a bundle fail on the hardware with the same number.
fn break_bundle(bench: &mut PlannerBench, failures: &mut Failures, number: usize) -> Result<()> {
    let name = bundle(number);
    let hardware = number.to_string();
    let state = bench.fleet.bundle(&name).context("no such bundle")?;
    for (cluster, known) in
        bench.fleet.clusters().iter().filter(|(_, known)| known.labels().get(CAUSE) == Some(&hardware))
    {
        let pair = state.released(known.number).context("no assignment")?;
        let report = Report {
            bundle: name.clone(),
            generation: known.generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync: Sync::Applied,
            health: Health::Degraded,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: vec![ObjectProblem::new(None, false, "exec format error".to_owned())],
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        };
        failures.0.insert(cluster.clone(), Arc::new(report.clone()));
        bench.queue.report(cluster.clone(), known.session_id(), report);
    }
    bench.settle()
}

fn measure(index: &StatusIndex, expected: usize) -> Result<()> {
    let filter = Filter::default();
    let mut summaries = Times::default();
    let mut searches = Times::default();
    // Alternate, so that both see the same machine load.
    for _ in 0..ROUNDS {
        let start = Instant::now();
        let selection = index.select(&filter);
        let (errors, _) = selection.errors();
        black_box(selection.total());
        summaries.push(start.elapsed());

        let start = Instant::now();
        let search = index.hint_search(&filter);
        let hints: Vec<_> = errors.iter().filter_map(|error| search.find(error)).collect();
        searches.push(start.elapsed());
        let correct = hints.iter().filter(|hint| matches!(hint.attribute, Attribute::Label { key: CAUSE, .. }));
        ensure!(correct.count() == expected, "expected {expected} hints at {CAUSE}: {hints:?}");
    }
    let measurement = format!("The hints, if the number of different errors is {expected}");
    Figure::of_times(measurement, &searches, &summaries, "for the rest of the summary").target(2.0).record();
    Ok(())
}
