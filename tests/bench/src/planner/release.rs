//! Times planning and status during one release of every bundle: an approval, a canary, a tenth and the rest.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::inputs::PlannerInputs;
use hub_core::state::command::{Command, OperatorAction, OperatorRequest, RolloutAction};
use hub_delivery::Bodies;
use hub_delivery::facts::Bundle;
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Watch};
use hub_views::status::index::{ReplicaChanges, StatusIndex};
use hub_views::status::{Connection, StatusSource};
use proto_model::Digest;

use super::{PlannerBench, bundle};
use crate::figure::Figure;

const CLUSTERS: usize = 10_000;
const WATCHED_BUNDLES: usize = 30;
const COVERED_BUNDLES: usize = 3;
const COMPARISON_ROUNDS: usize = 5;
/// The reports of each bundle between two updates of the status index.
const REPORTS_PER_ROUND: usize = 100;
const POLICY: &str =
    r#"{"deadline": "24h", "waves": [{"take": 1, "approval": "required"}, {"take": "10%"}, {"maxConcurrent": "25%"}]}"#;

impl Bodies for PlannerBench {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.facts.body(digest)
    }
}

impl StatusSource for PlannerBench {
    fn connection(&self, _: &str) -> Option<Connection> {
        Some(Connection { connected: true, ..Connection::default() })
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.queue.inputs().clone()
    }
}

#[derive(Default)]
struct Costs {
    planning: Duration,
    applying: Duration,
    index: Duration,
}

impl Costs {
    fn add_round(&mut self, bench: &mut PlannerBench, index: &mut StatusIndex) -> Result<()> {
        let applying = bench.applying;
        self.planning += bench.tick()?;
        self.applying += bench.applying.saturating_sub(applying);

        let start = Instant::now();
        index.update(&bench.fleet, bench, &ReplicaChanges::default());
        index.update_rollouts(bench);
        self.index += start.elapsed();
        Ok(())
    }
}

/// Releases the first `released` of the bundles.
fn release(bundles: usize, released: usize, edit: impl FnOnce(&mut RolloutPolicySpec)) -> Result<Costs> {
    let mut bench = PlannerBench::new(CLUSTERS, bundles)?;
    let mut policy = serde_json::from_str(POLICY).context("the policy")?;
    edit(&mut policy);
    bench.released = released;
    let mut index = StatusIndex::default();
    index.update(&bench.fleet, &bench, &ReplicaChanges::default());
    let mut costs = Costs::default();
    bench.publish("after", bench.after, Some(Arc::new(policy)));
    costs.add_round(&mut bench, &mut index)?;
    for name in (0..released).map(bundle) {
        let action = RolloutAction::Approve { commit: None, wave: None };
        let action = OperatorAction::Rollout { bundle: name.clone(), goal: None, action };
        bench.queue.push(Command::Operator(OperatorRequest {
            groups: Vec::new(),
            request: name,
            actor: "bench".into(),
            reason: String::new(),
            action,
            answer: None,
        }));
    }
    costs.add_round(&mut bench, &mut index)?;
    while !bench.updating_clusters(&bundle(0)).is_empty() {
        for name in (0..released).map(bundle) {
            let reporting = bench.updating_clusters(&name).iter().take(REPORTS_PER_ROUND).collect();
            bench.report_healthy(&name, &reporting, bench.after)?;
        }
        costs.add_round(&mut bench, &mut index)?;
    }
    let is_current =
        |known: &Bundle| known.entries.values().all(|own| own.released.differences(&known.wanted).is_empty());
    ensure!(bench.fleet.bundles().all(|(_, known)| is_current(known)), "the release did not reach every cluster");
    Ok(costs)
}

/// Compares one bundle's rollout with and without `watch: all`, in alternating runs.
pub(crate) fn run_watching() -> Result<()> {
    let mut fastest = [Duration::MAX; 2];
    for _ in 0..COMPARISON_ROUNDS {
        for (fastest, watch) in fastest.iter_mut().zip([None, Some(Watch::All)]) {
            let costs = release(WATCHED_BUNDLES, 1, |policy| policy.watch = watch)?;
            *fastest = (costs.planning + costs.applying + costs.index).min(*fastest);
        }
    }
    compare("Planning, applying and indexing one rollout with `watch: all`", fastest);
    Ok(())
}

/// Compares the planning of a release with and without `cover`, in alternating runs.
pub(crate) fn run_covering() -> Result<()> {
    let mut fastest = [Duration::MAX; 2];
    for _ in 0..COMPARISON_ROUNDS {
        for (fastest, cover) in fastest.iter_mut().zip([None, Some(vec!["tier".to_owned(), "region".to_owned()])]) {
            *fastest = release(COVERED_BUNDLES, COVERED_BUNDLES, |policy| policy.waves[0].cover = cover)?
                .planning
                .min(*fastest);
        }
    }
    compare("Planning a release of three bundles with `cover` for two labels", fastest);
    Ok(())
}

fn compare(measurement: &str, [without, with]: [Duration; 2]) {
    Figure::of_times(measurement, &with.into(), &without.into(), "without it").target(1.1).record();
}
