//! Compares a converted state with the old one. It reads that from the stored form, without the code of the conversion.

use std::collections::BTreeMap;

use hub_delivery::{Delivery, Row};
use hub_desired::goal::{Bits, Pair};
use hub_migrate::OldFleet;
use hub_releases::facts::{Cause, Cluster, places};
use proto_model::Permit;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// By the name of the bundle and the cluster: the pair, the permit and the generation.
type Entries = BTreeMap<(String, Cluster), (Option<Pair>, Permit, u64)>;

#[derive(Deserialize)]
struct StoredFleet {
    bundles: BTreeMap<String, StoredBundle>,
    pairs: StoredPairs,
}

#[derive(Deserialize)]
struct StoredPairs {
    by_number: BTreeMap<u32, Pair>,
}

#[derive(Deserialize)]
struct StoredBundle {
    assigned: BTreeMap<Cluster, u32>,
    removing: Bits,
    permits: BTreeMap<Cluster, Permit>,
    /// The generations of the entries without a report, and of those with one.
    unseen: BTreeMap<Cluster, u64>,
    #[serde(default)]
    told: BTreeMap<Cluster, u64>,
    declared: bool,
    goal: BTreeMap<Cluster, u32>,
    pinned: Option<IgnoredAny>,
    rollout: Option<StoredRollout>,
}

#[derive(Deserialize)]
struct StoredRollout {
    number: u64,
}

/// Returns the converted state, once it has passed all checks.
pub fn convert_and_check(old: &OldFleet) -> Delivery {
    let mut snapshot = Vec::new();
    old.write(&mut snapshot).unwrap();
    let delivery = old.delivery();
    let stored: StoredFleet = ciborium::from_reader(&snapshot[1..]).unwrap();
    assert_eq!(new_entries(&delivery), old_entries(&stored));
    assert_decisions_are_kept(&stored, &delivery);
    assert_rules_know_entries(&delivery);
    assert!(reloaded(&delivery) == delivery, "the state does not survive its rows");
    // One replica has replayed the log, and another has started from a snapshot.
    assert!(OldFleet::read(&mut snapshot.as_slice()).unwrap().delivery() == delivery, "the replicas differ");
    delivery
}

/// The state of a replica that has stored a snapshot of this one.
#[must_use]
pub fn reloaded(delivery: &Delivery) -> Delivery {
    let mut bytes = Vec::new();
    ciborium::into_writer(&delivery.rows_since(&Delivery::default()), &mut bytes).unwrap();
    let mut replica = Delivery::default();
    ciborium::from_reader::<Vec<Row>, _>(bytes.as_slice()).unwrap().iter().for_each(|row| replica.store(row));
    replica
}

fn old_entries(fleet: &StoredFleet) -> Entries {
    let mut all = Entries::new();
    for (name, bundle) in &fleet.bundles {
        for cluster in bundle.assigned.keys().copied().chain(&bundle.removing.0) {
            let pair = bundle.assigned.get(&cluster).map(|number| fleet.pairs.by_number[number]);
            let permit = bundle.permits.get(&cluster).cloned().unwrap_or_default();
            let generation = bundle.unseen.get(&cluster).or(bundle.told.get(&cluster)).copied().unwrap_or(0);
            all.insert((name.clone(), cluster), (pair, permit, generation));
        }
    }
    all
}

fn new_entries(delivery: &Delivery) -> Entries {
    let mut all = Entries::new();
    for (name, entries) in delivery.bundles.values().flat_map(|bundle| &bundle.entries) {
        for (cluster, generation) in &entries.generations {
            all.insert((name.clone(), *cluster), (entries.pair(*cluster), entries.permit(*cluster), *generation));
        }
    }
    all
}

/// Each bundle's goal is in one of its releases, and its pin and its rollout are still there.
fn assert_decisions_are_kept(fleet: &StoredFleet, delivery: &Delivery) {
    for (name, old) in fleet.bundles.iter().filter(|(_, old)| old.declared && !old.goal.is_empty()) {
        let bundle = delivery.named(name).unwrap_or_else(|| panic!("{name} is gone"));
        let Some(home) = bundle.spec.home.filter(|_| bundle.spec.name == *name) else { continue };
        let app = &delivery.rules.applications[home.app];
        for (cluster, number) in &old.goal {
            let (pair, place) =
                (fleet.pairs.by_number[number], places::find(app.deployments.stage.get(&home.stage), *cluster));
            let mut goals = bundle.goals.values().map(|goal| place.and_then(|place| goal.get(place)));
            assert!(
                goals.any(|own| own == Some(pair)) || bundle.wanted.get(*cluster) == Some(pair),
                "{name} in {cluster}"
            );
        }
        let mut stops = app.header.stops.iter().filter(|stop| stop.stage == home.stage && stop.lifted_from.is_none());
        let is_pinned = stops.any(|stop| matches!(stop.cause, Cause::Person { .. }));
        assert!(is_pinned || old.pinned.is_none(), "{name} has lost its pin");
        let numbers = Vec::from_iter(delivery.records[&home.app].rollouts_of(home.stage).map(|rollout| rollout.number));
        assert!(old.rollout.as_ref().is_none_or(|old| numbers.contains(&old.number)), "{name} has lost its rollout");
    }
}

/// Otherwise a move of another stage would change the entry.
fn assert_rules_know_entries(delivery: &Delivery) {
    for bundle in delivery.bundles.values() {
        let Some(home) = bundle.spec.home else { continue };
        let deployments = &delivery.rules.applications[home.app].deployments;
        let own = deployments.stage.get(&home.stage);
        assert!(bundle.assigned().is_subset(&places::clusters_of(own)), "{} lacks a place", bundle.spec.name);
        for place in own {
            let pair = deployments.runs.key_of(place).and_then(|version| bundle.goal(version.content, place));
            assert_eq!(pair, bundle.released(places::cluster_of(place)), "{} in {place}", bundle.spec.name);
        }
    }
}
