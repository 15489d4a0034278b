//! One bundle in one cluster, and the hub's judgement of it. The index stores this, and the details add to it.

use std::borrow::Cow;
use std::sync::Arc;

use hub_delivery::facts::Status;
use proto_model::failure::ReportedProblem;
use proto_model::printable::truncate;
use proto_model::verdict::Verdict;
use proto_model::{Health, ProblemReason, Report, Sync};
use serde::{Deserialize, Serialize};

use super::bundle_stage::entry_of;
use super::context::Context;
use super::hold_kind::{Hold, HoldKind};
use super::live_fields::LiveField;
use super::message::Message;
use super::problem;
use super::replica::{ConnectionState, RECONNECTING};
use super::suspension::SuspensionView;
use super::target::ClusterBundle;
use crate::limits;

/// The order of lists, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Failed or Degraded.
    Degraded,
    /// Offline, or not reported yet.
    Unknown,
    Progressing,
    /// Healthy, but held, drifted or not up to date.
    Behind,
    Settled,
}

impl Severity {
    pub const ALL: [Self; 5] = [Self::Degraded, Self::Unknown, Self::Progressing, Self::Behind, Self::Settled];

    /// The health of a cluster or bundle whose worst deployment has this severity.
    #[must_use]
    pub fn health(self) -> Health {
        match self {
            Self::Degraded => Health::Degraded,
            Self::Unknown => Health::Unknown,
            Self::Progressing => Health::Progressing,
            Self::Behind | Self::Settled => Health::Healthy,
        }
    }
}

/// The first problem in a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub message: String,
    pub reason: Option<ProblemReason>,
    /// `None` if the message is all there is to say.
    pub(super) fields: Option<Box<ReportedProblem>>,
    pub(super) fails_release: bool,
    /// The message without values that are specific to the cluster. Only the index sets it.
    pub(super) folded: Arc<str>,
}

impl Problem {
    pub(super) fn new(problem: &proto_model::ObjectProblem, fails_release: bool) -> Self {
        Self {
            message: truncate(problem::with_object(problem), limits::STATUS_TEXT_BYTES_MAX),
            reason: problem.reason,
            fields: problem.parts.is_some().then(|| Box::new(problem.into())),
            fails_release,
            folded: Arc::default(),
        }
    }

    /// The problem with its cause first.
    pub(super) fn cause(&self) -> Message {
        let worded = |fields| problem::cause_first(fields).truncated(limits::STATUS_TEXT_BYTES_MAX);
        self.fields.as_deref().map_or_else(|| self.message.as_str().into(), worded)
    }
}

/// In the index, deployments with equal text share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deployment {
    pub sync: Sync,
    pub health: Health,
    /// The commit that last changed the assigned content, if it is known.
    pub commit: Option<Arc<str>>,
    /// Whether it is assigned what Git asks for.
    pub is_up_to_date: bool,
    /// Whether an object was changed outside Drover.
    pub drifted: bool,
    /// Whether the spoke has suspended the bundle, or will once it receives the hub's suspension.
    pub suspended: bool,
    pub hold: Option<Arc<Hold>>,
    pub problem: Option<Arc<Problem>>,
    pub objects: u16,
    /// Since when sync and health have been unchanged; 0 if unknown.
    pub changed_unix_millis: u64,
    pub(super) suspension: Option<Arc<Message>>,
    pub(super) connection: ConnectionState,
    /// Only the index sets them.
    pub(super) fields: Option<Arc<Vec<LiveField>>>,
}

// A bundle may hold the objects of several variants while it prunes.
const _: () = assert!(4 * limits::VARIANT_OBJECTS_MAX <= u16::MAX as usize);

impl Deployment {
    /// Without its hold, which depends on the rest.
    pub(super) fn new(
        context: &Context<'_>,
        target: &ClusterBundle<'_>,
        is_up_to_date: bool,
        report: Option<&Report>,
        suspensions: &[SuspensionView],
    ) -> Self {
        let (ClusterBundle { cluster, record, bundle, .. }, replica) = (*target, context.replica);
        let entry = entry_of(bundle, record.number);
        let statuses = entry.into_iter().flat_map(|(_, entries)| entries.status.iter());
        let (mut sync, mut health) = (Sync::Pending, Health::Unknown);
        for (status, _) in statuses.filter(|(_, clusters)| clusters.contains(record.number)) {
            match *status {
                Status::Removing => sync = Sync::Removing,
                Status::Sync(reported) if reported != Sync::Pending => sync = reported,
                Status::Health(reported) => health = reported,
                _ => {}
            }
        }
        let connection = ConnectionState::of(replica, cluster, record, target.connection);
        let is_connected = connection == ConnectionState::Connected;
        // A disconnected cluster's health has been Unknown since its last message.
        let disconnected_at = target.connection.filter(|_| !is_connected).map_or(0, |last| last.seen_unix_millis);
        let since = report.and(entry).and_then(|(name, _)| replica.since_unix_millis(cluster, name));
        let fails_release =
            is_connected && report.is_some_and(|report| report.release.verdict == Some(Verdict::Failing));
        let problem = report.and_then(|report| report.problems.first()).map(|first| Problem::new(first, fails_release));
        Self {
            sync,
            health: if is_connected { health } else { Health::Unknown },
            commit: context.delivery().assigned_commit(bundle, record.number).map(Arc::from),
            is_up_to_date,
            drifted: target.has(Status::Drifted),
            suspended: target.has(Status::Suspended) || suspensions.iter().any(|view| view.at_hub),
            hold: None,
            problem: problem.map(Arc::new),
            objects: report.map_or(0, |report| u16::try_from(report.objects).unwrap_or(u16::MAX)),
            changed_unix_millis: since.map_or(0, |at| at.max(disconnected_at)),
            suspension: suspensions.first().map(|first| Arc::new(first.message.clone())),
            connection,
            fields: None,
        }
    }

    #[must_use]
    pub fn fields(&self) -> &[LiveField] {
        self.fields.as_deref().map(Vec::as_slice).unwrap_or_default()
    }

    #[must_use]
    pub fn is_unhealthy(&self) -> bool {
        (self.sync, self.health) != (Sync::Applied, Health::Healthy)
    }

    #[must_use]
    pub fn severity(&self) -> Severity {
        match (self.sync, self.health) {
            (Sync::Failed, _) | (_, Health::Degraded) => Severity::Degraded,
            (_, Health::Unknown) => Severity::Unknown,
            _ if self.is_unhealthy() => Severity::Progressing,
            _ if !self.is_up_to_date || self.drifted || self.suspended || self.hold.is_some() => Severity::Behind,
            _ => Severity::Settled,
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.severity() == Severity::Degraded || self.problem.as_ref().is_some_and(|problem| problem.fails_release)
    }

    /// Whether the content from Git is assigned, Applied and Healthy.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.is_up_to_date && !self.is_unhealthy()
    }

    /// The main reason why it needs attention. A failure comes before the hold, which often only delays its fix.
    #[must_use]
    pub fn headline(&self) -> Option<Cow<'_, Message>> {
        let wait = self.hold.as_ref().map(|hold| &hold.message).or(self.suspension.as_deref());
        Some(Cow::Owned(match (&self.problem, wait) {
            (Some(first), Some(wait)) if self.is_failing() => {
                let failure = first.cause();
                if wait.starts_with(failure.cause()) { wait.clone() } else { failure.and(wait) }
            }
            (_, Some(wait)) if self.is_behind_a_stop() => held_by(wait),
            (_, Some(wait)) => return Some(Cow::Borrowed(wait)),
            (Some(first), None) => first.cause(),
            (None, None) if self.connection == ConnectionState::Unknown => RECONNECTING.into(),
            (None, None) if self.drifted => "drifted: an object was changed outside Drover".into(),
            (None, None) => return None,
        }))
    }

    pub(super) fn headline_or_state(&self) -> Message {
        self.headline().map_or_else(|| format!("{}, {}", self.sync, self.health).into(), Cow::into_owned)
    }

    fn is_behind_a_stop(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| matches!(hold.kind, HoldKind::Failed | HoldKind::Aborted))
    }
}

/// Words a stopped rollout for a cluster that does not have its failure.
fn held_by(stop: &Message) -> Message {
    if stop.place().is_empty() {
        return stop.clone().after("held: ");
    }
    let held = Message::new(format!("held: the release failed in {}", stop.place()));
    held.detail(stop.cause()).detail(stop.details()).suggesting(stop.command())
}
