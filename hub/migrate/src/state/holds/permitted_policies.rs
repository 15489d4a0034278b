//! Stores the rollout policies that `may.rollouts` offers to a source.
//!
//! A declaration that names another policy is a defect and never becomes a goal. This hold covers the goals that the
//! source published before the root restricted it.

use crate::feature::Feature;
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Wave};
use imbl::OrdMap;

use super::{HoldHandler, HubHolds};
use crate::state::{Bundle, Refused};

impl HubHolds {
    pub(in crate::state) fn permitted_policies(&self) -> &OrdMap<String, Vec<RolloutPolicySpec>> {
        &self.permitted_policies
    }

    /// `None` stands for a bundle that updates all clusters at once.
    pub(in crate::state) fn permits_policy(&self, bundle: &str, policy: Option<&RolloutPolicySpec>) -> bool {
        let Some(permitted) = self.permitted_policies.get(bundle.split('/').next().unwrap_or_default()) else {
            return true;
        };
        permitted
            .iter()
            .any(|one| policy.map_or_else(|| one.waves == [Wave::unsoaked()], |own| own.has_same_approvals(one)))
    }

    /// Whether a bundle's goal would go out under a policy that its source may not use. A rollout that has ended leaves
    /// only proven content.
    pub(in crate::state) fn forbids_policy_of(&self, name: &str, bundle: &Bundle) -> bool {
        let policy = match &bundle.rollout {
            Some(rollout) if rollout.is_rollback || !rollout.is_in_progress() => return false,
            Some(rollout) => Some(&rollout.policy),
            None => bundle.goals.policy().as_deref(),
        };
        bundle.declaration.declared() && !self.permits_policy(name, policy)
    }
}

impl HoldHandler<'_> {
    pub(in crate::state) fn permit_policies(
        &mut self,
        source: &str,
        policies: Option<&[RolloutPolicySpec]>,
    ) -> Result<(), Refused> {
        self.header.require(Feature::Approvers)?;
        match policies {
            Some(policies) => self.holds.permitted_policies.insert(source.into(), policies.to_vec()),
            None => self.holds.permitted_policies.remove(source),
        };
        Ok(())
    }
}
