//! Enforces `dependsOn`: a bundle is applied after its dependencies and removed before them.
//!
//! The reverse order on removal keeps an operator running until the custom resources with its finalizers are gone.

use std::collections::BTreeSet;

use proto_model::ObjectProblem;
use proto_model::assign::Entry;
use proto_model::protocol_text::WAITS_FOR_BUNDLE;
use proto_model::variant::{Dependency, Until};

use super::bundle_state::{Bundle, Bundles};
use super::queue::WorkQueue;
use crate::ledger::Ledger;
use crate::ledger_store::{Commit, LedgerStore};

/// One problem for each dependency that is not met.
pub(super) fn unmet(bundles: &Bundles, ledger: &Ledger, dependencies: &[Dependency]) -> Vec<ObjectProblem> {
    let check = |Dependency { bundle: name, until }: &Dependency| {
        let (condition, is_met): (_, fn(&Bundle) -> bool) = match until {
            Until::Installed => ("installed", |bundle| bundle.installed),
            Until::Healthy => ("healthy", |bundle| bundle.installed && bundle.is_healthy()),
            // Pruning is not required: an object that is transferred to the dependent cannot leave before the dependent is applied.
            Until::Current => ("current", Bundle::is_current),
        };
        if !ledger.is_assigned(name) {
            return Some(waiting_for(name, &format!(" ({condition}), which is not assigned to this cluster")));
        }
        (!bundles.get(name).is_some_and(is_met)).then(|| waiting_for(name, &format!(" ({condition})")))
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
    Some(waiting_for(dependent, ", which depends on this bundle, to be removed first"))
}

/// Namespaces and CRDs do not count, because their deletion may itself wait for the dependency's objects.
pub(super) fn blocks_dependencies(bundle: &Bundle) -> bool {
    bundle.objects.keys().any(|identity| !identity.kind.is_shared())
}

fn waiting_for(bundle: &str, detail: &str) -> ObjectProblem {
    ObjectProblem::new(None, false, format!("{WAITS_FOR_BUNDLE}{bundle}{detail}"))
}
