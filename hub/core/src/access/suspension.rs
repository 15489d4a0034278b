//! Selects the clusters that a caller suspends or resumes with a label selector.

use hub_desired::source::selector::Selector;
use proto_model::Digest;
use proto_model::suspend::CLUSTER;
use roaring::RoaringBitmap;

use super::{Rights, Role, Visible};
use crate::state::Fleet;

pub struct SuspensionQuery<'a> {
    pub selector: Selector,
    /// A full name; `None` for whole clusters.
    pub bundle: Option<&'a str>,
    pub is_resume: bool,
}

/// Covers only clusters and bundles that the caller can see.
#[derive(Debug, Default)]
pub struct SuspensionTargets {
    /// Sorted.
    pub names: Vec<String>,
    pub numbers: RoaringBitmap,
    /// Clusters that are left out, because the caller is no operator there.
    pub denied: usize,
    /// Matching clusters that keep another suspension after a resume.
    pub still_suspended: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoTargets {
    NoMatch,
    /// No matching cluster has the bundle to suspend, or the suspension to end.
    NothingToChange,
    Denied,
}

impl SuspensionTargets {
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(self.names.join(" ").as_bytes())
    }
}

impl SuspensionQuery<'_> {
    /// Each cluster needs the same scope as for [`Action::Suspend`](super::Action::Suspend).
    pub fn select(&self, fleet: &Fleet, rights: &Rights) -> Result<SuspensionTargets, NoTargets> {
        let [visible, granted] =
            [Role::Viewer, Role::Operator].map(|role| rights.scope(role).map(|scope| scope.evaluate(fleet)));
        let seen = visible.as_ref().map(|one| self.bundle.map_or_else(|| one.clusters(), |name| one.clusters_of(name)));
        let allowed = granted.map(|one| self.bundle.map_or_else(|| one.whole_clusters(), |name| one.clusters_of(name)));
        let (mut targets, mut has_match) = (SuspensionTargets::default(), false);
        for (name, cluster) in fleet.clusters() {
            let is_in = |set: &Option<RoaringBitmap>| set.as_ref().is_none_or(|set| set.contains(cluster.number));
            if !is_in(&seen) || !cluster.matches_filter(&self.selector) {
                continue;
            }
            has_match = true;
            let applies = if self.is_resume {
                let stays = self.stays_suspended(fleet, visible.as_ref(), name, cluster.number);
                targets.still_suspended += usize::from(stays);
                fleet.holds().has_suspension(name, self.bundle)
            } else {
                self.bundle.is_none_or(|bundle| fleet.can_suspend(cluster.number, bundle))
            };
            if applies && is_in(&allowed) {
                targets.names.push(name.clone());
                targets.numbers.insert(cluster.number);
            } else if applies {
                targets.denied += 1;
            }
        }
        match () {
            () if !targets.names.is_empty() => Ok(targets),
            () if targets.denied > 0 => Err(NoTargets::Denied),
            () if has_match => Err(NoTargets::NothingToChange),
            () => Err(NoTargets::NoMatch),
        }
    }

    /// Whether another suspension at the hub overlaps the one that ends.
    fn stays_suspended(&self, fleet: &Fleet, visible: Option<&Visible>, cluster: &str, number: u32) -> bool {
        if let Some(bundle) = self.bundle {
            return fleet.holds().has_suspension(cluster, None) && fleet.can_suspend(number, bundle);
        }
        let mut scopes = fleet.suspensions().get(cluster).into_iter().flat_map(|all| all.keys());
        scopes.any(|scope| scope != CLUSTER && visible.is_none_or(|one| one.has_deployment(fleet, cluster, scope)))
    }
}
