//! Queue of watch events for the event loop. Events are coalesced per object, so its size is bounded by the number of
//! objects.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use proto_model::{GroupKind, Identity};
use spoke_core::port::{Observation, Sink};
use tokio::sync::Notify;

/// Keeps only the newest event of each object, at the position of the object's first event since the last relist. For a
/// deleted object the last state before deletion is kept too, because a Job can finish and be cleaned up immediately. A
/// relist drops the queued events of its kind.
#[derive(Debug, Default)]
struct Queue {
    next: u64,
    items: BTreeMap<u64, Item>,
    positions: HashMap<Identity, u64>,
}

#[derive(Debug)]
struct Item {
    before_deletion: Option<Observation>,
    latest: Observation,
}

impl Queue {
    fn push(&mut self, observation: Observation) {
        let identity = match &observation {
            Observation::Seen(live) => Some(&live.identity),
            Observation::Gone { identity, .. } => Some(identity),
            Observation::Restarted(kind) => {
                self.remove_kind(&kind.kind);
                None
            }
            Observation::Listed(_) | Observation::Lost { .. } => None,
        };
        let position = match identity {
            Some(identity) => *self.positions.entry(identity.clone()).or_insert(self.next),
            None => self.next,
        };
        if position == self.next {
            self.next += 1;
        }
        let old = self.items.remove(&position);
        let before = match &observation {
            Observation::Gone { .. } => old.map(|old| match old.latest {
                Observation::Seen(live) => Some(Observation::Seen(live)),
                _ => old.before_deletion,
            }),
            _ => old.map(|old| old.before_deletion),
        };
        self.items.insert(position, Item { before_deletion: before.flatten(), latest: observation });
    }

    fn remove_kind(&mut self, kind: &GroupKind) {
        self.items.retain(|_, item| match &item.latest {
            Observation::Seen(live) => live.identity.kind != *kind,
            Observation::Gone { identity, .. } => identity.kind != *kind,
            Observation::Listed(one) | Observation::Restarted(one) => one.kind != *kind,
            Observation::Lost { kind: one, .. } => one.kind != *kind,
        });
        self.positions.retain(|identity, _| identity.kind != *kind);
    }

    fn pop(&mut self) -> Option<Observation> {
        let mut first = self.items.first_entry()?;
        if let Some(before) = first.get_mut().before_deletion.take() {
            return Some(before);
        }
        let observation = first.remove().latest;
        match &observation {
            Observation::Seen(live) => self.positions.remove(&live.identity),
            Observation::Gone { identity, .. } => self.positions.remove(identity),
            _ => None,
        };
        Some(observation)
    }
}

#[derive(Debug, Default)]
pub(crate) struct WatchQueue {
    queue: Mutex<Queue>,
    notify: Notify,
}

impl WatchQueue {
    /// Returns a sink that pushes watch events to this queue.
    pub(crate) fn sink(self: &Arc<Self>) -> Sink {
        let watch_queue = Arc::clone(self);
        Arc::new(move |observation| {
            watch_queue.queue.lock().push(observation);
            watch_queue.notify.notify_one();
        })
    }

    /// Waits for at least one observation and returns at most `max`.
    pub(crate) async fn next(&self, max: usize) -> Vec<Observation> {
        loop {
            {
                let mut queue = self.queue.lock();
                let taken: Vec<_> = std::iter::from_fn(|| queue.pop()).take(max).collect();
                if !taken.is_empty() {
                    return taken;
                }
            }
            self.notify.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use spoke_core::port::{Kind, Live};

    use super::*;

    fn kind(name: &str) -> Kind {
        Kind { kind: GroupKind { group: String::new(), kind: name.into() }, version: "v1".into() }
    }

    fn seen(of: &str, name: &str, version: u32) -> Observation {
        let metadata = json!({"name": name, "uid": "u", "resourceVersion": version.to_string()});
        Observation::Seen(Live::read(&kind(of), &metadata, None))
    }

    fn gone(of: &str, name: &str) -> Observation {
        let Observation::Seen(live) = seen(of, name, 0) else { unreachable!() };
        Observation::Gone { identity: live.identity, uid: "u".into() }
    }

    fn coalesce(observations: Vec<Observation>) -> Vec<Observation> {
        let mut queue = Queue::default();
        observations.into_iter().for_each(|one| queue.push(one));
        let out = std::iter::from_fn(|| queue.pop()).collect();
        assert!(queue.positions.is_empty());
        out
    }

    #[test]
    fn keeps_newest_event_per_object() {
        let out = coalesce(vec![
            seen("ConfigMap", "a", 1),
            seen("ConfigMap", "b", 1),
            seen("ConfigMap", "a", 2),
            gone("ConfigMap", "b"),
        ]);
        assert_eq!(out, [seen("ConfigMap", "a", 2), seen("ConfigMap", "b", 1), gone("ConfigMap", "b")]);
    }

    #[test]
    fn keeps_last_state_before_deletion() {
        let of = |version| seen("Job", "a", version);
        let out = coalesce(vec![of(1), of(2), gone("Job", "a"), of(3), gone("Job", "a"), of(4)]);
        assert_eq!(out, [of(3), of(4)]);
        let out = coalesce(vec![of(1), gone("Job", "a"), gone("Job", "a")]);
        assert_eq!(out, [of(1), gone("Job", "a")]);
    }

    #[test]
    fn relist_keeps_objects_seen_during_it() {
        let (restarted, listed) = (Observation::Restarted(kind("ConfigMap")), Observation::Listed(kind("ConfigMap")));
        let out = coalesce(vec![
            seen("ConfigMap", "a", 1),
            seen("Secret", "a", 1),
            gone("ConfigMap", "b"),
            restarted.clone(),
            seen("ConfigMap", "a", 2),
            listed.clone(),
            seen("ConfigMap", "a", 3),
        ]);
        // The object must come after the restart, or it would count as deleted.
        assert_eq!(out, [seen("Secret", "a", 1), restarted, seen("ConfigMap", "a", 3), listed]);
    }

    #[test]
    fn size_is_bounded_by_number_of_objects() {
        let mut queue = Queue::default();
        for version in 0..10_000 {
            queue.push(seen("ConfigMap", &format!("c{}", version % 7), version));
            if version % 100 == 0 {
                queue.push(Observation::Restarted(kind("ConfigMap")));
                queue.push(Observation::Listed(kind("ConfigMap")));
            }
        }
        assert!(queue.items.len() <= 9, "{}", queue.items.len());
    }
}
