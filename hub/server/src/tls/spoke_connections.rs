//! Counts each spoke's connections, so that one site cannot fill a replica with authenticated ones.
//!
//! A limit per address would not do, because a whole fleet may connect through one load balancer.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use proto_model::Digest;

use crate::identity::Peer;
use crate::limits;

#[derive(Default)]
pub(super) struct SpokeConnections(Mutex<BTreeMap<Digest, u8>>);

/// A connection counts until this is dropped.
pub(super) struct Counted<'a> {
    counts: &'a SpokeConnections,
    spoke: Digest,
}

impl SpokeConnections {
    /// `None` if the spoke is at its limit.
    pub(super) fn add(&self, peer: &Peer) -> Option<Counted<'_>> {
        // With the key, so that a replaced spoke cannot lock out its successor.
        let spoke = Digest::of_parts([peer.name.common_name().as_bytes(), &peer.key.0[..]]);
        let mut counts = self.0.lock();
        let count = counts.entry(spoke).or_default();
        if *count >= limits::CONNECTIONS_PER_SPOKE_MAX {
            return None;
        }
        *count += 1;
        Some(Counted { counts: self, spoke })
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        if let Some(count @ 2..) = counts.remove(&self.spoke) {
            counts.insert(self.spoke, count - 1);
        }
    }
}
