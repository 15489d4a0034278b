//! Tests that each planted bug is detected by the invariant intended for it.
#![allow(clippy::panic, clippy::print_stdout, reason = "a test fails by panicking, and prints its seed")]

use tests_sim::{Bug, Settings, run};

/// The number of seeds within which a bug must be detected.
const SEEDS: u64 = 200;

/// Runs seeds with a bug until the expected invariant detects it. In some seeds, the bug violates another invariant
/// first.
///
/// `first` is a seed that is known to show the bug. If a change to a core makes a test slow, record the seed that it prints.
fn is_found_from(first: u64, bug: Bug, invariant: &str) {
    let mut others = Vec::new();
    for seed in first..first + SEEDS {
        match run(Settings { seed, bug: Some(bug), is_told: false }).violation {
            Some(violation) if violation.invariant == invariant => return println!("{bug:?} is found at seed {seed}"),
            Some(violation) => others.push(format!("seed {seed}: {violation}")),
            None => {}
        }
    }
    panic!("{invariant} did not detect {bug:?} in {SEEDS} seeds starting at {first}; other violations: {others:#?}");
}

#[test]
fn older_health_counted() {
    is_found_from(11, Bug::OlderHealthCounted, "stale_health");
}

#[test]
fn fence_skipped() {
    is_found_from(9, Bug::FenceSkipped, "ledger_first");
}

#[test]
fn prune_without_permit() {
    is_found_from(0, Bug::PruneWithoutPermit, "deletes");
}

#[test]
fn ledger_after_apply() {
    is_found_from(0, Bug::LedgerAfterApply, "ledger_first");
}

#[test]
fn applied_before_apply() {
    is_found_from(0, Bug::AppliedBeforeApply, "applied_reports");
}

#[test]
fn delete_by_name() {
    is_found_from(4, Bug::DeleteByName, "deletes");
}

#[test]
fn wrong_base() {
    is_found_from(0, Bug::WrongBase, "liveness");
}

#[test]
fn guard_skipped() {
    is_found_from(0, Bug::GuardSkipped, "guard");
}

#[test]
fn double_owner() {
    is_found_from(0, Bug::DoubleOwner, "one_owner");
}

#[test]
fn retarget_lost() {
    is_found_from(19, Bug::RetargetLost, "liveness");
}

#[test]
fn log_tail_lost() {
    is_found_from(1, Bug::LogTailLost, "replay");
}

#[test]
fn hand_over_deletes() {
    is_found_from(0, Bug::HandOverDeletes, "deletes");
}

#[test]
fn foreign_adopted() {
    is_found_from(1, Bug::ForeignAdopted, "one_owner");
}

#[test]
fn owner_labels_trusted() {
    is_found_from(11, Bug::MarksBelieved, "one_owner");
}

#[test]
fn suspended_written() {
    is_found_from(4, Bug::SuspendedWritten, "suspended");
}

#[test]
fn suspended_moved() {
    is_found_from(4, Bug::SuspendedMoved, "suspended");
}

#[test]
fn keep_ignored() {
    is_found_from(3, Bug::KeepIgnored, "deletes");
}

#[test]
fn epoch_kept() {
    is_found_from(2, Bug::EpochKept, "one_content");
}

#[test]
fn recount_skipped() {
    is_found_from(29, Bug::RecountSkipped, "recovery");
}

#[test]
fn late_entry() {
    is_found_from(591, Bug::LateEntry, "waves");
}

#[test]
fn session_ignored() {
    is_found_from(213, Bug::SessionIgnored, "liveness");
}

#[test]
fn clock_too_fast() {
    is_found_from(5, Bug::ClockTooFast, "pacing");
}

#[test]
fn slots_ignored() {
    is_found_from(1, Bug::SlotsIgnored, "pacing");
}

#[test]
fn budget_ignored() {
    is_found_from(24, Bug::BudgetIgnored, "budget");
}

#[test]
fn windows_inverted() {
    is_found_from(0, Bug::WindowsTurned, "windows");
}

#[test]
fn retried_automatically() {
    is_found_from(51, Bug::RetriedByItself, "no_auto_retry");
}

#[test]
fn unproven_forgotten() {
    is_found_from(63, Bug::UntriedForgotten, "unproven");
}

#[test]
fn waves_ignored() {
    is_found_from(1, Bug::WavesIgnored, "waves");
}

#[test]
fn approval_skipped() {
    is_found_from(5, Bug::NobodyAsked, "waves");
}

#[test]
fn no_watch_without_hub() {
    is_found_from(0, Bug::BlindAlone, "hub_loss");
}

#[test]
fn render_gap_hidden() {
    is_found_from(17, Bug::GapUntold, "guard");
}

#[test]
fn transfers_forgotten() {
    is_found_from(47, Bug::TakersForgotten, "guard");
}

#[test]
fn every_bug_has_its_test() {
    // Update this count after adding a test for the new bug.
    assert_eq!(Bug::ALL.len(), 32);
}
