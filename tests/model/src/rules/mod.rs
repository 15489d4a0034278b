//! The model of the release rules in `docs/reference/rollout-rules.md`. It looks at one cluster at a time, and caches nothing.
//!
//! Tell the [`Hub`] about commits, commands, sites, reports and time. Then [`Hub::decide`] says which clusters move, and
//! [`Hub::explain`] why one waits.

mod blame;
mod commands;
mod evidence;
mod facts;
mod memory;
mod pipeline;
mod releases;
mod stops;
mod target;
mod turn;

pub use facts::*;
use turn::Turn;

use crate::switches::Rule;
use crate::terms::*;

impl Hub {
    /// Applies the rules until nothing more follows from the facts.
    pub fn decide(&mut self) -> Vec<Move> {
        let mut moves = Vec::new();
        self.confirm_adopted();
        for id in 0..self.apps.len() {
            self.judge_trials(id);
            self.fail_releases(id);
            while !self.apps[id].has_defect && self.advance_a_wave(id) {}
            moves.extend(self.move_clusters(id));
        }
        moves
    }

    fn clusters(&self) -> std::ops::Range<Cluster> {
        0..self.sites.len()
    }

    fn follows(&self, rule: Rule) -> bool {
        self.switched_off != Some(rule)
    }
}

/// The first hold that applies.
fn first<const N: usize>(holds: [(Hold, bool); N]) -> Option<Hold> {
    holds.into_iter().find_map(|(hold, applies)| applies.then_some(hold))
}
