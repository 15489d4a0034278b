//! How far a rollback has got, and which clusters still have the release that it undoes.

use hub_core::state::Fleet;
use hub_delivery::facts::journal::FAILED_NAMED_MAX;
use hub_delivery::facts::{Bundle, Status};
use hub_releases::facts::{Clusters, Standing, places};
use hub_releases::obstacles;
use hub_releases::rules::holds::Hold;

use super::context::Context;
use super::replica::StatusSource;
use super::rollout_model::Rollout;
use super::rollout_progress::reported_text;
use super::rollout_stop::Remainder;

/// Clusters that one sentence names; the rest are counted.
const NAMED_MAX: usize = 3;

/// Why a cluster is not rolled back or updated. Ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It is assigned the earlier content, but did not become Healthy in time.
    Unhealthy,
    NothingToReturnTo,
    Skipped,
    /// Its spoke cannot run the content.
    Unsupported,
    Guarded,
    /// Another hold, which the message names.
    Held,
    Frozen,
    Suspended,
    Offline,
    NotJoined,
    Updating,
}

impl Obstacle {
    fn of(hold: Hold) -> Self {
        match hold {
            Hold::Suspended => Self::Suspended,
            Hold::Offline => Self::Offline,
            Hold::Obstacle(obstacles::Obstacle::Unfit) => Self::Unsupported,
            Hold::Obstacle(obstacles::Obstacle::Refused) => Self::Guarded,
            _ => Self::Updating,
        }
    }

    /// The value in the API and in JSON output.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unhealthy => "unhealthy",
            Self::NothingToReturnTo => "nothing_to_return_to",
            Self::Held => "held",
            Self::Skipped => "skipped",
            Self::Unsupported => "unsupported",
            Self::NotJoined => "not_joined",
            Self::Guarded => "guard",
            Self::Frozen => "frozen",
            Self::Suspended => "suspended",
            Self::Offline => "offline",
            Self::Updating => "updating",
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::NothingToReturnTo => "no earlier release to return to",
            Self::Guarded => "held by the deletion guard",
            Self::Unsupported => "its spoke is too old for the release, or it lacks a value",
            Self::NotJoined => "has not joined",
            other => other.as_str(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnrestoredCluster {
    pub cluster: String,
    pub obstacle: Obstacle,
    pub message: String,
}

/// The first clusters of a list, worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unrestored {
    pub clusters: Vec<UnrestoredCluster>,
    pub more: u64,
}

impl Unrestored {
    /// Such as `not rolled back: a (offline), b (suspended)`; `None` if the list is empty.
    pub(super) fn sentence(&self) -> Option<String> {
        let named = self.clusters.iter().take(NAMED_MAX).map(|one| format!("{} ({})", one.cluster, one.message));
        let named = named.collect::<Vec<_>>().join(", ");
        match self.more + self.clusters.len().saturating_sub(NAMED_MAX) as u64 {
            _ if named.is_empty() => None,
            0 => Some(format!("not rolled back: {named}")),
            more => Some(format!("not rolled back: {named} and {more} more")),
        }
    }
}

/// Lists the clusters of one bundle that a rollback does not reach.
pub struct RollbackCheck<'a> {
    pub fleet: &'a Fleet,
    pub replica: &'a dyn StatusSource,
    pub name: &'a str,
    pub bundle: &'a Bundle,
    /// Limits the list to a caller's clusters.
    pub covered: Option<&'a Clusters>,
}

impl RollbackCheck<'_> {
    /// The clusters that the last rollback has not restored.
    #[must_use]
    pub fn remaining(&self) -> Unrestored {
        let undone =
            Rollout::shown(self.fleet, self.bundle).filter(|shown| shown.mark().standing == Standing::RolledBack);
        undone
            .map(|undone| unrestored(&Context::new(self.fleet, self.replica), undone, self.covered))
            .unwrap_or_default()
    }
}

/// `undone` is a rollout that was rolled back.
pub(super) fn unrestored(cx: &Context<'_>, undone: Rollout<'_>, covered: Option<&Clusters>) -> Unrestored {
    let (name, remainder) = (undone.own.name, Remainder::of(undone));
    let mut all = Vec::new();
    let mut add = |obstacle: Obstacle, own: &Clusters| {
        all.extend(places::clusters_of(own).into_iter().map(|cluster| (obstacle, cluster)));
    };
    if !remainder.due.is_empty() {
        for (hold, own) in undone.delivery.not_returned(cx.library(), &cx.now, undone.home()) {
            let Some(obstacle) = hold.map(Obstacle::of) else { continue };
            let disconnected = &own - places::within(&own, &cx.now.connected);
            add(if obstacle == Obstacle::Updating { Obstacle::Offline } else { obstacle }, &disconnected);
            add(obstacle, &(own - disconnected));
        }
    }
    // An unavailable cluster cannot even apply what it has been assigned.
    let suspended = cx.now.suspended(name) | undone.own.bundle.with_status(Status::Suspended);
    let suspended = places::within(&remainder.updating, &suspended);
    let updating = places::within(&remainder.updating, &cx.now.connected) - &suspended;
    add(Obstacle::Offline, &(remainder.updating - &updating - &suspended));
    add(Obstacle::Suspended, &suspended);
    add(Obstacle::Updating, &updating);
    add(Obstacle::Unhealthy, &remainder.unhealthy);
    add(Obstacle::NothingToReturnTo, &remainder.stranded);
    all.retain(|(_, cluster)| covered.is_none_or(|covered| covered.contains(*cluster)));
    all.sort_unstable();
    let describe = |&(obstacle, number): &(Obstacle, u32)| {
        let message = match obstacle {
            Obstacle::Unhealthy => reported_text(cx, name, number),
            other => other.text().into(),
        };
        Some(UnrestoredCluster { cluster: cx.cluster_name(number)?.into(), obstacle, message })
    };
    let clusters = Vec::from_iter(all.iter().filter_map(describe).take(FAILED_NAMED_MAX));
    Unrestored { more: (all.len() - clusters.len()) as u64, clusters }
}
