//! Plays an ordinary team's month against the real hub and spoke cores, for the [checker](crate::guarantees) and the
//! [invariants](crate::invariants).
//!
//! The months come from [`tests_months`]. A new action needs an arm in `Player::act`.

pub mod advice;
pub mod files;
mod player;
mod report;

pub use report::report;
pub(crate) use tests_months::CLUSTERS;
pub use tests_months::{Action, Edit, Month, Place, first_tree, shrink};

use crate::guarantees::event::Record;
use crate::guarantees::{self, Breach};

#[derive(Debug, PartialEq, Eq)]
pub struct Played {
    pub records: Vec<Record>,
    pub breaches: Vec<Breach>,
    /// Empty unless `DROVER_SIM_LINES` is set.
    pub trace: String,
}

pub trait Play {
    /// Deploys a first release, plays the actions, and follows Drover's advice until the fleet runs what Git says.
    #[must_use]
    fn play(&self) -> Played;
}

impl Play for Month {
    fn play(&self) -> Played {
        let mut player = player::Player::start(self.setup);
        self.actions.iter().for_each(|action| player.play(*action));
        player.finish();
        player.world.check_replay();
        let records = player.world.take_records();

        let breaches = match player.world.violation() {
            // The runtime has stopped, so the remaining records mean nothing.
            Some(violation) => {
                let record =
                    records.iter().rposition(|record| record.at_millis < violation.at_millis).unwrap_or_default();
                vec![Breach { guarantee: None, rule: violation.invariant, message: violation.to_string(), record }]
            }
            None => guarantees::check(self.setup, &records),
        };
        Played { records, breaches, trace: player.world.trace() }
    }
}
