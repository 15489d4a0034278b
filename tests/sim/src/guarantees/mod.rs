//! Checks a fleet's history against the six guarantees of the release rules, from outside.
//!
//! The checker sees [`Event`]s: commits, commands and their answers, the output of the views, and the workloads in each
//! cluster. It uses no code of the hub, so it can judge real processes too.
//!
//! A workload shows its revision, but not its commit, and several commits can give a cluster the same revision. A rule
//! therefore objects only if no such commit satisfies it.

pub mod event;
mod evidence;
mod gates;
mod past;
mod progress;
mod stops;
#[cfg(test)]
mod tests;
mod way_back;

use event::{Event, Record};
use past::{Delivery, Past};
use setup::Setup;
pub use tests_months::{command, git, setup};

/// By the number of the guarantee.
const RULES: [(u8, &str, Rule); 19] = [
    (1, "approval", Rule::Delivery(gates::approval)),
    (1, "freeze", Rule::Delivery(gates::freeze)),
    (1, "permitted-policy", Rule::Delivery(gates::permitted_policy)),
    (1, "dependency", Rule::Delivery(gates::dependency)),
    (1, "own-values", Rule::Delivery(gates::own_values)),
    (2, "soak", Rule::Delivery(evidence::earlier_waves_have_soaked)),
    (2, "untried", Rule::Delivery(evidence::untried_tag_goes_to_one_cluster)),
    (3, "harm", Rule::Delivery(evidence::harm_does_not_spread)),
    (4, "stopped", Rule::Delivery(stops::stopped_change_stays_out)),
    (4, "reverted", Rule::Delivery(stops::reverted_change_stays_out)),
    (4, "force-pushed", Rule::Delivery(stops::removed_commit_stays_out)),
    (5, "back-unasked", Rule::Delivery(way_back::goes_back_only_when_asked)),
    (5, "deleted", Rule::Event(way_back::workload_stays)),
    (5, "false-failure", Rule::Views(way_back::good_release_does_not_fail)),
    (6, "true-hold", Rule::Views(progress::holds_are_true)),
    (6, "same-row", Rule::Views(progress::views_agree)),
    (6, "false-success", Rule::Views(progress::success_means_deployed)),
    (6, "advice-refused", Rule::Event(progress::advice_is_accepted)),
    (6, "convergence", Rule::Event(progress::advice_leads_to_git)),
];

/// An error describes the violation.
type Verdict = Result<(), String>;

/// A part of a guarantee, by what it judges.
enum Rule {
    Delivery(fn(&Past, &Delivery) -> Verdict),
    Views(fn(&Past, &event::Views) -> Verdict),
    Event(fn(&Past, &Event) -> Verdict),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// `None` for an invariant.
    pub guarantee: Option<u8>,
    pub rule: &'static str,
    pub message: String,
    /// The index of the offending record.
    pub record: usize,
}

/// The first breach of each rule, oldest first.
#[must_use]
pub fn check(setup: Setup, records: &[Record]) -> Vec<Breach> {
    let mut past = Past::new(setup);
    let mut breaches: Vec<Breach> = Vec::new();
    for (index, record) in records.iter().enumerate() {
        past.now = record.at_millis;
        let delivery = past.delivery(&record.event);
        for (guarantee, name, rule) in RULES {
            let verdict = match (rule, &record.event, &delivery) {
                (Rule::Delivery(judge), _, Some(delivery)) => judge(&past, delivery),
                (Rule::Views(judge), Event::Viewed(views), _) => judge(&past, views),
                (Rule::Event(judge), event, _) => judge(&past, event),
                _ => continue,
            };
            if let Err(message) = verdict
                && breaches.iter().all(|breach| breach.rule != name)
            {
                breaches.push(Breach { guarantee: Some(guarantee), rule: name, message, record: index });
            }
        }
        past.add(&record.event, delivery);
    }
    breaches
}
