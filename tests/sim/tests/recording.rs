//! Checks the published table of exemptions against the recorded months.

use tests_sim::recording::{RECORD_COMMAND, RECORDED_SEEDS, with_current_table};

const RECORDED: &str = include_str!("recorded-months.txt");

#[test]
fn the_published_exemptions_are_those_of_the_checker() {
    let page = include_str!("../../../docs/test-coverage.md");
    assert!(with_current_table(page, RECORDED).as_deref() == Some(page), "run `{RECORD_COMMAND} -- --saved`");
}

#[test]
fn every_month_is_recorded() {
    let saved = include_str!("saved-months.jsonl").lines().count();
    assert_eq!(RECORDED.lines().count() as u64, saved as u64 + RECORDED_SEEDS, "run `{RECORD_COMMAND}`");
}
