//! Wakes the streams of the clusters that the log has changed, and those of a rollback first.
//!
//! A woken stream cannot overtake others in the runtime's queue. So the backlog stays here, and the queue stays short.

use std::sync::Arc;

use hub_core::state::Fleet;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;

use super::SpokeServer;
use crate::storage::FleetState;

pub(super) const WAKES_PER_TURN: usize = 16;

/// The clusters whose streams have yet to be woken.
#[derive(Default)]
struct Backlog {
    rolled_back: RoaringBitmap,
    others: RoaringBitmap,
}

impl Backlog {
    fn next_turn(&mut self) -> RoaringBitmap {
        let first = if self.rolled_back.is_empty() { &self.others } else { &self.rolled_back };
        let turn = first.iter().take(WAKES_PER_TURN).collect();
        self.rolled_back -= &turn;
        self.others -= &turn;
        turn
    }
}

impl SpokeServer {
    /// Run it on the streams' runtime, where each yield lets the woken ones work.
    pub(crate) async fn wake_changed(self: Arc<Self>) {
        let mut applied = self.log.subscribe();
        let mut before = FleetState::of(&applied.borrow_and_update());
        let (mut latest, mut backlog) = (before.clone(), Backlog::default());
        while applied.changed().await.is_ok() {
            let now = FleetState::of(&applied.borrow_and_update());
            self.wake_by_name(before.fleet(), now.fleet());
            backlog.others = changed_clusters(before.fleet(), now.fleet());
            before = now;
            loop {
                let earlier = std::mem::replace(&mut latest, self.log.state());
                if earlier.index != latest.index {
                    backlog.rolled_back |= rolled_back(earlier.fleet(), latest.fleet());
                }
                let turn = backlog.next_turn();
                if turn.is_empty() {
                    break;
                }
                self.wake_first(latest.fleet(), &turn);
                tokio::task::yield_now().await;
            }
        }
    }

    /// Wakes the first streams of each rollback. Run it on another runtime than the streams': a task that is woken from
    /// there does not wait for the tasks that are running already.
    pub(super) async fn wake_rolled_back(&self) {
        let mut applied = self.log.subscribe();
        let mut before = FleetState::of(&applied.borrow_and_update());
        while applied.changed().await.is_ok() {
            let now = FleetState::of(&applied.borrow_and_update());
            self.wake_first(now.fleet(), &rolled_back(before.fleet(), now.fleet()));
            before = now;
        }
    }

    fn wake_first(&self, fleet: &Fleet, clusters: &RoaringBitmap) {
        let names = clusters.iter().take(WAKES_PER_TURN).filter_map(|number| fleet.names().get(&number));
        names.for_each(|name| self.registry.wake(name));
    }

    /// For the changes that are rare, or that leave a cluster without a number.
    fn wake_by_name(&self, before: &Fleet, now: &Fleet) {
        for change in before.names().diff(now.names()) {
            let (DiffItem::Remove(_, name) | DiffItem::Update { old: (_, name), .. }) = change else { continue };
            self.registry.wake(name);
            if !now.clusters().contains_key(name) {
                self.registry.forget(name);
            }
        }
        for change in before.suspensions().diff(now.suspensions()) {
            let (DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. }) = change;
            self.registry.wake(name);
        }
    }
}

fn rolled_back(before: &Fleet, now: &Fleet) -> RoaringBitmap {
    now.delivery().rolled_back(before.delivery())
}

/// The clusters whose record or notices may have changed.
fn changed_clusters(before: &Fleet, now: &Fleet) -> RoaringBitmap {
    // Suspensions are sent again when a recovered hub is resumed.
    let is_resumed = before.recovery().is_some() && now.recovery().is_none();
    let has_new_fields = before.live_fields().diff(now.live_fields()).next().is_some();
    if is_resumed || has_new_fields {
        return now.names().keys().copied().collect();
    }
    let mut clusters = RoaringBitmap::new();
    for change in before.clusters().diff(now.clusters()) {
        if let DiffItem::Add(_, new) | DiffItem::Update { new: (_, new), .. } = change {
            clusters.insert(new.number);
        }
    }
    clusters | now.delivery().changed_notices(before.delivery())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_gets_the_next_turn_and_no_cluster_gets_two() {
        let mut backlog = Backlog { others: (0..100).collect(), ..Backlog::default() };
        let first = backlog.next_turn();
        backlog.rolled_back = [90, 200].into();
        assert_eq!(backlog.next_turn(), [90, 200].into());
        let rest = (0..100).flat_map(|_| backlog.next_turn());
        assert!(first.iter().chain(rest).eq((0..100).filter(|number| *number != 90)));
    }
}
