//! Injects random faults, then checks that the cluster converges and that unmanaged objects are unchanged.

use std::collections::BTreeSet;

use proto_model::variant::Settings;
use proto_model::{Health, Permit, Sync};
use serde_json::Value as Json;

use super::fake::{World, config, failure, manifest};
use crate::agent::Event;
use crate::limits;
use crate::port::Reason;

/// A small deterministic random number generator.
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

pub(super) const BUNDLES: [&str; 3] = ["main/one", "main/two", "main/three"];

pub(super) fn content(rng: &mut Rng, bundle: usize) -> Vec<Json> {
    let mut objects = Vec::new();
    for n in 0..6 {
        if rng.roll(2) == 0 {
            objects.push(config(&format!("b{bundle}-{n}"), &rng.roll(3).to_string()));
        }
    }
    if rng.roll(3) == 0 {
        objects.push(manifest("v1", "Namespace", "common"));
    }
    objects
}

pub(super) fn permit_all() -> Permit {
    let namespace = proto_model::GroupKind::of("v1", "Namespace");
    Permit { deletions: 100, protected: BTreeSet::from([namespace]), ..Permit::default() }
}

pub(super) fn inject_fault(world: &mut World, rng: &mut Rng) {
    let ours: Vec<String> = world.objects.keys().map(|identity| identity.name.clone()).collect();
    let ours: Vec<String> = ours.into_iter().filter(|name| name.starts_with('b')).collect();
    let one = (!ours.is_empty()).then(|| ours[rng.roll(ours.len() as u64) as usize].clone());
    match (rng.roll(11), one) {
        (0, Some(name)) => world.drift(&name),
        (1, Some(name)) => world.destroy(&name),
        (2, _) => {
            let parts = ["apply", "get", "delete", "discover", "common", "dry-run", "contents of"];
            let reasons = [
                Reason::Server,
                Reason::Conflict,
                Reason::Unreachable,
                Reason::Throttled,
                Reason::Invalid,
                Reason::Webhook,
            ];
            let reason = reasons[rng.roll(reasons.len() as u64) as usize];
            let part = parts[rng.roll(parts.len() as u64) as usize];
            world.failures.insert(part.into(), failure(reason, "injected fault"));
        }
        (3, _) => world.failures.clear(),
        (4, _) => world.stores_fail = !world.stores_fail,
        (5, _) => {
            world.restart();
            world.connect();
        }
        (6, _) => {
            world.step(Event::Lease(false));
            world.advance(rng.roll(5_000));
            world.step(Event::Lease(true));
            world.connect();
        }
        (7, _) => {
            world.step(Event::Disconnected);
            world.advance(rng.roll(5_000));
            world.connect();
        }
        (8, _) => {
            let was_full = world.full.is_some();
            world.full = (!was_full).then(|| format!("bundle/{}", BUNDLES[rng.roll(BUNDLES.len() as u64) as usize]));
        }
        (9, _) => world.is_response_lost = true,
        _ => world.advance(rng.roll(20_000)),
    }
}

/// Clears all faults and resends the assignments, as the hub would.
pub(super) fn heal(world: &mut World, wanted: &[Vec<Json>]) {
    world.failures.clear();
    world.stores_fail = false;
    world.full = None;
    world.is_response_lost = false;
    world.step(Event::Disconnected);
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    world.connect();
    let bundles: Vec<(&str, &[Json])> =
        BUNDLES.iter().zip(wanted).map(|(name, objects)| (*name, objects.as_slice())).collect();
    world.resend(&bundles, permit_all());
    for _ in 0..4 {
        world.advance(limits::CONFLICT_WINDOW_MILLIS);
    }
}

fn run(seed: u64) {
    let mut rng = Rng(seed);
    let mut world = World::new();
    world.is_batched = seed % 2 == 1;
    world.put(config("foreign", "theirs"));
    let mut wanted: Vec<Vec<Json>> = vec![Vec::new(); BUNDLES.len()];
    for _ in 0..40 {
        if rng.roll(3) == 0 {
            let which = rng.roll(BUNDLES.len() as u64) as usize;
            wanted[which] = content(&mut rng, which);
            let settings = Settings { skips_preflight: seed % 4 >= 2 && rng.roll(4) > 0, ..Settings::default() };
            world.assign_with(BUNDLES[which], settings, &wanted[which], permit_all());
        }
        inject_fault(&mut world, &mut rng);
    }
    heal(&mut world, &wanted);
    let actual: BTreeSet<String> = world.objects.keys().map(ToString::to_string).collect();
    let mut expected: BTreeSet<String> =
        wanted.iter().flatten().map(|one| proto_model::object::identity(one).unwrap().to_string()).collect();
    expected.insert("ConfigMap shop/foreign".into());
    assert_eq!(actual, expected, "seed {seed}");
    for bundle in BUNDLES {
        let report = world.report(bundle);
        let state = (report.sync, report.health, report.drifted);
        assert_eq!(state, (Sync::Applied, Health::Healthy, false), "seed {seed} {bundle}");
    }
    for object in wanted.iter().flatten().filter(|one| one["kind"] == "ConfigMap") {
        let name = object["metadata"]["name"].as_str().unwrap();
        let found = world.object_mut(name).manifest["data"].clone();
        assert_eq!(found, object["data"], "seed {seed} {name}");
    }
    assert_eq!(world.object_mut("foreign").manifest["data"]["value"], "theirs");
}

#[test]
fn converges_after_random_faults() {
    for seed in 0..tests_sweep::sample_or_whole(20, 200) {
        run(seed);
    }
}
