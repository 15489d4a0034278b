//! Tests that truncated, corrupt or swapped ledger records never cause a panic or a deletion.

use proptest::prelude::*;
use proto_model::variant::Settings;
use serde_json::json;

use super::fake::{World, config, manifest};
use crate::agent::Event;

#[derive(Clone, Debug)]
enum Corruption {
    Cut(usize),
    Flip(usize, u8),
    Insert(usize, Vec<u8>),
    Repeat,
    Replace(Vec<u8>),
    Lose,
}

fn corruption() -> impl Strategy<Value = Corruption> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..40);
    prop_oneof![
        any::<usize>().prop_map(Corruption::Cut),
        (any::<usize>(), 1..=u8::MAX).prop_map(|(at, by)| Corruption::Flip(at, by)),
        (any::<usize>(), bytes()).prop_map(|(at, data)| Corruption::Insert(at, data)),
        Just(Corruption::Repeat),
        bytes().prop_map(Corruption::Replace),
        Just(Corruption::Lose),
    ]
}

fn corrupt(mut bytes: Vec<u8>, corruption: &Corruption) -> Option<Vec<u8>> {
    let at = |place: usize, bytes: &[u8]| place.checked_rem(bytes.len()).unwrap_or(0);
    match corruption {
        Corruption::Cut(place) => bytes.truncate(at(*place, &bytes)),
        Corruption::Flip(place, by) => {
            let place = at(*place, &bytes);
            if let Some(byte) = bytes.get_mut(place) {
                *byte ^= by;
            }
        }
        Corruption::Insert(place, data) => {
            let place = at(*place, &bytes);
            bytes.splice(place..place, data.iter().copied());
        }
        Corruption::Repeat => bytes.extend(bytes.clone()),
        Corruption::Replace(data) => bytes.clone_from(data),
        Corruption::Lose => return None,
    }
    Some(bytes)
}

/// Returns a spoke with two bundles and several kinds. One bundle is being removed.
fn populated_world() -> World {
    let mut world = World::new();
    let settings = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let mut job = manifest("batch/v1", "Job", "j");
    job["spec"] = json!({"text": "ü\n\u{1}"});
    world.assign("main/web", settings, &[config("a", "1"), job, manifest("v1", "Namespace", "shop")]);
    world.assign("main/db", Settings::default(), &[config("b", "1")]);
    world.remove("main/db", super::fake::permit(0));
    world
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tests_sweep::sample_or_whole(40, 400)))]

    #[test]
    fn corrupt_records_cause_no_panic_or_deletion(
        corruptions in proptest::collection::vec((any::<usize>(), corruption()), 1..4),
        swap in any::<bool>(),
    ) {
        let mut world = populated_world();
        let keys: Vec<String> = world.records.keys().cloned().collect();
        for (place, corruption) in &corruptions {
            let key = &keys[place % keys.len()];
            let Some(bytes) = world.records.remove(key) else { continue };
            if let Some(bytes) = corrupt(bytes, corruption) {
                world.records.insert(key.clone(), bytes);
            }
        }
        if swap && world.records.len() > 1 {
            let some: Vec<String> = world.records.keys().take(2).cloned().collect();
            let (one, two) = (world.records[&some[0]].clone(), world.records[&some[1]].clone());
            world.records.insert(some[0].clone(), two);
            world.records.insert(some[1].clone(), one);
        }
        let before: Vec<_> = world.objects.keys().cloned().collect();
        world.restart();
        world.connect();
        world.advance(120_000);
        world.step(Event::Lease(false));
        world.step(Event::Lease(true));
        world.advance(60_000);
        let halts = world.log().into_iter().filter(|line| line.starts_with("halt: "));
        for line in halts {
            let is_unreadable = line.starts_with("halt: the ledger of this cluster cannot be read")
                || line.starts_with("halt: cannot read the inventory of bundle");
            prop_assert!(is_unreadable && line.contains("drover-system"), "{line}");
        }
        // No assignment permits a deletion, and corruption must not either.
        let after: Vec<_> = world.objects.keys().cloned().collect();
        prop_assert!(before.iter().all(|one| after.contains(one)), "{before:?} -> {after:?}");
    }

    #[test]
    fn truncated_root_halts_the_spoke(place in any::<usize>()) {
        let mut world = populated_world();
        let root = world.records["ledger"].clone();
        world.records.insert("ledger".into(), root[..place % root.len()].to_vec());
        world.restart();
        world.connect();
        world.advance(60_000);
        let log = world.log();
        prop_assert_eq!(log.len(), 2, "{:?}", log);
        prop_assert!(log[1].starts_with("halt: the ledger of this cluster cannot be read"), "{}", log[1]);
        prop_assert!(log[1].contains("restore the records in namespace drover-system"), "{}", log[1]);
    }
}
