//! Enforces `dependsOn`: a bundle is applied after its dependencies and removed before them.
//!
//! The reverse order on removal keeps an operator running until the custom resources with its finalizers are gone.

use std::collections::BTreeSet;

use proto_model::ObjectProblem;
use proto_model::assign::Entry;
use proto_model::variant::{Dependency, Until};

use super::bundle_state::{Bundle, Bundles};
use super::queue::WorkQueue;
use crate::ledger::Ledger;
use crate::ledger_store::{Commit, LedgerStore};
use crate::status::report::{remaining_dependent, unmet_dependency};

/// One problem for each dependency that is not met.
pub(super) fn unmet(bundles: &Bundles, ledger: &Ledger, dependencies: &[Dependency]) -> Vec<ObjectProblem> {
    let check = |dependency: &Dependency| {
        let is_met: fn(&Bundle) -> bool = match dependency.until {
            Until::Installed => |bundle| bundle.installed,
            Until::Healthy => |bundle| bundle.installed && bundle.is_healthy(),
            Until::Current if ledger.reverted(&dependency.bundle).is_some() => |_| false,
            // Pruning is not required: an object that is transferred to the dependent cannot leave before the dependent is applied.
            Until::Current => Bundle::is_current,
        };
        let is_assigned = ledger.is_assigned(&dependency.bundle);
        let is_ready = is_assigned && bundles.get(&dependency.bundle).is_some_and(is_met);
        (!is_ready).then(|| unmet_dependency(dependency, is_assigned))
    };
    dependencies.iter().filter_map(check).collect()
}

pub(super) fn enqueue_dependents(queue: &mut WorkQueue, store: &LedgerStore, name: &str) {
    for (other, content) in store.contents() {
        if content.variant().settings.depends_on.iter().any(|dependency| dependency.bundle == name) {
            queue.push(other);
        }
    }
}

/// The bundles that `name` depends on, directly or through others.
pub(super) fn transitive<'a>(store: &'a LedgerStore, name: &str) -> BTreeSet<&'a str> {
    let direct = |name: &str| store.settings(name).into_iter().flat_map(|settings| &settings.depends_on);
    let mut found = BTreeSet::new();
    let mut stack: Vec<&Dependency> = direct(name).collect();
    while let Some(next) = stack.pop() {
        if next.bundle != name && found.insert(next.bundle.as_str()) {
            stack.extend(direct(&next.bundle));
        }
    }
    found
}

pub(super) fn down(bundles: &Bundles, store: &LedgerStore, name: &str) -> Vec<String> {
    let is_down = |other: &&str| bundles.get(*other).is_some_and(|bundle| bundle.is_down);
    transitive(store, name).into_iter().filter(is_down).map(str::to_owned).collect()
}

pub(super) fn enqueue_transitive_dependents(queue: &mut WorkQueue, store: &LedgerStore, name: &str) {
    queue.push_all(store.contents().keys().filter(|other| transitive(store, other).contains(name)));
}

/// Copies the dependencies of newly removed bundles into their inventories, because the commit drops their content.
pub(super) fn record_for_removal(
    bundles: &mut Bundles,
    queue: &mut WorkQueue,
    ledger: &Ledger,
    commit: &Commit,
    now: u64,
) {
    for name in ledger.entries.keys() {
        let is_removed = !ledger.is_assigned(name);
        if is_removed {
            // A dependent that it waits for may have been forgotten or assigned again.
            queue.push(name);
        }
        let Some(bundle) = bundles.get_mut(name).filter(|_| commit.changed.contains(name)) else { continue };
        let depended_on = match commit.removed_contents.get(name) {
            _ if !is_removed => BTreeSet::new(),
            Some(content) => {
                content.variant().settings.depends_on.iter().map(|dependency| dependency.bundle.clone()).collect()
            }
            // The entry updates a removal that had already started.
            None => continue,
        };
        if depended_on != bundle.depended_on {
            bundle.depended_on = depended_on;
            bundle.mark_unsaved(now);
        }
    }
}

/// The problem to report if a dependent is also being removed and still has objects.
pub(super) fn blocking_removal(bundles: &Bundles, ledger: &Ledger, name: &str) -> Option<ObjectProblem> {
    let dependencies_of = |name: &str| {
        let is_removed = matches!(ledger.entries.get(name), Some(Entry::Remove(_)));
        bundles.get(name).filter(|_| is_removed).into_iter().flat_map(|bundle| &bundle.depended_on).map(String::as_str)
    };
    // Bundles in a dependency cycle do not wait for each other.
    let is_reachable = |to: &str| {
        let (mut visited, mut stack) = (BTreeSet::new(), vec![name]);
        while let Some(next) = stack.pop() {
            if visited.insert(next) {
                stack.extend(dependencies_of(next));
            }
        }
        visited.contains(to)
    };
    let (dependent, _) = bundles.iter().find(|(other, bundle)| {
        dependencies_of(other).any(|dependency| dependency == name)
            && blocks_dependencies(bundle)
            && !is_reachable(other)
    })?;
    Some(remaining_dependent(dependent))
}

/// Namespaces and CRDs do not count, because their deletion may itself wait for the dependency's objects.
pub(super) fn blocks_dependencies(bundle: &Bundle) -> bool {
    bundle.objects.keys().any(|identity| !identity.kind.is_shared())
}
