//! Health rules for the custom resources of popular operators.
//!
//! The rules ([`rule`]) are static data in a [`table`], so a kind costs nothing until one of its objects is assessed.
//! Messages quote the object's own conditions. The few kinds that need counting have a function in [`custom`]. Rules
//! apply to a group and kind, regardless of version.
//!
//! The tests check the rules against the sample objects in `tests/health`, and generate the tables in
//! `docs/reference/health.md`.

mod cloud_native_pg;
mod custom;
#[cfg(test)]
mod markdown;
mod progressive;
mod rule;
mod table;
mod upgrades;
mod virtual_machine;

use proto_model::GroupKind;

pub(crate) use cloud_native_pg::is_fenced;
pub(super) use rule::Rule;
pub(super) use upgrades::provider_control_plane;

/// How the library assesses a kind.
#[derive(Clone, Copy)]
pub(super) enum KindHealth {
    /// No controller writes a status, so the object is Healthy as soon as it exists.
    NoStatus,
    Rule(&'static Rule),
}

/// Looks up a kind; `None` if the library has no entry for it.
pub(super) fn lookup(kind: &GroupKind) -> Option<KindHealth> {
    let rows = table::LIBRARY.iter().flat_map(|family| family.rows);
    let mut rows = rows.filter(|row| row.group == kind.group);
    let row = rows.find(|row| row.kinds.contains(&kind.kind.as_str()) || row.kinds == table::ANY)?;
    Some(row.health)
}

#[cfg(test)]
mod tests;
