//! A deployment with its details, apart from the hold, which depends on them.

use std::borrow::Cow;
use std::sync::Arc;

use hub_delivery::facts::Status;
use proto_model::{Digest, ObjectProblem, Report};

use super::context::Context;
use super::deployment::Deployment;
use super::failing::Failing;
use super::message::Message;
use super::suspension::SuspensionView;
use super::target::ClusterBundle;
use super::{guard_hold, problem, suspension};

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
    /// Whether it is held after a restore, because it may have been rolled back in the time that the hub lost.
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
    /// `None` if the bundle neither targets the cluster nor has an entry there.
    pub(super) fn without_hold(&self, context: &Context<'_>) -> Option<BundleView> {
        let Self { cluster, record, name, bundle, .. } = *self;
        let number = record.number;
        let (assigned, goal) = (bundle.released(number), bundle.wanted.get(number));
        if assigned.is_none() && goal.is_none() && !self.has(Status::Removing) && !self.has(Status::Stray) {
            return None;
        }
        let report = context.report(name, number);
        let suspensions =
            suspension::of_bundle(context.fleet, (cluster, name), self.has(Status::Suspended), report.as_deref());
        // A site that has undone its entry runs the content before it.
        let is_up_to_date = assigned.is_some()
            && !self.has(Status::CutOff)
            && (assigned == goal || context.renamed(name).contains(number));
        let deletions = if self.has(Status::KeptObjects) { context.held_deletions(name) } else { Default::default() };
        let kept = guard_hold::in_cluster(&deletions, number).filter(|held| held.content.is_none());
        let is_unconfirmed = || {
            let stage = context.stage(name)?;
            Some(stage.app.deployments.unconfirmed.get(&()).contains(stage.place(number)?))
        };
        Some(BundleView {
            bundle: name.to_owned(),
            deployment: Deployment::new(context, self, is_up_to_date, report.as_deref(), &suspensions),
            newest_commit: None,
            variant: assigned.map(|pair| pair.variant),
            goal_variant: goal.map(|pair| pair.variant),
            kept_objects: kept.into_iter().flat_map(|held| &held.objects).map(ToString::to_string).collect(),
            may_be_rolled_back: assigned.is_some() && !is_up_to_date && is_unconfirmed() == Some(true),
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
