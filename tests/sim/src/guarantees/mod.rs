//! Checks a fleet's history against the six guarantees of `docs/guarantees.md`, from outside.
//!
//! The checker sees [`Event`]s: commits, commands and their answers, the output of the views, and the workloads in each
//! cluster. It uses no code of the hub, so it cannot share the planner's assumptions.
//!
//! A workload shows its revision, but not its commit, and several commits can give a cluster the same revision. A rule
//! therefore objects only if no such commit satisfies it.

mod attention;
pub mod event;
mod gates;
mod holds;
mod isolation;
mod lapse;
mod linked;
mod past;
mod proof;
mod rollback;
#[cfg(test)]
mod tests;
mod views;
mod withdrawn;

pub use tests_months::{command, git, setup};

use std::collections::BTreeSet;

use event::{Event, Record};
use past::{LATENCY_MILLIS, Past};
use setup::Setup;

use crate::exemptions::Exemption;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    Gates = 1,
    Proof,
    Rollback,
    Withdrawn,
    Isolation,
    Views,
}

impl Guarantee {
    pub const ALL: [Self; 6] =
        [Self::Gates, Self::Proof, Self::Rollback, Self::Withdrawn, Self::Isolation, Self::Views];

    fn rules(self) -> &'static [Rule] {
        match self {
            Self::Gates => gates::RULES,
            Self::Proof => proof::RULES,
            Self::Rollback => rollback::RULES,
            Self::Withdrawn => withdrawn::RULES,
            Self::Isolation => isolation::RULES,
            Self::Views => views::RULES,
        }
    }
}

/// An error describes the violation.
type Verdict = Result<(), String>;

/// A named part of a guarantee, by the kind of event that it judges.
enum Rule {
    Delivery(&'static str, fn(&Past, &past::Delivery) -> Verdict),
    /// Judged once all that the hub sent with it has arrived, because a spoke applies those assignments in any order.
    Arrival(&'static str, fn(&Past, &past::Delivery) -> Verdict),
    Answer(&'static str, fn(&Past, &event::Exchange) -> Verdict),
    Views(&'static str, fn(&Past, &event::Views) -> Verdict),
    End(&'static str, fn(&Past) -> Verdict),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// `None` for an invariant.
    pub guarantee: Option<Guarantee>,
    pub rule: &'static str,
    pub message: String,
    /// The index of the offending record.
    pub record: usize,
}

#[derive(Debug)]
pub struct Judgement {
    /// The first breach of each rule, oldest first.
    pub breaches: Vec<Breach>,
    /// Those without which there would be more.
    pub exemptions: BTreeSet<Exemption>,
    /// The commands that the month needed in the end, beyond approvals and people's own decisions.
    pub extra_commands: usize,
}

#[must_use]
pub fn check(setup: Setup, records: &[Record]) -> Judgement {
    let mut past = Past::new(setup);
    let mut breaches: Vec<Breach> = Vec::new();
    let mut arriving: Vec<past::Delivery> = Vec::new();
    for (index, record) in records.iter().enumerate() {
        past.now = record.at_millis;
        let delivery = past.delivery(&record.event);
        let arrived = Vec::from_iter(arriving.extract_if(.., |earlier| earlier.from + LATENCY_MILLIS < past.now));
        arriving.extend(delivery.clone());
        for guarantee in Guarantee::ALL {
            let mut note = |rule: &'static str, judge: &dyn Fn() -> Verdict| {
                if let Err(message) = past.exemptions.judge(judge)
                    && breaches.iter().all(|breach| breach.rule != rule)
                {
                    breaches.push(Breach { guarantee: Some(guarantee), rule, message, record: index });
                }
            };
            for rule in guarantee.rules() {
                match (rule, &record.event, &delivery) {
                    (Rule::Delivery(name, judge), _, Some(delivery)) => note(name, &|| judge(&past, delivery)),
                    (Rule::Arrival(name, judge), ..) => {
                        note(name, &|| arrived.iter().try_for_each(|one| judge(&past, one)))
                    }
                    (Rule::Answer(name, judge), Event::Answered(exchange), _) => note(name, &|| judge(&past, exchange)),
                    (Rule::Views(name, judge), Event::Viewed(views), _) => note(name, &|| judge(&past, views)),
                    (Rule::End(name, judge), Event::Ended, _) => note(name, &|| judge(&past)),
                    _ => {}
                }
            }
        }
        past.add(&record.event, delivery);
    }
    let exemptions = past.exemptions.needed();
    Judgement { breaches, exemptions, extra_commands: attention::extra_commands(&past).count() }
}
