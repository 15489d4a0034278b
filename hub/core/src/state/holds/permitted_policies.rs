//! Stores the rollout policies that `may.rollouts` offers to a source.
//!
//! A declaration that names another policy is a defect and never becomes a goal. This hold covers the goals that the
//! source published before the root restricted it.

use hub_desired::source::catalog::spec::RolloutPolicySpec;
use imbl::OrdMap;

use super::{HoldHandler, HubHolds};
use crate::state::Refused;

impl HubHolds {
    pub(in crate::state) fn permitted_policies(&self) -> &OrdMap<String, Vec<RolloutPolicySpec>> {
        &self.permitted_policies
    }
}

impl HoldHandler<'_> {
    pub(in crate::state) fn permit_policies(
        &mut self,
        source: &str,
        policies: Option<&[RolloutPolicySpec]>,
    ) -> Result<(), Refused> {
        match policies {
            Some(policies) => self.holds.permitted_policies.insert(source.into(), policies.to_vec()),
            None => self.holds.permitted_policies.remove(source),
        };
        Ok(())
    }
}
