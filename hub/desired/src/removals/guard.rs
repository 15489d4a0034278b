//! Decides which moves of one bundle delete too much to go ahead without an operator's approval.

use std::collections::BTreeSet;
use std::fmt;

use proto_model::plural::counted;
use proto_model::{GroupKind, crd};

use super::{Removals, is_protected_kind};
use crate::limits;
use crate::source::catalog::Guard;

const FIELDS_SHOWN: usize = 3;

/// A limit that a move exceeds, with what counts towards it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    Objects { allowed: u64, now: u64, earlier: u64 },
    FleetObjects { allowed: u64, now: u64, earlier: u64 },
    EmptiedClusters { allowed: u64 },
    LastWorkload,
    ProtectedKind(GroupKind),
    Confirm { objects: u64 },
    Unverified { objects: u64 },
    Fields { crd: String, paths: Vec<String> },
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tally = |now: u64, earlier: u64| match earlier {
            0 => format!("{now} would count towards it"),
            _ => format!("{now} would count towards it after {}", counted(earlier, "earlier deletion")),
        };
        match *self {
            Self::Objects { allowed, now, earlier } => write!(
                f,
                "the limit maxDeletedObjects is {} per cluster in 24 hours, and {}",
                counted(allowed, "object"),
                tally(now, earlier)
            ),
            Self::FleetObjects { allowed, now, earlier } => write!(
                f,
                "the limit for all bundles and clusters together is {} in 24 hours, and {}",
                counted(allowed, "object"),
                tally(now, earlier)
            ),
            Self::EmptiedClusters { allowed } => write!(f, "the limit maxEmptiedClusters is {allowed}"),
            Self::LastWorkload => f.write_str("the bundle's last workload is protected"),
            Self::ProtectedKind(ref kind) => write!(f, "{kind} is a protected kind"),
            Self::Confirm { objects } => write!(f, "drover.dev/prune: confirm is on {}", counted(objects, "object")),
            Self::Unverified { objects } => write!(
                f,
                "{} may have been marked drover.dev/prune: keep in a commit of which the hub has no rendering",
                counted(objects, "object")
            ),
            Self::Fields { ref crd, ref paths } => {
                write!(f, "resources of CRD {crd} would lose {}", crd::list(paths, FIELDS_SHOWN))
            }
        }
    }
}

/// The number of objects that may be deleted fleet-wide within the guard's time window: the hub guard's share of all
/// objects, with a minimum per cluster.
#[must_use]
pub fn fleet_allowance(hub: &Guard, objects: u64, clusters: u64) -> u64 {
    hub.deletions_allowed(objects).max(limits::GUARD_FLOOR_OBJECTS * clusters)
}

/// The deletion limits that apply to one bundle, and its state as far as they depend on it.
#[derive(Clone, Copy, Debug)]
pub struct BundleGuard<'a> {
    /// The bundle's guard from before the change.
    pub own: &'a Guard,
    pub hub: &'a Guard,
    /// The number of clusters that are assigned the bundle.
    pub clusters: u64,
    /// The number of clusters that were emptied within the guard's time window.
    pub recently_emptied: u64,
    pub is_rolling_back: bool,
}

/// One cluster's move, whose deletions no operator has approved.
#[derive(Clone, Copy, Debug)]
pub struct UnapprovedMove<'a> {
    pub cluster: u32,
    pub removals: &'a Removals,
    /// The number of the bundle's objects that were deleted in the cluster within the guard's time window.
    pub recently_deleted: u64,
}

impl BundleGuard<'_> {
    /// The clusters whose move is held, either by the bundle's guard or by the hub's.
    #[must_use]
    pub fn held(&self, moves: &[UnapprovedMove<'_>]) -> BTreeSet<u32> {
        self.exceeded(moves).map(|(cluster, _)| cluster).collect()
    }

    /// The held clusters, each with the limits that its move exceeds.
    pub fn exceeded(&self, moves: &[UnapprovedMove<'_>]) -> impl Iterator<Item = (u32, Vec<Limit>)> {
        let emptied = moves.iter().filter(|step| step.removals.empties).count() as u64 + self.recently_emptied;
        let all = moves.iter().map(move |step| (step.cluster, self.limits(step, emptied)));
        all.filter(|(_, limits)| !limits.is_empty())
    }

    fn limits(&self, step: &UnapprovedMove<'_>, emptied: u64) -> Vec<Limit> {
        let Self { own, hub, clusters, .. } = *self;
        let UnapprovedMove { removals, recently_deleted, .. } = *step;
        let mut limits = Vec::new();
        let allowed = own.deletions_allowed(removals.before).min(hub.deletions_allowed(removals.before));
        // A limit of 0 stands for "never prune", which covers Jobs too.
        let now =
            if allowed == 0 && removals.may_delete_wanted() { removals.objects.len() as u64 } else { removals.counted };
        if now > 0 && recently_deleted + now > allowed {
            limits.push(Limit::Objects { allowed, now, earlier: recently_deleted });
        }
        let allowed = own.emptied_allowed(clusters).min(hub.emptied_allowed(clusters));
        if removals.empties && emptied > allowed {
            limits.push(Limit::EmptiedClusters { allowed });
        }
        // A rollback restores a release that ran without the workload, so no mistake in Git is behind it.
        if removals.is_last_workload && !self.is_rolling_back {
            limits.push(Limit::LastWorkload);
        }
        let kinds = BTreeSet::from_iter(removals.objects.iter().map(|id| &id.kind));
        let protected = kinds.into_iter().filter(|kind| is_protected_kind(kind, own) || hub.protects(kind));
        limits.extend(protected.cloned().map(Limit::ProtectedKind));
        if removals.confirms > 0 {
            limits.push(Limit::Confirm { objects: removals.confirms });
        }
        let unverified = removals.objects.iter().filter(|id| removals.unverified.contains(id)).count() as u64;
        if unverified > 0 {
            limits.push(Limit::Unverified { objects: unverified });
        }
        let dropped = removals.dropped_fields.iter();
        limits.extend(dropped.map(|(crd, paths)| Limit::Fields { crd: crd.name.clone(), paths: paths.clone() }));
        limits
    }
}
