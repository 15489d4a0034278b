//! Decides which connections of a pool are served, which wait and which are closed.
//!
//! One origin may fill the whole capacity, because it may be a load balancer. A reserve beyond the capacity is for the
//! others: an origin gets a place there while it holds fewer than remain. With a capacity of 64 and a reserve of 16, a
//! second origin gets 8 at once, and a third 4. Freed places go to the waiting origin that holds the fewest, so that
//! the shares even out.
//!
//! An origin is remembered only while it has a connection here. Origins are scanned only while the pool is full.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::origin::Origin;

const RESERVE_DIVISOR: usize = 4;
/// The queue drains within this many grace periods, even if no connection finishes.
const QUEUE_FACTOR: usize = 2;
const QUEUE_MIN: usize = 128;
/// After this many grace periods, a connection also yields to an origin that holds more than its own.
const STALE_GRACE_PERIODS: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Waiting,
    Held,
    Released,
    Evicted,
}

#[derive(Debug, Default)]
pub(crate) struct Members {
    capacity: usize,
    grace: Duration,
    last_id: u64,
    all: BTreeMap<u64, Member>,
    /// By time of admission and id.
    held: BTreeMap<(Instant, u64), Origin>,
    shares: BTreeMap<Origin, Share>,
}

#[derive(Debug)]
struct Member {
    origin: Origin,
    admitted: Option<Instant>,
    state: watch::Sender<State>,
}

/// The ids of one origin's connections.
#[derive(Debug, Default)]
struct Share {
    held: BTreeSet<u64>,
    waiting: BTreeSet<u64>,
}

impl Share {
    fn count(&self) -> usize {
        self.held.len() + self.waiting.len()
    }
}

impl Members {
    pub(crate) fn new(capacity: usize, grace: Duration) -> Self {
        Self { capacity: capacity.max(1), grace, ..Self::default() }
    }

    /// A full queue closes the newest connection of the origin that has the most, which may be this one.
    pub(crate) fn enter(&mut self, origin: Origin, now: Instant) -> (u64, watch::Receiver<State>) {
        self.last_id += 1;
        let (id, (state, receiver)) = (self.last_id, watch::channel(State::Waiting));
        self.all.insert(id, Member { origin, admitted: None, state });
        self.shares.entry(origin).or_default().waiting.insert(id);
        if self.all.len() <= self.capacity {
            self.admit(id, now);
        }
        self.advance(now);
        if self.waiting() > (QUEUE_FACTOR * self.capacity).max(QUEUE_MIN)
            && let Some((_, newest)) =
                self.shares.values().filter_map(|share| Some((share.count(), *share.waiting.last()?))).max()
        {
            self.remove(newest, State::Evicted);
        }
        (id, receiver)
    }

    pub(crate) fn release(&mut self, id: u64, now: Instant) {
        if self.remove(id, State::Released) {
            self.advance(now);
        }
    }

    /// Admits waiting connections for as long as there is room, or room can be made.
    pub(crate) fn advance(&mut self, now: Instant) {
        let with_reserve = self.capacity + self.capacity / RESERVE_DIVISOR;
        while self.waiting() > 0
            && let Some((own, next)) =
                self.shares.values().filter_map(|share| Some((share.held.len(), *share.waiting.first()?))).min()
        {
            let has_room = self.held.len() < self.capacity || self.held.len() + own < with_reserve;
            if has_room {
                self.admit(next, now);
            } else if !self.evict_oldest(own, now) {
                break;
            }
        }
    }

    /// Evicts the oldest connection after its grace period, but spares origins that hold fewer than `share_min`.
    pub(crate) fn evict_oldest(&mut self, share_min: usize, now: Instant) -> bool {
        let mut expired = self.held.iter().take_while(|((admitted, _), _)| *admitted + self.grace <= now);
        let oldest = expired.find_map(|(&(admitted, id), origin)| {
            let is_stale = admitted + self.grace * STALE_GRACE_PERIODS <= now;
            (is_stale || self.shares.get(origin)?.held.len() >= share_min).then_some(id)
        });
        oldest.is_some_and(|id| self.remove(id, State::Evicted))
    }

    /// Evicts the newest connection of the largest origin, if that has more than the origin of `id`.
    pub(crate) fn displace(&mut self, id: u64) -> bool {
        let Some(own) = self.all.get(&id).and_then(|member| self.shares.get(&member.origin)) else { return false };
        let largest = self.shares.values().max_by_key(|share| share.count());
        let larger = largest.filter(|share| share.count() > own.count());
        let newest = larger.and_then(|share| share.waiting.last().or(share.held.last())).copied();
        newest.is_some_and(|id| self.remove(id, State::Evicted))
    }

    /// Whether the origin's oldest connection has used half of its grace period.
    pub(crate) fn is_slow(&self, origin: Origin, now: Instant) -> bool {
        let oldest = self.shares.get(&origin).and_then(|share| self.all.get(share.held.first()?)?.admitted);
        oldest.is_some_and(|admitted| admitted + self.grace / 2 <= now)
    }

    fn waiting(&self) -> usize {
        self.all.len() - self.held.len()
    }

    fn admit(&mut self, id: u64, now: Instant) {
        let Some(member) = self.all.get_mut(&id) else { return };
        let share = self.shares.entry(member.origin).or_default();
        share.waiting.remove(&id);
        share.held.insert(id);
        self.held.insert((now, id), member.origin);
        member.admitted = Some(now);
        member.state.send_replace(State::Held);
    }

    /// Returns whether it was a member.
    fn remove(&mut self, id: u64, state: State) -> bool {
        let Some(member) = self.all.remove(&id) else { return false };
        if let Some(admitted) = member.admitted {
            self.held.remove(&(admitted, id));
        }
        let share = self.shares.entry(member.origin).or_default();
        share.waiting.remove(&id);
        share.held.remove(&id);
        if share.count() == 0 {
            self.shares.remove(&member.origin);
        }
        member.state.send_replace(state);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use super::*;

    const GRACE: Duration = Duration::from_secs(3);

    type Connections = Vec<(u64, watch::Receiver<State>)>;

    fn open(members: &mut Members, site: u32, count: usize, now: Instant) -> Connections {
        let origin = Origin::from(SocketAddr::from((Ipv4Addr::from_bits(site), 1)));
        (0..count).map(|_| members.enter(origin, now)).collect()
    }

    /// How many are held, waiting and evicted.
    fn states(connections: &Connections) -> [usize; 3] {
        [State::Held, State::Waiting, State::Evicted]
            .map(|wanted| connections.iter().filter(|(_, state)| *state.borrow() == wanted).count())
    }

    #[test]
    fn one_origin_fills_the_pool_and_then_shares_it() {
        let (mut members, now) = (Members::new(64, GRACE), Instant::now());
        let noisy = open(&mut members, 1, 200, now);
        assert_eq!(states(&noisy), [64, 128, 8]);
        let (second, third) = (open(&mut members, 2, 50, now), open(&mut members, 3, 2, now));
        assert_eq!([&noisy, &second, &third].map(states), [[64, 86, 50], [8, 42, 0], [2, 0, 0]]);
        noisy[..64].iter().for_each(|(id, _)| members.release(*id, now));
        assert_eq!([&noisy, &second, &third].map(|site| states(site)[0]), [31, 31, 2]);
    }

    #[test]
    fn flood_evicts_its_own_connections_before_a_slow_client() {
        let (mut members, start) = (Members::new(8, GRACE), Instant::now());
        let (slow, noisy) = (open(&mut members, 1, 1, start), open(&mut members, 2, 100, start));
        members.advance(start + GRACE);
        assert_eq!([&slow, &noisy].map(states), [[1, 0, 0], [7, 86, 7]]);
        members.advance(start + GRACE * STALE_GRACE_PERIODS);
        assert_eq!(states(&slow), [0, 0, 1]);
    }

    #[test]
    fn only_a_larger_origin_is_displaced() {
        let (mut members, now) = (Members::new(8, GRACE), Instant::now());
        let (noisy, quiet) = (open(&mut members, 1, 2, now), open(&mut members, 2, 1, now));
        assert_eq!([noisy[1].0, quiet[0].0, quiet[0].0].map(|id| members.displace(id)), [false, true, false]);
        assert_eq!(*noisy[1].1.borrow(), State::Evicted);
    }

    #[test]
    fn origin_is_slow_by_its_own_connections() {
        let (mut members, start) = (Members::new(8, GRACE), Instant::now());
        open(&mut members, 1, 1, start);
        open(&mut members, 2, 1, start + GRACE / 4);
        let slow: Vec<_> = members.shares.keys().map(|origin| members.is_slow(*origin, start + GRACE / 2)).collect();
        assert_eq!(slow, [true, false]);
    }

    #[test]
    fn many_origins_cost_bounded_memory() {
        let (mut members, now) = (Members::new(64, GRACE), Instant::now());
        let all: Connections = (0..1_000).flat_map(|site| open(&mut members, site, 1, now)).collect();
        assert_eq!((states(&all), members.shares.len()), ([80, 128, 792], 208));
        all.iter().for_each(|(id, _)| members.release(*id, now));
        assert!(members.all.is_empty() && members.held.is_empty() && members.shares.is_empty());
    }
}
