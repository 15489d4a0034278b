//! Enforces `dependsOn`: a bundle is applied after its dependencies and removed before them.
//!
//! The reverse order on removal keeps an operator running until the custom resources with its finalizers are gone.

use std::collections::BTreeSet;

use proto_model::assign::Entry;
use proto_model::variant::{Dependency, Until};
use proto_model::{Identity, ObjectProblem};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use super::queue::WorkQueue;
use crate::ledger::Ledger;
use crate::ledger_store::{Commit, LedgerStore};
use crate::object::health;
use crate::status::report::{former_dependent, remaining_dependent, unmet_dependency};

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

/// A dependency that is still applying a release.
pub(super) fn updating<'a>(bundles: &Bundles, store: &'a LedgerStore, name: &str) -> Option<&'a str> {
    let is_updating = |bundle: &Bundle| !bundle.release.state.has_passed && !bundle.is_current();
    let mut assigned = transitive(store, name).into_iter().filter(|other| store.ledger().is_assigned(other));
    assigned.find(|other| bundles.get(*other).is_some_and(is_updating))
}

/// Keeps the dependencies in the inventory, because the ledger drops a bundle's content before its objects are gone.
pub(super) fn record(bundle: &mut Bundle, dependencies: &[Dependency], now: u64) {
    let count = bundle.depended_on.len();
    bundle.depended_on.extend(dependencies.iter().map(|dependency| dependency.bundle.clone()));
    if bundle.depended_on.len() > count {
        bundle.mark_unsaved(now);
    }
}

/// Drops the dependencies of earlier content once its custom resources are gone. Other objects need no operator for that.
pub(super) fn forget_former(bundle: &mut Bundle, dependencies: &[Dependency], queue: &mut WorkQueue, now: u64) {
    let is_former = |name: &String| dependencies.iter().all(|dependency| dependency.bundle != *name);
    let needs_operator = |(identity, object): (&Identity, &ObjectState)| {
        object.target.is_none() && !health::is_built_in(&identity.kind.group)
    };
    if bundle.depended_on.iter().any(is_former) && !bundle.objects.iter().any(needs_operator) {
        bundle.depended_on.extract_if(.., is_former).for_each(|name| queue.push(&name));
        bundle.mark_unsaved(now);
    }
}

/// A removed bundle may never have been planned by this process.
pub(super) fn record_for_removal(
    bundles: &mut Bundles,
    queue: &mut WorkQueue,
    ledger: &Ledger,
    commit: &Commit,
    now: u64,
) {
    for name in ledger.entries.keys().filter(|name| !ledger.is_assigned(name)) {
        // A dependent that it waits for may have changed, or have been forgotten.
        queue.push(name);
        if let Some((bundle, content)) = bundles.get_mut(name).zip(commit.removed_contents.get(name)) {
            record(bundle, &content.variant().settings.depends_on, now);
        }
    }
}

/// The problem to report while a dependent is deleting its objects. The hub holds a removal for those that keep them.
pub(super) fn blocking_removal(bundles: &Bundles, store: &LedgerStore, name: &str) -> Option<ObjectProblem> {
    let ledger = store.ledger();
    let is_removed = |name: &str| matches!(ledger.entries.get(name), Some(Entry::Remove(_)));
    // Removed bundles in a dependency cycle do not wait for each other.
    let (mut reachable, mut stack) = (BTreeSet::new(), vec![name]);
    while let Some(next) = stack.pop() {
        if is_removed(next) && reachable.insert(next) {
            stack.extend(bundles.get(next).into_iter().flat_map(|bundle| &bundle.depended_on).map(String::as_str));
        }
    }
    let is_former = |other: &str| {
        store
            .settings(other)
            .is_some_and(|settings| settings.depends_on.iter().all(|dependency| dependency.bundle != name))
    };
    let mut dependents = bundles.iter().filter(|(_, bundle)| bundle.depended_on.contains(name));
    dependents.find_map(|(other, bundle)| {
        if is_removed(other) {
            (blocks_dependencies(bundle) && !reachable.contains(other.as_str())).then(|| remaining_dependent(other))
        } else {
            is_former(other).then(|| former_dependent(other))
        }
    })
}

/// Namespaces and CRDs do not count, because their deletion may itself wait for the dependency's objects.
pub(super) fn blocks_dependencies(bundle: &Bundle) -> bool {
    bundle.objects.keys().any(|identity| !identity.kind.is_shared())
}
