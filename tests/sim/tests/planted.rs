//! Planted bugs: each is found by the seeds, by the invariant that is there for it.
#![allow(clippy::panic, clippy::print_stdout, reason = "a test fails by panicking, and prints its seed")]

use tests_sim::{Bug, Settings, run};

/// Seeds within which a bug must show.
const SEEDS: u64 = 200;

/// Looks for a bug in seeds that are good without it, until the invariant that is there for it finds it. What follows
/// from a bug may break another one first.
///
/// `first` is a seed that is known to show the bug. If a change to a core makes a test slow, record the seed that it prints.
fn is_found_from(first: u64, bug: Bug, by: &str) {
    let mut others = Vec::new();
    for seed in first..first + SEEDS {
        match run(Settings { seed, bug: Some(bug), is_told: false }).violation {
            Some(violation) if violation.invariant == by => return println!("{bug:?} is found at seed {seed}"),
            Some(violation) => others.push(format!("seed {seed}: {violation}")),
            None => {}
        }
    }
    panic!("{by} does not find {bug:?} in {SEEDS} seeds from {first} on; others do: {others:#?}");
}

#[test]
fn older_health_counted() {
    is_found_from(11, Bug::OlderHealthCounted, "older_health");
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
    is_found_from(0, Bug::AppliedBeforeApply, "truthful");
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
fn marks_believed() {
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
    is_found_from(5, Bug::ClockTooFast, "pace");
}

#[test]
fn slots_ignored() {
    is_found_from(1, Bug::SlotsIgnored, "pace");
}

#[test]
fn budget_ignored() {
    is_found_from(24, Bug::BudgetIgnored, "budget");
}

#[test]
fn windows_turned() {
    is_found_from(0, Bug::WindowsTurned, "windows");
}

#[test]
fn retried_by_itself() {
    is_found_from(51, Bug::RetriedByItself, "back");
}

#[test]
fn untried_forgotten() {
    is_found_from(63, Bug::UntriedForgotten, "tried");
}

#[test]
fn waves_ignored() {
    is_found_from(1, Bug::WavesIgnored, "waves");
}

#[test]
fn nobody_asked() {
    is_found_from(5, Bug::NobodyAsked, "waves");
}

#[test]
fn blind_alone() {
    is_found_from(0, Bug::BlindAlone, "hub_loss");
}

#[test]
fn gap_untold() {
    is_found_from(17, Bug::GapUntold, "guard");
}

#[test]
fn takers_forgotten() {
    is_found_from(47, Bug::TakersForgotten, "guard");
}

#[test]
fn every_bug_has_its_test() {
    // Counted by hand above: a bug that is added here needs a test of its own.
    assert_eq!(Bug::ALL.len(), 32);
}
