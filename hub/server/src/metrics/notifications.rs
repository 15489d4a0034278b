//! The metrics of notifications. Only the leader exports them, and only for the declared receivers.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::metric;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Delivered,
    Retried,
    Rejected,
    /// Too old, or pushed out of a full queue.
    Dropped,
}

const OUTCOMES: [Outcome; 4] = [Outcome::Delivered, Outcome::Retried, Outcome::Rejected, Outcome::Dropped];

type Labels<const N: usize> = [(&'static str, String); N];

#[derive(Debug)]
pub(crate) struct NotificationMetrics {
    outcomes: Family<Labels<2>, Counter>,
    queued: Family<Labels<1>, Gauge>,
    failing: Family<Labels<1>, Gauge>,
}

impl NotificationMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            outcomes: metric(registry, "notifications", "Notifications by receiver and outcome"),
            queued: metric(registry, "notifications_queued", "Notifications that await delivery, by receiver"),
            failing: metric(registry, "receiver_failing", "1 if the last notification to the receiver failed"),
        }
    }

    /// Starts a receiver's series at 0, so that `increase` sees their first change.
    pub(crate) fn add(&self, receiver: &str) {
        OUTCOMES.into_iter().for_each(|outcome| self.count(receiver, outcome, 0));
        self.set_failing(receiver, false);
    }

    pub(crate) fn count(&self, receiver: &str, outcome: Outcome, count: u64) {
        self.outcomes.get_or_create(&outcome_labels(receiver, outcome)).inc_by(count);
    }

    pub(crate) fn set_queued(&self, receiver: &str, count: usize) {
        self.queued.get_or_create(&labels(receiver)).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub(crate) fn set_failing(&self, receiver: &str, is_failing: bool) {
        self.failing.get_or_create(&labels(receiver)).set(is_failing.into());
    }

    pub(crate) fn forget(&self, receiver: &str) {
        for outcome in OUTCOMES {
            self.outcomes.remove(&outcome_labels(receiver, outcome));
        }
        self.queued.remove(&labels(receiver));
        self.failing.remove(&labels(receiver));
    }
}

fn labels(receiver: &str) -> Labels<1> {
    [("receiver", receiver.to_owned())]
}

fn outcome_labels(receiver: &str, outcome: Outcome) -> Labels<2> {
    let outcome = match outcome {
        Outcome::Delivered => "delivered",
        Outcome::Retried => "retried",
        Outcome::Rejected => "rejected",
        Outcome::Dropped => "dropped",
    };
    [("receiver", receiver.to_owned()), ("outcome", outcome.to_owned())]
}
