//! Chooses the next run. One runs at a time, because bundles share hosts and their package managers.

use proto_model::ansible::Backend;

use super::live_diff::LiveDiffs;
use super::{Bundles, dependencies};
use crate::ledger_store::LedgerStore;
use crate::port::playbook::Purpose;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    pub(super) next: Option<(String, Purpose)>,
    /// When another run becomes due. A blocked run needs no timer, because an event unblocks it.
    pub(super) wake_at: Option<u64>,
}

pub(super) fn compute(bundles: &Bundles, diffs: &LiveDiffs, store: &LedgerStore, now: u64) -> Schedule {
    let mut runs: Vec<(&String, Purpose, u64)> = Vec::new();
    for (name, bundle) in bundles {
        let Some(entry) = store.ledger().entries.get(name) else { continue };
        if diffs.is_wanted(name) {
            runs.push((name, Purpose::Diff, 0));
        }
        let is_foreign = store.settings(name).is_some_and(|settings| settings.backend() != Backend::Ansible);
        if is_foreign || store.ledger().is_suspended(name) {
            continue;
        }
        let may_start =
            |purpose: Purpose| !purpose.changes_hosts() || dependencies::blockers(bundles, store, name).is_empty();
        let scheduled = bundle.scheduled_runs(entry).into_iter().filter(|(purpose, _)| may_start(*purpose));
        runs.extend(scheduled.map(|(purpose, at)| (name, purpose, at)));
    }
    let wake_at = runs.iter().map(|(_, _, at)| *at).filter(|at| *at > now).min();
    runs.retain(|(_, _, at)| *at <= now);
    // When one commit changes a bundle and its dependency, the dependency goes first even if it was already installed.
    let follows_another = |name: &str| {
        let dependencies = store.settings(name).into_iter().flat_map(|settings| &settings.depends_on);
        let is_due =
            |name: &String| runs.iter().any(|(other, purpose, _)| *other == name && *purpose == Purpose::Apply);
        dependencies.map(|dependency| &dependency.bundle).any(is_due)
    };
    let next = runs.iter().min_by_key(|&&(name, purpose, at)| {
        let is_recorded = purpose.changes_hosts() && bundles.get(name).is_some_and(|bundle| bundle.record.is_running);
        // Health playbooks and checks take turns by age, so that neither starves the other.
        (!is_recorded, purpose.min(Purpose::Health), purpose == Purpose::Apply && follows_another(name), at, purpose)
    });
    Schedule { next: next.map(|&(name, purpose, _)| (name.clone(), purpose)), wake_at }
}
