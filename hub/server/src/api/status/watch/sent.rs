//! Remembers what a watch has sent, so that a resource which has changed back in between is not sent again.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use hub_views::status::index::Kind;

/// Each watch would otherwise cost memory for every deployment of the fleet.
const DEPLOYMENTS_MAX: usize = 3_500;

/// Hashes of the encoded resources, by the hashes of their names.
#[derive(Default)]
pub(super) struct Sent {
    hasher: RandomState,
    deployments: HashMap<u64, u64>,
    others: HashMap<u64, u64>,
    buffer: Vec<u8>,
}

impl Sent {
    /// Records a resource, and returns whether the client lacks it. Of many deployments, it remembers the recently changed.
    pub(super) fn is_new(
        &mut self,
        kind: Kind,
        names: [&str; 2],
        item: &impl prost::Message,
        is_snapshot: bool,
    ) -> bool {
        if kind == Kind::Deployment && self.deployments.len() >= DEPLOYMENTS_MAX {
            if is_snapshot {
                return true;
            }
            self.deployments.clear();
        }
        self.buffer.clear();
        // A vector has room for any message.
        let _ = item.encode(&mut self.buffer);
        let key = self.hasher.hash_one((kind as u8, names));
        let content = self.hasher.hash_one(&self.buffer);
        let known = if kind == Kind::Deployment { &mut self.deployments } else { &mut self.others };
        known.insert(key, content) != Some(content)
    }

    pub(super) fn forget(&mut self, kind: Kind, names: [&str; 2]) {
        let key = self.hasher.hash_one((kind as u8, names));
        self.deployments.remove(&key);
        self.others.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_and_returning_resources_are_new() {
        let mut sent = Sent::default();
        assert_eq!(
            [1_u32, 1, 2, 1].map(|state| sent.is_new(Kind::Cluster, ["a", ""], &state, false)),
            [true, false, true, true]
        );
        sent.forget(Kind::Cluster, ["a", ""]);
        assert!(sent.is_new(Kind::Cluster, ["a", ""], &1_u32, false));
    }
}
