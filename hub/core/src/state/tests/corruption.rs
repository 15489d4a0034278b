//! Property tests: a damaged entry or snapshot is either rejected or valid, and never causes a panic.

use proptest::prelude::*;

use super::*;

/// A hub with varied state, and entries that apply to it.
fn hub() -> (Hub, Vec<Entry>) {
    let mut hub = Hub::new(&["a", "b"]);
    let pairs = [3, 1].map(|count| hub.facts.variant("ConfigMap", &names(count)));
    hub.publish("c1", &[("web", pairs[0])]);
    hub.report("a", "web", 1, Some(pairs[0]));
    let admits = Token { names: vec!["*".into()], ..token(9) };
    apply(&mut hub.fleet, Command::Token(admits)).unwrap();
    let mut entries = Vec::new();
    let mut fleet = hub.fleet.clone();
    let mut commands = hub.commands("c2", &[("web", pairs[1])], &["a", "b"]);
    commands.push(Command::Enrol { cluster: "c".into(), token: "t".into(), key: Digest([1; 32]) });
    commands.push(Command::Attach {
        cluster: "c".into(),
        session: 1,
        presented: 0,
        uid: "u".into(),
        incarnation: 0,
        backend: <_>::default(),
    });
    commands.push(operator("r", OperatorAction::ReplaceCluster("a".into())));
    let moves = command::BundleMoves {
        bundle: "main/web".into(),
        clusters: Bits([0, 1].into()),
        permits: vec![(0, proto_model::Permit { deletions: 2, ..Default::default() }, 2)],
        held: vec![(4, Bits([1].into()))],
        keeps_objects: Bits([1].into()),
        transfers: Bits([0].into()),
        new_owners: [("main/web".into(), Bits([0].into()))].into(),
        orphans: Bits([0].into()),
        fallbacks: Vec::new(),
        steps: vec![crate::state::rollout::Step::End],
        causes: vec![(7, proto_model::failure::Failure::Offline.into())],
        head_starts: Bits([1].into()),
        recalls: Bits([1].into()),
        parks: Bits([1].into()),
        withdrawn_in: Some("main/web".into()),
    };
    commands.push(Command::Move(moves));
    for command in commands {
        let entry = Entry { parent: fleet.revision(), at_unix_millis: 7, commands: vec![command] };
        fleet.apply(&entry).unwrap();
        entries.push(entry);
    }
    (hub, entries)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn damaged_entry_is_rejected_or_valid(
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        cut in any::<Option<prop::sample::Index>>(),
    ) {
        let (hub, entries) = hub();
        let mut fleet = hub.fleet;
        for entry in entries {
            let mut bytes = entry.encode();
            let place = at.index(bytes.len());
            bytes[place] = byte;
            if let Some(cut) = &cut {
                bytes.truncate(cut.index(bytes.len()));
            }
            if let Ok(read) = Entry::decode(&bytes) {
                prop_assert_eq!(&Entry::decode(&read.encode()).unwrap(), &read);
                let mut damaged = fleet.clone();
                let before = damaged.clone();
                if damaged.apply(&read).is_err() {
                    prop_assert_eq!(&damaged, &before, "a refused entry changed the state");
                }
            }
            fleet.apply(&entry).unwrap();
        }
    }

    #[test]
    fn damaged_snapshot_is_rejected_or_valid(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let (hub, entries) = hub();
        let mut bytes = hub.fleet.encode();
        let place = at.index(bytes.len());
        bytes[place] = byte;
        if let Ok(mut read) = Fleet::decode(&bytes) {
            for entry in entries {
                let _ = read.apply(&entry);
            }
            let clusters: Vec<Cluster> = read.clusters().values().cloned().collect();
            for cluster in clusters {
                let _ = crate::sync::session::Target::of(&read, &cluster, |_| None);
            }
            let _ = crate::planner::plan(&mut crate::planner::PlannerIndex::default(), &read, &hub.facts, &Guard::default(), &crate::planner::PlannerInputs::default(), read.bundles().keys());
        }
    }
}
