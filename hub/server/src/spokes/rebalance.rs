//! Redirects spokes to a replica that has too few, as `hub_core::sync::rebalance` decides, or away from a faulty one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::sync::rebalance::{Balancer, PeerSpokes, Redirects, may_redirect};
use hub_raft::Leader;
use hub_views::status::StatusSource as _;
use tracing::info;

use super::SpokeServer;
use crate::limits;
use crate::rate_limit::random_below;
use crate::replicas::{ReplicaId, address};

/// Longer than replicas take to exchange their status.
const INTERVAL: Duration = Duration::from_secs(1);
/// Spokes that are considered for one batch.
const CANDIDATES_MAX: usize = 1_000;
/// A faulty replica redirects this many more spokes each second, so that a short fault moves few.
const EVACUATION_STEP: usize = 10;

impl SpokeServer {
    /// Never returns.
    pub(super) async fn evacuate(&self) {
        // The first batch is empty, which gives the other replicas time to report the same fault.
        let mut batch = 0;
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !self.replicas.should_redirect_spokes() {
                batch = 0;
                continue;
            }
            self.registry.sample(batch).iter().for_each(|(_, stream)| stream.redirect(self.other_addresses()));
            batch = (batch + EVACUATION_STEP).min(limits::ATTACHES_PER_SEC_MAX as usize);
        }
    }

    /// Spokes try the list in order, and must not all move to the same replica.
    pub(super) fn other_addresses(&self) -> Vec<String> {
        let mut others = self.replicas.other_addresses();
        let first = random_below(others.len() as u64) as usize;
        others.rotate_left(first);
        others.truncate(limits::HUB_ADDRESSES_MAX);
        others
    }

    /// Starts once all replicas have been up for `delay`. Never returns.
    pub(crate) async fn rebalance(self: Arc<Self>, delay: Duration) {
        let (mut balancer, start) = (Balancer::new(delay.as_secs()), Instant::now());
        let (mut away, mut sent_at) = (Vec::<String>::new(), start);
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = u64::try_from(self.metrics.streams.get()).unwrap_or_default();
            let due = balancer.poll(own, self.peer_spokes().as_ref(), start.elapsed().as_secs());
            // Batches must not add up when spokes are slow to reconnect.
            away.retain(|cluster| self.status.connection(cluster).is_some_and(|connection| !connection.connected));
            if sent_at.elapsed().as_secs() >= limits::SILENCE_GRACE_SECS {
                away.clear();
            }
            let Some(due) = due.filter(|due| away.is_empty() && self.has_caught_up(due.replica)) else { continue };
            (away, sent_at) = (self.redirect(due), Instant::now());
            if !away.is_empty() {
                let last_unless_they_arrive = balancer.record(Redirects { spokes: away.len() as u64, ..due });
                let (to, spokes) = (ReplicaId(due.replica), away.len());
                info!(%to, spokes, last_unless_they_arrive, "redirected spokes to a replica that has fewer");
            }
        }
    }

    /// `None` without a leader, or if a voter is unreachable.
    fn peer_spokes(&self) -> Option<PeerSpokes> {
        if *self.replicas.leader().borrow() == Leader::Unknown {
            return None;
        }
        let voters = self.replicas.others().into_iter().filter(|member| member.votes);
        voters.map(|member| Some((member.id, self.status.remote().progress(member.id)?.1))).collect()
    }

    fn has_caught_up(&self, replica: u64) -> bool {
        let progress = self.status.remote().progress(replica);
        progress.is_some_and(|(index, _)| index + limits::PROMOTE_BEHIND_MAX >= self.log.state().index)
            && self.status.remote().readiness(replica).is_none_or(|readiness| !readiness.is_fault)
    }

    /// Returns the clusters whose streams end.
    fn redirect(&self, due: Redirects) -> Vec<String> {
        let (addresses, mut clusters) = (self.addresses_of(due.replica), Vec::new());
        for (cluster, stream) in self.registry.sample(CANDIDATES_MAX) {
            if (clusters.len() as u64) < due.spokes
                && stream.queries.is_idle()
                && may_redirect(self.log.state().fleet(), &cluster)
            {
                stream.redirect(addresses.clone());
                clusters.push(cluster);
            }
        }
        clusters
    }

    /// An address that this replica has too is a load balancer's, and comes last.
    fn addresses_of(&self, replica: u64) -> Vec<String> {
        let (own, members) = (self.replicas.own_address(), self.replicas.others());
        let member = members.iter().filter(|member| member.id == replica);
        let all = member.flat_map(|member| address::for_clients(&member.address));
        let mut addresses: Vec<String> = all.map(str::to_owned).take(limits::HUB_ADDRESSES_MAX).collect();
        addresses.sort_by_key(|theirs| address::for_clients(&own).any(|ours| ours == theirs));
        addresses
    }
}
