//! Words the updated clusters that report a failure and still have time to recover: the cause, and what Drover does when.
//!
//! Example: a wave has a failure budget of 1, and `a` fails at 12:02. That only counts against the budget. Once `b` is
//! due to fail at 12:05 as well, both show a rollback at 12:05.
//!
//! **Invariant:** a [`Failing`] does not change as time passes, so a watch does not send it again. Only its message counts down.

use std::collections::BTreeMap;

use hub_core::access::Visible;
use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Status};
use hub_releases::Blame;
use hub_releases::facts::{Clusters, Count, Flag, Secs, Union, places};
use proto_model::time::format_duration;
use proto_model::verdict::Verdict;

use super::bundle_stage::BundleStage;
use super::context::Context;
use super::message::Message;
use super::replica::StatusSource;
use super::{application, problem};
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
#[must_use]
pub fn cause(context: &Context<'_>, name: &str, number: u32) -> Message {
    let works = |stage: &BundleStage<'_>| {
        stage.place(number).is_some_and(|place| !stage.app.deployments.flags.get(&Flag::Broken).contains(place))
    };
    match context.stage(name).filter(works).and_then(|stage| application::harmed(stage, number)) {
        Some(other) => own_cause(context, other, number).after(&format!("dependent {other}: ")),
        None => own_cause(context, name, number),
    }
}

fn own_cause(context: &Context<'_>, name: &str, number: u32) -> Message {
    let report = context.report(name, number);
    let Some(problem) = report.as_ref().and_then(|report| report.problems.first()) else {
        return "the spoke has reported no cause yet".into();
    };
    problem::cause_first(&problem.into()).truncated(limits::STATUS_TEXT_BYTES_MAX)
}

/// The updated clusters of one bundle that are failing and have not failed.
pub struct FailingClusters<'a> {
    context: &'a Context<'a>,
    name: &'a str,
    /// Each with the time at which it fails itself.
    outlooks: BTreeMap<u32, (Outlook, Option<u64>)>,
}

impl<'a> FailingClusters<'a> {
    /// `None` if there are none. The last report of a disconnected cluster may be outdated, so that is left out.
    #[must_use]
    pub fn of(context: &'a Context<'a>, name: &str) -> Option<Self> {
        let stage = context.stage(name).filter(|stage| !context.suspects(stage.app).in_doubt.is_empty())?;
        let excluded = &context.inputs.connectivity.disconnected | fails_for_siblings(stage);
        let mut waves = BTreeMap::<_, Vec<Blame>>::new();
        for blame in hub_releases::failing(&stage.delivery.rules, stage.app) {
            waves.entry((blame.stage, blame.version, blame.wave)).or_default().push(blame);
        }
        let own = waves.into_iter().filter(|((own, ..), _)| *own == stage.stage);
        let all = own.flat_map(|(_, blames)| outlooks(context, stage, &blames));
        let outlooks = BTreeMap::from_iter(all.filter(|(cluster, _)| !excluded.contains(*cluster)));
        (!outlooks.is_empty()).then_some(Self { context, name: stage.name, outlooks })
    }

    #[must_use]
    pub fn clusters(&self) -> Clusters {
        self.outlooks.keys().collect()
    }

    #[must_use]
    pub fn in_cluster(&self, number: u32) -> Option<Failing> {
        Some(Failing {
            outlook: self.outlooks.get(&number)?.0,
            bundle: self.name.to_owned(),
            cluster: self.context.cluster_name(number)?.to_owned(),
            clusters: 1,
            cause: cause(self.context, self.name, number),
        })
    }

    /// The most urgent of these clusters.
    #[must_use]
    pub fn among(&self, selected: &Clusters) -> Option<Failing> {
        let found = self.outlooks.iter().filter(|(cluster, _)| selected.contains(**cluster));
        let (first, _) = found.clone().min_by_key(|(_, (outlook, at))| (outlook.urgency(), at.unwrap_or(u64::MAX)))?;
        Some(Failing { clusters: found.count() as u64, ..self.in_cluster(*first)? })
    }
}

/// The clusters in which this bundle works, and another of its application does not.
fn fails_for_siblings(stage: BundleStage<'_>) -> Clusters {
    let passing = |bundle: &Bundle| bundle.with_status(Status::Verdict(Verdict::Passing));
    let broken = places::clusters_of(&(stage.app.deployments.flags.get(&Flag::Broken) & stage.places()));
    let unready = stage.delivery.members(stage.app.id).map(|(_, other)| (other.assigned() & &broken) - passing(other));
    unready.union() & passing(stage.bundle)
}

/// For the blamed trials of one wave, which share a budget.
fn outlooks(context: &Context<'_>, stage: BundleStage<'_>, blames: &[Blame]) -> Vec<(u32, (Outlook, Option<u64>))> {
    let Some(first) = blames.first() else { return Vec::new() };
    let deadline_secs = stage.delivery.spec_in(stage.app.id, first.version, stage.id).policy.deadline.secs;
    let fails_at = |blame: &Blame, place: u32| -> Option<Secs> {
        match stage.record.starting.key_of(place) {
            _ if context.inputs.connectivity.is_impaired => None,
            Some(Count::Running(since)) if blame.is_patient => Some(since + deadline_secs),
            _ => blame.fails_at,
        }
    };
    let all = blames.iter().flat_map(|blame| blame.clusters.iter().map(move |place| (blame, place)));
    let mut times = Vec::from_iter(all.map(|(blame, place)| (place, fails_at(blame, place).map(|secs| secs * 1_000))));
    times.sort_unstable_by_key(|(_, at)| at.unwrap_or(u64::MAX));
    let decisive = first.budget_left.and_then(|left| times.get(usize::try_from(left).ok()?));
    let has_way_back = !stage.app.deployments.worked.select(|(_, version)| *version != first.version).is_empty();
    let rolls_back = first.rolls_back && has_way_back;
    let outlook = |own: Option<u64>| match decisive {
        Some((_, at_millis)) if rolls_back => Outlook { action: FailureAction::RollBack, at_millis: *at_millis },
        Some((_, at_millis)) => Outlook { action: FailureAction::Stop, at_millis: *at_millis },
        None if first.budget_left.is_some() => Outlook { action: FailureAction::CountAgainstBudget, at_millis: own },
        None if rolls_back => Outlook { action: FailureAction::RollBack, at_millis: own },
        None => Outlook { action: FailureAction::MarkFailed, at_millis: own },
    };
    times.iter().map(|(place, at)| (places::cluster_of(*place), (outlook(*at), *at))).collect()
}

/// The failing clusters of a bundle that are in a caller's scope.
#[must_use]
pub fn failing_within(fleet: &Fleet, replica: &dyn StatusSource, name: &str, visible: &Visible) -> Option<Failing> {
    let context = Context::new(fleet, replica);
    let found = FailingClusters::of(&context, name)?.among(&visible.clusters_of(name));
    Some(found?.masked(fleet, visible))
}
