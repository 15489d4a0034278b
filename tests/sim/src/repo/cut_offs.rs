//! Gives bundles `revertIfCutOff`, and commits changes that cut sites off.

use std::sync::Arc;

use hub_desired::source::catalog::spec::{OnFailure, RolloutPolicySpec, Wave};
use hub_desired::source::catalog::{Amount, DurationSpec};

use super::{Bundle, Item, ItemKind, Key, Repo};

/// A cluster with an object whose name starts like this can open no connection.
pub(crate) const DENY: &str = "deny";

impl Repo {
    pub(super) fn policy_of(&self, bundle: &Bundle) -> Option<Arc<RolloutPolicySpec>> {
        let mut policy = bundle.policy.clone()?;
        if let Some(secs) = self.revert_secs {
            Arc::make_mut(&mut policy).revert_if_cut_off = Some(DurationSpec { secs });
        }
        Some(policy)
    }

    /// Replaces the bundles with `b0`, which has one Deployment and goes to a canary first.
    pub(crate) fn set_canary_bundle(&mut self, on_failure: OnFailure) {
        self.set_pipeline(&[0]);
        let waves = vec![
            Wave { take: Some(Amount::Count(1)), soak: Some(DurationSpec { secs: 0 }), ..Wave::default() },
            Wave::default(),
        ];
        let policy = Arc::new(RolloutPolicySpec { waves, on_failure, ..RolloutPolicySpec::built_in() });
        self.content.bundles.values_mut().for_each(|bundle| bundle.policy = Some(Arc::clone(&policy)));
    }

    /// Changes every bundle, and adds a volume claim and a [`DENY`] object to one that has a policy.
    pub(crate) fn commit_cut_off(&mut self, choice: usize) {
        self.release();
        let mut guarded: Vec<_> = self.content.bundles.values_mut().filter(|bundle| bundle.policy.is_some()).collect();
        let index = choice % guarded.len().max(1);
        let Some(bundle) = guarded.get_mut(index) else { return };
        for (kind, name) in [(ItemKind::ConfigMap, DENY), (ItemKind::Claim, "data")] {
            let key =
                Key { kind, namespace: "shop".into(), name: format!("{name}-{}", self.counter), is_sharded: false };
            bundle.items.insert(key, Item::default());
        }
    }
}
