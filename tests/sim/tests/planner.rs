//! Tests that incremental planning gives the same result as planning every bundle.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::leader::proposals::ProposalQueue;
use hub_core::planner;
use hub_core::planner::guard::Facts;
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::Command;
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::catalog::{Amount, Guard, GuardSpec};
use proto_model::annotations::Prune;
use proto_model::{Digest, GroupKind, Identity};
use roaring::RoaringBitmap;
use tests_sim::Rng;

const CLUSTERS: u64 = 6;
const BUNDLES: u64 = 5;

/// Objects by variant.
#[derive(Default)]
struct World(BTreeMap<Digest, Arc<Identities>>);

impl Facts for World {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.0.get(&pair.variant).cloned()
    }
}

impl World {
    /// Creates a variant with random objects from a small pool.
    fn variant(&mut self, rng: &mut Rng) -> Pair {
        let kind = if rng.chance(50) { "PersistentVolumeClaim" } else { "ConfigMap" };
        let first = rng.below(20);
        // Bundles often declare the same objects, which causes transfers.
        let objects = (first..first + rng.below(24)).map(|n| {
            let kind = GroupKind::of("v1", kind);
            let prunes = [Prune::Delete, Prune::First, Prune::Confirm, Prune::Keep];
            let prune = if rng.chance(30) { rng.pick(&prunes).copied().unwrap_or_default() } else { Prune::Delete };
            (Identity { kind, namespace: "shop".into(), name: format!("object-{n}") }, prune)
        });
        let objects = Identities { objects: objects.collect(), orphans: rng.chance(100), ..Identities::default() };
        let variant = Digest::of(format!("{objects:?}").as_bytes());
        // Some bodies are missing.
        if rng.chance(980) {
            self.0.insert(variant, Arc::new(objects));
        }
        Pair { variant, variables: Digest::default() }
    }
}

/// A policy that updates a few clusters at a time and continues after failures.
const PACED: &str = r#"{"waves": [{"take": 1}, {"maxConcurrent": 2}], "deadline": "1h", "onFailure": "continue"}"#;

fn head(rng: &mut Rng, world: &mut World, fleet: &Fleet, commit: u64) -> publish::Head {
    let mut bundles = BTreeMap::new();
    let paced: Arc<RolloutPolicySpec> = Arc::new(serde_json::from_str(PACED).unwrap());
    for n in 0..BUNDLES {
        let name = format!("main/b{n}");
        let known = fleet.bundles().get(&name);
        if rng.chance(150) {
            continue;
        }
        let mut goal: BTreeMap<Pair, RoaringBitmap> = BTreeMap::new();
        for cluster in fleet.clusters().values().map(|cluster| cluster.number) {
            let now = known.and_then(|bundle| fleet.goal(bundle, cluster));
            let pair = match now.filter(|_| rng.chance(700)) {
                Some(pair) => pair,
                None if rng.chance(200) => continue,
                None => world.variant(rng),
            };
            goal.entry(pair).or_default().insert(cluster);
        }
        let policy = rng.chance(500).then(|| Arc::clone(&paced));
        let objects = rng.chance(200).then(|| Amount::Count(rng.below(8)));
        let spec = GuardSpec { max_deleted_objects: objects, ..GuardSpec::default() };
        let guard = Guard::default().tightened(&spec);
        bundles.insert(
            name.clone(),
            publish::DesiredBundle {
                scope: None,
                path: name,
                guard,
                policy: policy.clone(),
                goal: goal.into_iter().collect(),
                site_dependencies: Vec::new(),
                depends_on: Vec::new(),
                keeps_stuck_pods: false,
                overrides: Vec::new(),
                stage: None,
                replaces: Vec::new(),
            },
        );
    }
    publish::Head {
        source: "main".into(),
        commit: format!("{commit:040x}"),
        catalog: Digest::of(&commit.to_be_bytes()),
        bundles,
        ..publish::Head::default()
    }
}

fn declared(rng: &mut Rng) -> BTreeMap<String, BTreeMap<String, String>> {
    let labels = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
    let names = (0..CLUSTERS).filter(|_| rng.chance(900));
    names.map(|n| (format!("c{n}"), labels.clone())).collect()
}

fn drain(queue: &mut ProposalQueue, fleet: &mut Fleet, world: &World, now: u64, context: &str) {
    let guard = Guard::default();
    let _ = queue.poll_timers(fleet, now, now);
    while let Some(next) = queue.next(fleet, world, &guard, now) {
        assert_eq!(next.invalid_moves, [], "{context}");
        fleet.apply(&next.entry).unwrap();
    }
    let everything = planner::plan(
        &mut planner::PlannerIndex::default(),
        fleet,
        world,
        &guard,
        queue.inputs(),
        fleet.bundles().keys(),
    );
    assert_eq!(
        everything.groups,
        [[]; 0],
        "{context}: the incremental planner is idle, but a full plan proposes moves"
    );
}

#[test]
fn incremental_plan_equals_full_plan() {
    for seed in 0..tests_sweep::sample_or_whole(2, tests_sweep::quick_or_full(20, 300)) {
        let mut rng = Rng::new(seed);
        let (mut world, mut fleet, mut queue) = (World::default(), Fleet::new("h"), ProposalQueue::new());
        let mut now = 1_700_000_000_000;
        queue.push(Command::Source {
            source: "main".into(),
            url: "/r".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        drain(&mut queue, &mut fleet, &world, now, "initial state");
        for step in 0..25 {
            now += rng.below(8 * 3_600_000);
            let context = format!("seed {seed}, step {step}");
            if rng.chance(250) {
                let declare = publish::declare(&fleet, "main", &declared(&mut rng));
                declare.into_iter().for_each(|command| queue.push(command));
            } else {
                let head = head(&mut rng, &mut world, &fleet, step);
                publish::publish(&fleet, &head).into_iter().for_each(|command| queue.push(command));
            }
            drain(&mut queue, &mut fleet, &world, now, &context);
        }
    }
}
