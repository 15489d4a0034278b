//! Finds followers that have lost entries which they had acknowledged, as after a start on an old copy of their disk.
//!
//! openraft never sends such entries again, and reports nothing. It could be told to, but the follower may also have
//! forgotten a vote, so it must be replaced. Only the leader that received the acknowledgement can notice the loss.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::types::Vote;

/// By follower.
#[derive(Default)]
pub(crate) struct Acknowledgements(Mutex<BTreeMap<u64, Acknowledged>>);

struct Acknowledged {
    /// A later leader may replace the entries that an earlier one sent.
    leader: Vote,
    index: u64,
    is_lost: bool,
}

impl Acknowledgements {
    /// Whether the follower has told this leader that it stores the entry.
    pub(crate) fn includes(&self, follower: u64, leader: Vote, index: u64) -> bool {
        self.0.lock().get(&follower).is_some_and(|known| known.leader == leader && index <= known.index)
    }

    /// Records that the follower stores the entries up to `index`. This also ends a loss, as when its newest directory
    /// is back.
    pub(crate) fn record(&self, follower: u64, leader: Vote, index: u64) {
        let mut all = self.0.lock();
        if all.get(&follower).is_none_or(|known| known.leader != leader || index >= known.index) {
            all.insert(follower, Acknowledged { leader, index, is_lost: false });
        }
    }

    pub(crate) fn record_loss(&self, follower: u64) {
        self.0.lock().entry(follower).and_modify(|known| known.is_lost = true);
    }

    pub(crate) fn has_lost_entries(&self, follower: u64) -> bool {
        self.0.lock().get(&follower).is_some_and(|known| known.is_lost)
    }
}
