//! Tests that each planted bug is detected by the invariant intended for it.
#![allow(clippy::panic, clippy::print_stdout, reason = "a test fails by panicking, and prints its seed")]

use tests_sim::{Bug, Settings, run};

/// The number of seeds within which a bug must be detected.
const SEEDS: u64 = 200;

/// Runs seeds with a bug until the expected invariant detects it. In some seeds, the bug violates another invariant
/// first.
///
/// `first` is a seed that is known to show the bug. If a change to a core makes a test slow, record the seed that it prints.
/// `DROVER_SIM_FIRST` searches from another seed.
fn assert_detected(first: u64, bug: Bug, invariant: &str) {
    let first = std::env::var("DROVER_SIM_FIRST").ok().and_then(|seed| seed.parse().ok()).unwrap_or(first);
    let mut others = Vec::new();
    for seed in first..first + SEEDS {
        match run(Settings { seed, bug: Some(bug), is_traced: false }).violation {
            Some(violation) if violation.invariant == invariant => return println!("{bug:?} is found at seed {seed}"),
            Some(violation) => others.push(format!("seed {seed}: {violation}")),
            None => {}
        }
    }
    panic!("{invariant} did not detect {bug:?} in {SEEDS} seeds starting at {first}; other violations: {others:#?}");
}

#[test]
fn older_health_counted() {
    assert_detected(40, Bug::OlderHealthCounted, "stale_health");
}

#[test]
fn freeze_ignored() {
    assert_detected(tests_sim::FIRST_FREEZE_SEED, Bug::FreezeIgnored, "frozen");
}

#[test]
fn fence_skipped() {
    assert_detected(55, Bug::FenceSkipped, "ledger_first");
}

#[test]
fn prune_without_permit() {
    assert_detected(0, Bug::PruneWithoutPermit, "deletes");
}

#[test]
fn ledger_after_apply() {
    assert_detected(0, Bug::LedgerAfterApply, "ledger_first");
}

#[test]
fn applied_before_apply() {
    assert_detected(0, Bug::AppliedBeforeApply, "applied_reports");
}

#[test]
fn delete_by_name() {
    assert_detected(13, Bug::DeleteByName, "deletes");
}

#[test]
fn wrong_base() {
    assert_detected(0, Bug::WrongBase, "liveness");
}

#[test]
fn guard_skipped() {
    assert_detected(0, Bug::GuardSkipped, "guard");
}

#[test]
fn double_owner() {
    assert_detected(1, Bug::DoubleOwner, "one_owner");
}

#[test]
fn retarget_lost() {
    assert_detected(134, Bug::RetargetLost, "liveness");
}

#[test]
fn log_tail_lost() {
    assert_detected(1, Bug::LogTailLost, "replay");
}

#[test]
fn hand_over_deletes() {
    assert_detected(4, Bug::HandOverDeletes, "deletes");
}

#[test]
fn foreign_adopted() {
    assert_detected(4, Bug::ForeignAdopted, "one_owner");
}

#[test]
fn owner_labels_trusted() {
    assert_detected(48, Bug::OwnerLabelsTrusted, "one_owner");
}

#[test]
fn suspended_written() {
    assert_detected(7, Bug::SuspendedWritten, "suspended");
}

#[test]
fn suspended_moved() {
    assert_detected(10, Bug::SuspendedMoved, "suspended");
}

#[test]
fn keep_ignored() {
    assert_detected(15, Bug::KeepIgnored, "deletes");
}

#[test]
fn epoch_kept() {
    assert_detected(22, Bug::EpochKept, "one_content");
}

#[test]
fn recount_skipped() {
    assert_detected(197, Bug::RecountSkipped, "recovery");
}

#[test]
fn session_ignored() {
    assert_detected(554, Bug::SessionIgnored, "liveness");
}

#[test]
fn clock_too_fast() {
    assert_detected(5, Bug::ClockTooFast, "gates");
}

#[test]
fn windows_inverted() {
    assert_detected(0, Bug::WindowsInverted, "gates");
}

#[test]
fn no_watch_without_hub() {
    assert_detected(0, Bug::NoWatchWithoutHub, "hub_loss");
}

#[test]
fn render_gap_hidden() {
    assert_detected(171, Bug::RenderGapHidden, "guard");
}

#[test]
fn every_bug_has_its_test() {
    // Update this count after adding a test for the new bug.
    assert_eq!(Bug::ALL.len(), 25);
}
