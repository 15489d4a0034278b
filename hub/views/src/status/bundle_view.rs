//! A deployment with its details, apart from the hold, which depends on them.

use std::borrow::Cow;
use std::sync::Arc;

use hub_core::state::Fleet;
use proto_model::{Digest, ObjectProblem, Report};

use super::deployment::Deployment;
use super::failing::Failing;
use super::message::Message;
use super::replica::StatusSource;
use super::suspension::SuspensionView;
use super::target::ClusterBundle;
use super::{deployment, problem, suspension};

/// A deployment with its details.
#[derive(Clone, Debug, PartialEq)]
pub struct BundleView {
    pub bundle: String,
    pub deployment: Deployment,
    /// The newest commit that has the assigned content. Only [`clusters`](super::clusters) sets it.
    pub newest_commit: Option<String>,
    /// The assigned variant.
    pub variant: Option<Digest>,
    /// The variant that Git requests.
    pub goal_variant: Option<Digest>,
    /// Whether it may have been rolled back from the content in Git, in the time that a hub recovery lost.
    pub may_be_rolled_back: bool,
    pub suspensions: Vec<SuspensionView>,
    /// What a rollback has left, if an approval would delete it.
    pub kept_objects: Vec<String>,
    /// Only [`clusters`](super::clusters) sets it.
    pub failing: Option<Failing>,
    /// The last report on the current assignment.
    pub report: Option<Arc<Report>>,
}

impl BundleView {
    /// The deployment's headline, with the countdown of a failing release. A hold that has stopped the deadline says more.
    #[must_use]
    pub fn headline_at(&self, now_millis: u64) -> Option<Cow<'_, Message>> {
        let is_shown =
            |failing: &&Failing| self.hold.is_none() || failing.outlook.remaining_millis(now_millis).is_some();
        let failing = self.failing.as_ref().filter(is_shown);
        failing
            .map(|failing| Cow::Owned(failing.message(now_millis)))
            .or_else(|| self.headline())
            .or_else(|| self.describe_kept().map(Cow::Owned))
    }

    fn describe_kept(&self) -> Option<Message> {
        let (first, others) = self.kept_objects.split_first()?;
        let cause = format!("no longer declared: {}", problem::place(first, others.len() as u64));
        Some(
            Message::new(cause).advise_command(
                "review and delete with ",
                format!("drover rollout approve {} --deletions", self.bundle),
            ),
        )
    }

    pub(super) fn since_unix_millis(&self) -> Option<u64> {
        Some(self.changed_unix_millis).filter(|at| *at > 0)
    }
}

impl std::ops::Deref for BundleView {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

impl ClusterBundle<'_> {
    pub(super) fn without_hold(&self, fleet: &Fleet, replica: &dyn StatusSource) -> Option<BundleView> {
        let Self { cluster, record: known, name, bundle, .. } = *self;
        let number = known.number;
        let assigned = fleet.assigned(bundle, number);
        // The goal from Git, even if it is still queued or awaits promotion.
        let goal = fleet.pair_of(bundle.goals.latest_goal().get(&number).copied());
        let removing = bundle.assignments.removing().contains(number);
        if assigned.is_none() && goal.is_none() && !removing {
            return None;
        }
        // Ignore reports from before this assignment, including those of a replaced cluster.
        let report = replica.report(cluster, name).filter(|report| match assigned {
            Some(pair) => {
                report.is_about(pair.variant, pair.variables)
                    && !bundle.reports.is_stale_report(number, report.generation)
            }
            None => removing,
        });
        let reported_suspended = bundle.reports.observed_status(number).2 & deployment::SUSPENDED != 0;
        let suspensions = suspension::of_bundle(fleet, (cluster, name), reported_suspended, report.as_deref());
        let is_up_to_date = assigned == goal && !removing;
        Some(BundleView {
            bundle: name.to_owned(),
            deployment: Deployment::new(fleet, replica, self, is_up_to_date, report.as_deref(), &suspensions),
            newest_commit: None,
            variant: assigned.map(|pair| pair.variant),
            goal_variant: goal.map(|pair| pair.variant),
            kept_objects: bundle
                .deletable_kept(number)
                .into_iter()
                .flat_map(proto_model::Permit::kept_objects)
                .map(ToString::to_string)
                .collect(),
            may_be_rolled_back: assigned != goal
                && bundle.rollout.is_some()
                && (bundle.proofs.gone_back().contains(number) || assigned.is_some() && bundle.may_be_rolled_back()),
            suspensions,
            failing: None,
            report,
        })
    }
}

/// One of a spoke's problems, with the cause first.
#[must_use]
pub fn problem_headline(found: &ObjectProblem) -> Message {
    problem::cause_first(&found.into())
}
