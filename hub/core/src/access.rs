//! Decides what an authenticated caller may see and do.
//!
//! A caller's [`Rights`] are its credential's own role, which is fleet-wide, and the roles of the bindings that name it.
//!
//! **Invariant:** [`authorize`] denies whatever no grant allows, and gives the same answer for a name outside the
//! caller's scope as for one that does not exist.

mod bearer;
mod policy;
mod rights;
mod scope;
mod suspension;
#[cfg(test)]
mod tests;
mod workload;

pub use bearer::{Bearer, BearerMac, Claims};
pub use policy::{Action, Denial, authorize};
pub use rights::{Grant, Principal, Rights};
pub use scope::{Coverage, Scope, Visible};
pub use suspension::{NoTargets, SuspensionQuery, SuspensionTargets};
pub use workload::{issuer_credentials, workload_principal};

pub use crate::state::command::{Subject, SubjectKind};
pub use hub_desired::source::catalog::spec::Role;

use hub_desired::source::catalog::Catalog;

use crate::state::Fleet;
use crate::state::command::Command;

/// The commands that make the stored role bindings equal those of the root source.
#[must_use]
pub fn binding_changes(fleet: &Fleet, root: &Catalog) -> Vec<Command> {
    let stored = &fleet.access().bindings;
    let declared = &root.role_bindings;
    let removed = stored.keys().filter(|name| !declared.contains_key(*name)).map(|name| (name, None));
    let changed = declared.iter().filter(|(name, item)| stored.get(*name) != Some(&item.spec));
    let changed = changed.map(|(name, item)| (name, Some(item.spec.clone())));
    changed.chain(removed).map(|(name, spec)| Command::RoleBinding { name: name.clone(), spec }).collect()
}

/// The commands that make the stored `may.rollouts` of each source equal to those in the root source.
#[must_use]
pub fn permitted_policy_changes(fleet: &Fleet, root: &Catalog) -> Vec<Command> {
    let stored = fleet.permitted_policies();
    let declared = |source: &String| {
        let names = root.sources.get(source)?.spec.may.rollouts.as_ref()?;
        let offered = names.iter().filter_map(|name| Some(root.policy_named(name)?.spec.clone()));
        // The hub adds that approval when it renders a bundle differently.
        Some(Vec::from_iter(offered.flat_map(|policy| [policy.clone(), policy.with_first_approval()])))
    };
    let sources = root.sources.keys().chain(stored.keys().filter(|source| !root.sources.contains_key(*source)));
    let wanted = sources.map(|source| (source, declared(source)));
    let changed = wanted.filter(|(source, policies)| stored.get(*source) != policies.as_ref());
    changed.map(|(source, policies)| Command::PermitPolicies { source: source.clone(), policies }).collect()
}
