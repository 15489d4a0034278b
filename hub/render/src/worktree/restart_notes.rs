//! Tells those who upgrade from 0.5.0 which bundles now restart Pods that did not restart before.

use hub_desired::source::catalog::Defect;
use hub_desired::source::catalog::spec::RestartOnChange;

use super::Worktree;

impl Worktree {
    /// One note for the whole source, at the first such bundle.
    pub(super) fn restart_note(&self) -> Option<Defect> {
        let affected = self.goals.bundles.iter().filter_map(|(name, goal)| {
            let item = self.catalog.bundles.get(name)?;
            let by_default = item.spec.restart_on_change != RestartOnChange::All
                && goal.checked.values().any(|checked| checked.variant.settings.restarts_on_any_change);
            (by_default || !goal.reads_from.is_empty()).then_some(item)
        });
        let affected = Vec::from_iter(affected);
        let names = Vec::from_iter(affected.iter().map(|item| item.name.as_str())).join(", ");
        let message = format!(
            "Pods restart when a ConfigMap or Secret that they read changes, in: {names}; after an upgrade from 0.5.0, these \
             bundles wait for an approval of one restart, unless they set `restartOnChange: false`"
        );
        Some(affected.first()?.defect("spec.restartOnChange", message).as_note())
    }
}
