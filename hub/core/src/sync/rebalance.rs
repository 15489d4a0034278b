//! Decides how many spokes a replica redirects to one that has too few, as it does after a restart.
//!
//! A redirect may achieve nothing: a load balancer can send the spoke back, and the other replica can be full or out of
//! the spoke's reach. Each redirect therefore costs a credit, and only a new high in that replica's share of the spokes
//! earns more. A share cannot rise forever, so the redirects end.

use std::collections::BTreeMap;

use hub_delivery::facts::Status;

use crate::limits;
use crate::state::Fleet;

// Per replica, because a random load balancer sends one in that many spokes to the right one.
const FIRST_CREDITS: u64 = 10;
const CREDITS_PER_SPOKE: u64 = 3;

/// While more spokes arrive by themselves, redirected ones would queue behind them.
const ARRIVALS_PER_POLL_MAX: u64 = 50;

/// The connected spokes of the other replicas, by replica id.
pub type PeerSpokes = BTreeMap<u64, u64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redirects {
    pub replica: u64,
    pub spokes: u64,
}

/// Times are seconds on a monotonic clock.
#[derive(Debug)]
pub struct Balancer {
    delay_secs: u64,
    /// Since when all replicas have been reachable.
    stable_since: Option<u64>,
    /// The most spokes that have been connected since then.
    highest_total: u64,
    /// By replica id.
    shortfalls: BTreeMap<u64, Shortfall>,
}

#[derive(Debug)]
struct Shortfall {
    /// The replica's highest share so far: its spokes, and those of all replicas.
    best: (u64, u64),
    credits: u64,
}

impl Balancer {
    #[must_use]
    pub fn new(delay_secs: u64) -> Self {
        Self { delay_secs, stable_since: None, highest_total: 0, shortfalls: BTreeMap::new() }
    }

    /// The redirects that are due. `peers` is `None` while a replica or the leader is missing: the next one may be about
    /// to restart, and any disconnection would impair the hub.
    pub fn poll(&mut self, own: u64, peers: Option<&PeerSpokes>, now_secs: u64) -> Option<Redirects> {
        let Some(peers) = peers else {
            *self = Self::new(self.delay_secs);
            return None;
        };
        let start = self.stable_since.get_or_insert(now_secs).saturating_add(self.delay_secs);
        let total = own + peers.values().sum::<u64>();
        let arrived = total.saturating_sub(self.highest_total);
        self.highest_total += arrived;
        if arrived > ARRIVALS_PER_POLL_MAX {
            return None;
        }
        let active_secs = now_secs.checked_sub(start)?;
        if active_secs % limits::REBALANCE_PERIOD_SECS >= limits::REBALANCE_PERIOD_SECS - limits::REBALANCE_PAUSE_SECS {
            return None;
        }
        let even = total / (peers.len() as u64 + 1);
        self.update_shortfalls(peers, total, even);
        let open = self.shortfalls.iter().filter(|(_, shortfall)| shortfall.credits > 0);
        let (has, replica, credits) =
            open.filter_map(|(id, shortfall)| Some((*peers.get(id)?, *id, shortfall.credits))).min()?;
        let batch = (own * limits::REBALANCE_BATCH_PERCENT / 100).clamp(1, limits::REBALANCE_BATCH_SPOKES_MAX);
        let spokes = batch.min(credits).min(own.saturating_sub(even)).min(even.saturating_sub(has));
        (spokes > 0).then_some(Redirects { replica, spokes })
    }

    /// Records the redirects that were made. Returns whether they used up the credits.
    pub fn record(&mut self, made: Redirects) -> bool {
        self.shortfalls.get_mut(&made.replica).is_some_and(|shortfall| {
            shortfall.credits = shortfall.credits.saturating_sub(made.spokes);
            shortfall.credits == 0
        })
    }

    /// A shortfall ends well within the slack, so that a few disconnections do not start the next.
    fn update_shortfalls(&mut self, peers: &PeerSpokes, total: u64, even: u64) {
        let replicas = peers.len() as u64 + 1;
        let slack = (even * limits::REBALANCE_SLACK_PERCENT / 100).max(limits::REBALANCE_SLACK_SPOKES_MIN);
        self.shortfalls.retain(|id, _| peers.get(id).is_some_and(|spokes| spokes + slack / 2 < even));
        for (&id, &spokes) in peers {
            if let Some(Shortfall { best, credits }) = self.shortfalls.get_mut(&id) {
                let gained = spokes.saturating_sub((best.0 * total).div_ceil(best.1));
                if gained > 0 {
                    *best = (spokes, total);
                    *credits += gained * CREDITS_PER_SPOKE * replicas;
                    *credits = (*credits).min(2 * limits::REBALANCE_BATCH_SPOKES_MAX);
                }
            } else if spokes + slack < even {
                self.shortfalls.insert(id, Shortfall { best: (spokes, total), credits: FIRST_CREDITS * replicas });
            }
        }
    }
}

/// Whether a brief disconnection is harmless. It would count towards `revertIfCutOff` until the change is confirmed, and
/// a wave waits for updated clusters that are disconnected.
#[must_use]
pub fn may_redirect(fleet: &Fleet, cluster: &str) -> bool {
    let Some(number) = fleet.clusters().get(cluster).map(|known| known.number) else { return false };
    let mut all = fleet.delivery().bundles.values().flat_map(|bundle| bundle.entries.values());
    let may_revert = all.any(|entries| {
        entries.has(number, Status::Fresh) && entries.permits.get(&number).is_some_and(|permit| permit.revert.is_some())
    });
    !may_revert && !fleet.delivery().is_on_trial(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs three replicas for two hours. `route` gets the old and the wanted replica, and returns where the spoke
    /// arrives. Returns the spokes by replica, the number of redirects, and the time of the last.
    fn run(mut spokes: [u64; 3], mut route: impl FnMut(usize, usize) -> usize) -> ([u64; 3], u64, u64) {
        let (mut balancers, mut redirects, mut last) = ([60; 3].map(Balancer::new), 0, 0);
        for now in 0..7_200 {
            let seen = spokes;
            for (from, balancer) in balancers.iter_mut().enumerate() {
                let peers: PeerSpokes = (0..).zip(seen).filter(|(id, _)| *id != from as u64).collect();
                let Some(due) = balancer.poll(seen[from], Some(&peers), now) else { continue };
                assert!(due.spokes <= (seen[from] / 100).max(1), "{due:?} of {seen:?}");
                balancer.record(due);
                spokes[from] -= due.spokes;
                (0..due.spokes).for_each(|_| spokes[route(from, due.replica as usize)] += 1);
                (redirects, last) = (redirects + due.spokes, now);
            }
        }
        (spokes, redirects, last)
    }

    #[test]
    fn spokes_spread_out_and_then_stay() {
        for start in [[25_000, 25_000, 0], [3_000, 0, 0], [40, 20, 0]] {
            let even = start.iter().sum::<u64>() / 3;
            let mut seed = 1_u64;
            let random = run(start, |_, _| {
                seed = seed * 48_271 % 0x7fff_ffff;
                seed as usize % 3
            });
            let listed = run(start, |_, to| to);
            for (spokes, _, last) in [listed, random] {
                assert!(spokes.iter().all(|has| *has >= even * 9 / 10) && last < 480, "{spokes:?} at {last}");
            }
            let arrived: u64 = listed.0.iter().zip(start).map(|(now, before)| now.saturating_sub(before)).sum();
            assert_eq!(listed.1, arrived, "no spoke moves twice");
        }
    }

    #[test]
    fn redirects_end_if_spokes_come_back_and_never_start_within_the_slack() {
        assert_eq!(run([25_000, 25_000, 0], |from, _| from), ([25_000, 25_000, 0], 60, 60));
        assert_eq!(run([17_000, 17_000, 16_000], |_, to| to).1, 0);
        assert_eq!(run([15, 0, 0], |_, to| to).1, 0);
    }

    #[test]
    fn waits_after_an_outage_and_pauses_in_each_period() {
        let (mut balancer, peers) = (Balancer::new(60), PeerSpokes::from([(7, 0)]));
        assert_eq!([balancer.poll(500, Some(&peers), 0), balancer.poll(500, None, 99)], [None; 2]);
        let due = Some(Redirects { replica: 7, spokes: 5 });
        let polls = [100, 159, 160, 579, 580, 759, 760].map(|now| balancer.poll(500, Some(&peers), now));
        assert_eq!(polls, [None, None, due, due, None, None, due]);
        assert_eq!([761, 762].map(|now| balancer.poll(599, Some(&peers), now)), [None, due], "spokes are arriving");
    }
}
