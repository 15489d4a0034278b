//! Property tests: a damaged entry or snapshot is either rejected or valid, and storing it never causes a panic.

use proptest::prelude::*;

use crate::hub::*;

/// A hub with varied state, and entries that apply to it.
fn hub() -> (Hub, Vec<Entry>) {
    let (mut hub, _) = Hub::running(CANARY);
    let (before, pair) = (hub.fleet.clone(), hub.variant("ConfigMap", &names(3)));
    hub.queue.push(operator("r", OperatorAction::ReplaceCluster("a".into())));
    hub.queue_publish("c2", &[("web", pair)], &["a", "b"]);
    [enrol("d"), attach("d", 1)].into_iter().for_each(|command| hub.queue.push(command));
    let mut entries = Vec::new();
    while let Some(next) = hub.next() {
        hub.fleet.apply(&next.entry).unwrap();
        entries.push(next.entry);
    }
    hub.fleet = before;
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
                    }
    }
}
