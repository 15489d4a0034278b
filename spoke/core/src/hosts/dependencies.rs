//! Enforces `dependsOn` between Ansible bundles: a bundle runs after its dependencies and is removed before them.

use std::collections::BTreeSet;

use proto_model::ObjectProblem;
use proto_model::assign::Entry;
use proto_model::variant::{Dependency, Until};

use super::Bundles;
use crate::ledger_store::LedgerStore;
use crate::status::report::{remaining_dependent, unmet_dependency};

/// One problem for each bundle that must act before this one may change hosts.
pub(super) fn blockers(bundles: &Bundles, store: &LedgerStore, name: &str) -> Vec<ObjectProblem> {
    match store.settings(name) {
        // The reverted change may have broken the dependency too.
        _ if store.ledger().reverted(name).is_some() => Vec::new(),
        Some(settings) => settings.depends_on.iter().filter_map(|on| unmet(bundles, store, on)).collect(),
        None => remaining_dependents(bundles, store, name),
    }
}

fn unmet(bundles: &Bundles, store: &LedgerStore, dependency: &Dependency) -> Option<ObjectProblem> {
    let Dependency { bundle: name, until } = dependency;
    let (Some(entry @ Entry::Run(_)), Some(bundle)) = (store.ledger().entries.get(name), bundles.get(name)) else {
        return Some(unmet_dependency(dependency, false));
    };
    let is_met = match until {
        Until::Installed => bundle.record.installed,
        Until::Healthy => bundle.is_healthy(),
        Until::Current => bundle.is_healthy() && bundle.has_started(entry) && store.ledger().reverted(name).is_none(),
    };
    (!is_met).then(|| unmet_dependency(dependency, true))
}

fn remaining_dependents(bundles: &Bundles, store: &LedgerStore, name: &str) -> Vec<ObjectProblem> {
    let dependencies_of = |name: &str| {
        let pair = bundles.get(name).zip(store.ledger().entries.get(name));
        let removing = pair.filter(|(bundle, entry)| bundle.needs_removal(entry));
        removing.into_iter().flat_map(|(bundle, _)| &bundle.record.depends_on).map(String::as_str)
    };
    // Bundles in a dependency cycle do not wait for each other.
    let (mut reachable, mut stack) = (BTreeSet::new(), vec![name]);
    while let Some(next) = stack.pop() {
        if reachable.insert(next) {
            stack.extend(dependencies_of(next));
        }
    }
    let dependents = bundles.keys().filter(|other| dependencies_of(other).any(|dependency| dependency == name));
    dependents.filter(|other| !reachable.contains(other.as_str())).map(|other| remaining_dependent(other)).collect()
}
