//! A token bucket that its clients share fairly, and random jitter.
//!
//! A client owes the tokens that it has taken, and the refill repays the debtors in turn. A request is placed behind only
//! the debt that would be repaid before its own. So a client that is alone has the whole rate, busy clients have equal
//! parts of it, and one that owes little does not wait for one that owes much.
//!
//! Turns that were promised are not moved, so the rate is exceeded for a while when a further client becomes busy.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use hub_listener::Origin;
use parking_lot::Mutex;

/// Allows `per_sec` events per second, with a burst of one second's worth. It remembers no more clients than can have a
/// token or wait for one.
#[derive(Debug)]
pub(crate) struct RateLimiter<Client = Origin> {
    per_sec: f64,
    debts: Mutex<Debts<Client>>,
}

#[derive(Debug)]
struct Debts<Client> {
    by_client: BTreeMap<Client, usize>,
    /// The debtors, in the order of their next repayment.
    turns: VecDeque<Client>,
    total: usize,
    /// The fraction of a token that was left at `refilled`.
    credit: f64,
    refilled: Instant,
}

impl<Client: Ord + Clone> RateLimiter<Client> {
    pub(crate) fn new(per_sec: u32, now: Instant) -> Self {
        let debts = Debts { by_client: BTreeMap::new(), turns: VecDeque::new(), total: 0, credit: 0.0, refilled: now };
        Self { per_sec: f64::from(per_sec), debts: Mutex::new(debts) }
    }

    /// Takes a token if one is available to the client.
    pub(crate) fn take(&self, client: Client, now: Instant) -> bool {
        self.reserve(client, now, Duration::ZERO).is_some()
    }

    /// Takes the client's next token if it becomes available within `wait_max`, and returns the time until then.
    pub(crate) fn reserve(&self, client: Client, now: Instant, wait_max: Duration) -> Option<Duration> {
        let mut debts = self.debts.lock();
        debts.repay(self.per_sec, now);
        let own = debts.by_client.get(&client).copied().unwrap_or(0);
        let debtors = debts.turns.len() + usize::from(own == 0);
        let position = (debts.total + 1).min((own + 1) * debtors);
        let missing = (position as f64 - self.per_sec - debts.credit).max(0.0);
        let wait = Duration::try_from_secs_f64(missing / self.per_sec).ok().filter(|wait| *wait <= wait_max)?;
        if own == 0 {
            debts.turns.push_back(client.clone());
        }
        debts.by_client.insert(client, own + 1);
        debts.total += 1;
        Some(wait)
    }
}

impl<Client: Ord> Debts<Client> {
    fn repay(&mut self, per_sec: f64, now: Instant) {
        let refill = now.saturating_duration_since(self.refilled).as_secs_f64() * per_sec;
        self.credit = (self.credit + refill).min(self.total as f64);
        self.refilled = now.max(self.refilled);
        while self.credit >= 1.0
            && let Some(client) = self.turns.pop_front()
        {
            self.credit -= 1.0;
            self.total -= 1;
            if let Some(debt) = self.by_client.get_mut(&client).filter(|debt| **debt > 1) {
                *debt -= 1;
                self.turns.push_back(client);
            } else {
                self.by_client.remove(&client);
            }
        }
    }
}

/// A random number below `max`; zero if the system has no randomness.
pub(crate) fn random_below(max: u64) -> u64 {
    let mut bytes = [0; 8];
    if max == 0 || aws_lc_rs::rand::fill(&mut bytes).is_err() {
        return 0;
    }
    u64::from_le_bytes(bytes) % max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_refills_up_to_one_second_of_tokens() {
        let start = Instant::now();
        let rate = RateLimiter::new(3, start);
        let taken = |at| (0..10).filter(|_| rate.take("site", at)).count();
        assert_eq!(taken(start), 3);
        assert_eq!(taken(start + Duration::from_millis(400)), 1);
        assert_eq!(taken(start + Duration::from_secs(60)), 3);
        // A clock that goes backwards adds no tokens.
        assert_eq!(taken(start), 0);
    }

    #[test]
    fn reservations_queue_up_to_the_longest_wait() {
        let (start, longest) = (Instant::now(), Duration::from_secs(1));
        let rate = RateLimiter::new(2, start);
        let waits: Vec<_> = (0..6).map(|_| rate.reserve("site", start, longest).map(|wait| wait.as_millis())).collect();
        assert_eq!(waits, [Some(0), Some(0), Some(500), Some(1_000), None, None]);
        assert_eq!(rate.reserve("site", start + longest, longest), Some(longest / 2), "a refusal takes no token");
    }

    #[test]
    fn quiet_client_does_not_wait_behind_a_full_queue() {
        let (start, longest) = (Instant::now(), Duration::from_secs(20));
        let rate = RateLimiter::new(10, start);
        assert_eq!((0..1_000).filter_map(|_| rate.reserve("noisy", start, longest)).count(), 210);
        assert_eq!(rate.reserve("quiet", start, longest), Some(Duration::ZERO));
        assert_eq!(rate.reserve("noisy", start, longest), None);
    }

    #[test]
    fn busy_clients_get_equal_parts_of_what_the_others_leave() {
        let start = Instant::now();
        let rate = RateLimiter::new(50, start);
        let second = |secs| {
            let now = start + Duration::from_secs(secs);
            [("noisy", 1_000), ("busy", 30), ("quiet", 2)]
                .map(|(client, attempts)| (0..attempts).filter(|_| rate.take(client, now)).count())
        };
        assert_eq!(second(0), [50, 25, 2]);
        let later: Vec<_> = (1..10).map(second).collect();
        assert_eq!(later[5..], [[24, 24, 2]; 4]);
    }

    #[test]
    fn many_clients_share_one_burst_and_are_forgotten() {
        let start = Instant::now();
        let rate = RateLimiter::new(50, start);
        assert_eq!((0..10_000).filter(|client| rate.take(*client, start)).count(), 50);
        assert_eq!(rate.debts.lock().by_client.len(), 50);
        assert!(rate.take(9_999, start + Duration::from_secs(1)));
        assert_eq!(rate.debts.lock().by_client.len(), 1);
    }
}
