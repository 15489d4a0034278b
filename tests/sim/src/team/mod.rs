//! Plays an ordinary team's month against the real hub and spoke cores, for the [checker](crate::guarantees) and the
//! [invariants](crate::invariants).
//!
//! A [`Month`] is a setup and a list of [`Action`]s. Any part of the list is a valid month too, which is what lets
//! [`shrink`] work. A new action needs a variant, an arm in `Player::act`, and a row in the generator's table.

mod action;
pub mod advice;
pub mod files;
mod generator;
mod player;
mod report;
mod shrink;

pub use action::{Action, Edit, Place};
pub use player::first_tree;
pub use report::report;
pub use shrink::shrink;

use std::collections::BTreeSet;

use crate::exemptions::Exemption;
use crate::guarantees::event::Record;
use crate::guarantees::git::Cluster;
use crate::guarantees::setup::Setup;
use crate::guarantees::{self, Breach};

/// The first [`FIRST_CLUSTERS`] exist from the start.
pub(crate) const CLUSTERS: [Cluster; 7] = ["dev", "stg", "store1", "store2", "store3", "store4", "store5"];
const FIRST_CLUSTERS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Month {
    pub setup: Setup,
    pub actions: Vec<Action>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Played {
    pub records: Vec<Record>,
    pub breaches: Vec<Breach>,
    /// Those without which a rule or an invariant would have been broken.
    pub exemptions: BTreeSet<Exemption>,
    /// The commands that it needed in the end, beyond approvals and people's own decisions.
    pub extra_commands: usize,
    /// One line for each bundle in each cluster.
    pub assignments: String,
}

impl Month {
    /// Deploys a first release, plays the actions, and follows Drover's advice until the fleet runs what Git says.
    #[must_use]
    pub fn play(&self) -> Played {
        let mut player = player::Player::start(self.setup);
        self.actions.iter().for_each(|action| player.play(*action));
        player.finish();
        player.world.check_replay();
        let records = player.world.take_records();
        let mut exemptions = player.world.exemptions.needed();
        let mut extra_commands = 0;
        let breaches = match player.world.violation() {
            // The runtime has stopped, so the remaining records mean nothing.
            Some(violation) => {
                let record =
                    records.iter().rposition(|record| record.at_millis < violation.at_millis).unwrap_or_default();
                vec![Breach { guarantee: None, rule: violation.invariant, message: violation.to_string(), record }]
            }
            None => {
                let judgement = guarantees::check(self.setup, &records);
                exemptions.extend(judgement.exemptions);
                extra_commands = judgement.extra_commands;
                judgement.breaches
            }
        };
        Played { records, breaches, exemptions, extra_commands, assignments: player.world.assignments() }
    }
}
