//! Reduces a month to the few actions that break a rule.

use crate::Month;
use crate::setup::Setup;

const SIMPLIFICATIONS: [fn(Setup) -> Setup; 20] = [
    |setup| Setup { is_one_application: false, ..setup },
    |setup| Setup { prepulls: false, ..setup },
    |setup| Setup { covers_regions: false, ..setup },
    |setup| Setup { groups_by_region: false, ..setup },
    |setup| Setup { updates_one_at_a_time: false, ..setup },
    |setup| Setup { depends_only_in_eu: false, ..setup },
    |setup| Setup { has_windows: false, ..setup },
    |setup| Setup { has_late_values: false, ..setup },
    |setup| Setup { has_generated_values: false, ..setup },
    |setup| Setup { has_assets: false, ..setup },
    |setup| Setup { needs_two_people: false, ..setup },
    |setup| Setup { has_metric_gates: false, ..setup },
    |setup| Setup { reverts_at_site: false, ..setup },
    |setup| Setup { db: None, dependency: None, ..setup },
    |setup| Setup { dependency: None, ..setup },
    |setup| Setup { has_store_ids: false, ..setup },
    |setup| Setup { takes_canary: false, ..setup },
    |setup| Setup { approves_rest: false, ..setup },
    |setup| Setup { approves_canary: false, ..setup },
    |setup| Setup { rolls_back: false, ..setup },
];

/// Removes actions and options for as long as the month still fails.
pub fn shrink(mut month: Month, fails: impl Fn(&Month) -> bool) -> Month {
    let mut length = month.actions.len().div_ceil(3).max(1);
    loop {
        let before = month.clone();
        for start in (0..month.actions.len()).step_by(length).rev() {
            let mut shorter = month.clone();
            shorter.actions.drain(start..(start + length).min(month.actions.len()));
            if fails(&shorter) {
                month = shorter;
            }
        }
        for simplify in SIMPLIFICATIONS.iter().filter(|_| length == 1) {
            let simpler = Month { setup: simplify(month.setup), ..month.clone() };
            if simpler != month && fails(&simpler) {
                month = simpler;
            }
        }
        if length == 1 && month == before {
            return month;
        }
        length = (length / 2).max(1);
    }
}
