//! Words the updated clusters that report a failure and still have time to recover: the cause, and what Drover does when.
//!
//! Example: a wave has a failure budget of 1, and `a` fails at 12:02. That only counts against the budget. Once `b` is
//! due to fail at 12:05 as well, both show a rollback at 12:05.
//!
//! **Invariant:** a [`Failing`] does not change as time passes, so a watch does not send it again. Only its message counts down.

use std::collections::BTreeMap;

use hub_core::access::Visible;
use hub_core::planner::{self, Connectivity};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::catalog::spec::OnFailure;
use proto_model::time::format_duration;
use roaring::RoaringBitmap;

use super::message::Message;
use super::problem;
use super::replica::StatusSource;
use super::rollout_stop::active_rollout;
use crate::limits;

/// The next action unless the clusters recover, most drastic first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureAction {
    RollBack,
    Stop,
    CountAgainstBudget,
    /// The rollout is not running, or has no failure budget to exceed.
    MarkFailed,
}

impl FailureAction {
    /// The code in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RollBack => "roll_back",
            Self::Stop => "stop",
            Self::CountAgainstBudget => "count_against_budget",
            Self::MarkFailed => "mark_failed",
        }
    }

    fn phrase(self) -> &'static str {
        match self {
            Self::RollBack => "rolls back",
            Self::Stop => "stops the rollout",
            Self::CountAgainstBudget => "counts against the failure budget",
            Self::MarkFailed => "counts as failed",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outlook {
    pub action: FailureAction,
    /// Fleet time; `None` while no deadline runs.
    at_millis: Option<u64>,
}

impl Outlook {
    /// The most urgent is the least.
    pub(super) fn urgency(self) -> impl Ord {
        (self.at_millis.is_none(), self.action, self.at_millis)
    }

    #[must_use]
    pub fn remaining_millis(self, now_millis: u64) -> Option<u64> {
        self.at_millis.map(|at| at.saturating_sub(now_millis))
    }
}

/// The most urgent of some failing clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failing {
    pub bundle: String,
    pub cluster: String,
    /// Including `cluster`.
    pub clusters: u64,
    pub cause: Message,
    pub outlook: Outlook,
}

impl Failing {
    /// `now_millis` is fleet time.
    #[must_use]
    pub fn message(&self, now_millis: u64) -> Message {
        let place = problem::place(&self.cluster, self.clusters.saturating_sub(1));
        let recovery = if self.clusters > 1 { "they recover" } else { "it recovers" };
        let action = self.outlook.action.phrase();
        let next = match self.outlook.remaining_millis(now_millis) {
            None => "the deadline is on hold".to_owned(),
            Some(0) => format!("{action} now"),
            Some(millis) => format!("{action} in {} unless {recovery}", format_duration(millis.div_ceil(1_000))),
        };
        Message::at(self.cause.cause(), &place).detail(&next).detail(self.cause.details()).labelled("failing")
    }

    /// Hides the names that are outside a caller's scope.
    pub(super) fn masked(self, fleet: &Fleet, visible: &Visible) -> Self {
        Self { cause: self.cause.masked(|text| visible.mask(fleet, text)), ..self }
    }
}

/// The current fleet time. A replica that has just started has not received the leader's yet.
#[must_use]
pub fn fleet_time(fleet: &Fleet, replica: &dyn StatusSource) -> u64 {
    replica.planner_inputs().now_millis.max(fleet.clock_millis())
}

/// Why a bundle is failing in a cluster.
pub(super) fn cause(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle, number: u32) -> Message {
    match bundle.harmed_dependent(number).and_then(|other| fleet.bundles().get_key_value(other)) {
        Some((other, dependent)) => {
            own_cause(fleet, replica, other, dependent, number).after(&format!("dependent {other}: "))
        }
        None => own_cause(fleet, replica, name, bundle, number),
    }
}

fn own_cause(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle, number: u32) -> Message {
    let report = fleet.names().get(&number).and_then(|cluster| replica.report(cluster, name));
    let report = report.filter(|report| !bundle.reports.is_stale_report(number, report.generation));
    let Some(problem) = report.as_ref().and_then(|report| report.problems.first()) else {
        return "the spoke has reported no cause yet".into();
    };
    problem::cause_first(&problem.into()).truncated(limits::STATUS_TEXT_BYTES_MAX)
}

/// The action taken when a wave exceeds its failure budget.
fn action_over_budget(bundle: &Bundle, rollout: &Rollout) -> FailureAction {
    let has_way_back = |cluster: u32| {
        let earlier =
            [rollout.previous_pairs.get(&cluster).copied().flatten(), bundle.proofs.proven().get(&cluster).copied()];
        earlier.into_iter().flatten().any(|pair| !bundle.proofs.rejected_in().contains(&(cluster, pair)))
    };
    match rollout.policy.on_failure {
        _ if rollout.state != State::Running || rollout.skips_gates() => FailureAction::MarkFailed,
        OnFailure::Continue => FailureAction::MarkFailed,
        OnFailure::Rollback if !bundle.pauses_after_hook() && rollout.moved.0.iter().any(has_way_back) => {
            FailureAction::RollBack
        }
        _ => FailureAction::Stop,
    }
}

/// The updated clusters that are failing and have not failed. The last report of a disconnected one may be outdated.
pub(super) fn clusters(bundle: &Bundle, connectivity: &Connectivity) -> RoaringBitmap {
    let failing = bundle.failing();
    if failing.is_empty() {
        return failing;
    }
    let Some(rollout) = active_rollout(bundle) else { return RoaringBitmap::new() };
    let is_on_release = |cluster: &u32| {
        rollout.unhealthy.contains_key(cluster)
            && bundle.has_goal(*cluster)
            && !bundle.reports.unconfirmed().contains_key(cluster)
    };
    let open = failing - &rollout.failed.0 - &rollout.skipped.0 - &connectivity.disconnected;
    open.into_iter().filter(is_on_release).collect()
}

/// The failing clusters of one bundle.
pub(super) struct FailingClusters<'a> {
    fleet: &'a Fleet,
    name: &'a str,
    bundle: &'a Bundle,
    outlooks: BTreeMap<u32, Outlook>,
}

impl<'a> FailingClusters<'a> {
    /// `None` if there are none.
    pub(super) fn of(fleet: &'a Fleet, name: &'a str, bundle: &'a Bundle, connectivity: &Connectivity) -> Option<Self> {
        let failing = clusters(bundle, connectivity);
        let rollout = bundle.rollout.as_deref().filter(|_| !failing.is_empty())?;
        let action = action_over_budget(bundle, rollout);
        let fails_at = |cluster: u32| rollout.fails_at(cluster).filter(|_| !connectivity.is_impaired);
        let counted = &rollout.failed.0 - &rollout.accepted_failures.0 - &rollout.skipped.0;
        let mut outlooks = BTreeMap::new();
        for members in budget_groups(fleet, bundle, rollout) {
            let failing = &members & &failing;
            let mut times: Vec<Option<u64>> = failing.iter().map(fails_at).collect();
            times.sort_unstable_by_key(|at| at.unwrap_or(u64::MAX));
            let budget = rollout.policy.failure_budget.of(members.len());
            let tolerated = budget.saturating_sub(members.intersection_len(&counted));
            let decisive = times.get(usize::try_from(tolerated).unwrap_or(usize::MAX));
            let outlook = |cluster: u32| match decisive {
                _ if action == FailureAction::MarkFailed => Outlook { action, at_millis: fails_at(cluster) },
                Some(at_millis) => Outlook { action, at_millis: *at_millis },
                None => Outlook { action: FailureAction::CountAgainstBudget, at_millis: fails_at(cluster) },
            };
            outlooks.extend(failing.iter().map(|cluster| (cluster, outlook(cluster))));
        }
        Some(Self { fleet, name, bundle, outlooks })
    }

    pub(super) fn in_cluster(&self, replica: &dyn StatusSource, number: u32) -> Option<Failing> {
        let outlook = *self.outlooks.get(&number)?;
        Some(Failing {
            bundle: self.name.to_owned(),
            cluster: self.fleet.names().get(&number)?.clone(),
            clusters: 1,
            cause: cause(self.fleet, replica, self.name, self.bundle, number),
            outlook,
        })
    }

    pub(super) fn among(&self, replica: &dyn StatusSource, selected: &RoaringBitmap) -> Option<Failing> {
        let rollout = self.bundle.rollout.as_deref()?;
        let found = self.outlooks.iter().filter(|(cluster, _)| selected.contains(**cluster));
        let own_time = |cluster: u32| rollout.fails_at(cluster).unwrap_or(u64::MAX);
        let (first, _) = found.clone().min_by_key(|(cluster, outlook)| (outlook.urgency(), own_time(**cluster)))?;
        Some(Failing { clusters: found.count() as u64, ..self.in_cluster(replica, *first)? })
    }
}

/// The sets of clusters that share a failure budget. Without a budget, the costly division into waves changes nothing.
fn budget_groups(fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Vec<RoaringBitmap> {
    if rollout.policy.failure_budget.of(fleet.clusters().len() as u64) == 0 {
        return vec![rollout.moved.0.clone()];
    }
    planner::wave_groups(fleet, bundle, &rollout.policy).into_values().collect()
}

/// The failing clusters of a bundle that are in a caller's scope.
#[must_use]
pub fn failing_within(fleet: &Fleet, replica: &dyn StatusSource, name: &str, visible: &Visible) -> Option<Failing> {
    let all = FailingClusters::of(fleet, name, fleet.bundles().get(name)?, &replica.planner_inputs().connectivity)?;
    Some(all.among(replica, &visible.clusters_of(name))?.masked(fleet, visible))
}
