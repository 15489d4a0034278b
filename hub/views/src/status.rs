//! Status views for operators, derived from `Fleet` and a replica's unreplicated data. Nothing here is stored.

pub(crate) mod application;
pub mod changes;
mod cluster;
mod commit;
mod commit_bundle;
mod commit_reverts;
mod commit_scope;
#[cfg(test)]
mod commit_tests;
pub mod coverage;
mod deployment;
mod failing;
mod freeze;
mod hold;
mod host_holds;
pub mod index;
pub(crate) mod lapse;
mod live_fields;
mod message;
mod names;
pub mod page_token;
mod prepull;
pub mod preview;
mod problem;
mod review;
mod rollback_progress;
mod rollout;
pub(crate) mod rollout_cause;
mod rollout_holds;
mod rollout_progress;
mod rollout_stop;
mod rollout_summary;
pub mod scoped;
mod stages;
mod summary;
mod suspension;
mod verdicts;
pub mod versions;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use cluster::{ClusterAssessment, ConnectionState};
pub use commit::{CommitQuery, CommitQueryError, CommitState, CommitStatus, HeadDefects, commit_status};
pub use commit_scope::commit_status_within;
pub use deployment::{Deployment, Problem, Severity};
pub use failing::{Failing, FailureAction, Outlook, failing_within, fleet_time};
pub use freeze::{FreezeView, freeze_wait, freezes};
pub use hold::{Hold, HoldKind, OBJECTS_SHOWN};
use hub_core::planner::PlannerInputs;
use hub_core::planner::guard::Facts;
use hub_core::state::{Bundle, Cluster, Fleet, Source};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::DefectReason;
pub use lapse::lapse_warning;
pub use live_fields::{LiveField, ReceivedFields};
pub use message::Message;
pub use names::{NameError, resolve_bundle, unknown_cluster};
pub use problem::cause_of_status;
use proto_model::ansible::Backend;
use proto_model::{Digest, Report};
pub use review::{
    action_warning, approval_warning, further_back_warnings, linked_rollback_note, newer_commit_note, review_notes,
    withdrawn_target_warning,
};
pub use rollback_progress::{Obstacle, RollbackCheck, Unrestored, UnrestoredCluster, unrestored_count};
pub use rollout::{ClusterProblem, RolloutView, WaveView, final_state_name, rollout_within, rollouts, state_name};
pub use rollout_stop::{metric_state, records as rollout_records, rollback_cause, rolled_back_by};
pub use rollout_summary::{RolloutState, RolloutSummary, rollout_summaries, rollout_summaries_where};
pub use stages::{CandidateView, StageView, stage, stages};
pub use summary::{BundleSummary, bundles};
pub use suspension::SuspensionView;

/// A replica's unreplicated data. Everything except connections is optional.
pub trait StatusSource: Facts {
    /// `None` if the cluster never connected to this replica.
    fn connection(&self, cluster: &str) -> Option<Connection>;

    /// Whether the hub's own restart or failover may be why a spoke is not connected, and it still has time to return.
    fn awaits_reconnect(&self, _cluster: &str) -> bool {
        false
    }
    fn report(&self, _cluster: &str, _bundle: &str) -> Option<Arc<Report>> {
        None
    }
    /// A bundle's newest live fields, and the session that [`Self::connection`] describes.
    fn live_fields(&self, _cluster: &str, _bundle: &str) -> Option<(Arc<ReceivedFields>, hub_core::state::SessionId)> {
        None
    }
    /// The error of a source's last fetch; `None` if it succeeded.
    fn source_error(&self, _source: &str) -> Option<String> {
        None
    }
    /// The time of a source's last successful fetch.
    fn fetched_unix_millis(&self, _source: &str) -> Option<u64> {
        None
    }
    /// Since when a bundle has had its current sync and health. An identical report after a spoke restart does not
    /// reset it.
    fn since_unix_millis(&self, _cluster: &str, _bundle: &str) -> Option<u64> {
        None
    }
    fn planner_inputs(&self) -> PlannerInputs {
        PlannerInputs::default()
    }
    /// The first defect of each bundle, by full name, read from a head's defects body.
    fn defects(&self, _body: &Digest) -> BTreeMap<String, Defect> {
        BTreeMap::new()
    }
}

/// An error in Git that holds a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    /// The file, line and problem.
    pub message: String,
    pub reason: Option<DefectReason>,
    /// When the bundle first became defective, if known.
    pub since_unix_millis: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    pub connected: bool,
    /// The time of the spoke's last message.
    pub seen_unix_millis: u64,
    pub version: String,
    /// The generation that the spoke has stored durably.
    pub acked_generation: u64,
    /// Bytes of deltas, variants and bodies sent in this session.
    pub sent_delta_bytes: u64,
    /// The spoke's reason for rejecting the last delta, if it did.
    pub nack: Option<Nack>,
    /// Whether the spoke is too old to honour suspensions set at the hub.
    pub ignores_suspensions: bool,
    /// Why the spoke could not renew its Lease, which makes it disconnect; empty if it has reported nothing.
    pub cluster_error: String,
}

/// A spoke's rejection of a delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nack {
    pub message: String,
    pub is_spoke_too_old: bool,
}

impl From<String> for Nack {
    /// A spoke that is too old can say so only in the text.
    fn from(message: String) -> Self {
        Self { is_spoke_too_old: message.contains(proto_model::protocol_text::SPOKE_TOO_OLD), message }
    }
}

impl Connection {
    /// Whether both are equal, apart from the counters and times that advance while a spoke is connected.
    #[must_use]
    pub fn has_same_state(&self, other: &Self) -> bool {
        (self.connected, &self.version, &self.nack, self.ignores_suspensions)
            == (other.connected, &other.version, &other.nack, other.ignores_suspensions)
            && self.cluster_error == other.cluster_error
            && (self.connected || self.seen_unix_millis == other.seen_unix_millis)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ClusterView {
    pub cluster: String,
    pub labels: BTreeMap<String, String>,
    pub facts: BTreeMap<String, String>,
    pub connected: bool,
    pub connection_state: ConnectionState,
    pub generation: u64,
    pub incarnation: u64,
    /// Whether Git declares it.
    pub declared: bool,
    pub revoked: bool,
    /// A hold on the whole cluster.
    pub hold: Option<Hold>,
    /// Whether the cluster is being removed.
    pub leaving: bool,
    pub backend: Backend,
    pub connection: Option<Connection>,
    pub bundles: Vec<BundleView>,
}

impl ClusterView {
    #[must_use]
    pub fn assessment(&self) -> ClusterAssessment {
        let mut totals = cluster::RollUp::default();
        self.bundles.iter().for_each(|view| totals.add(&view.bundle, view));
        totals.assess(self.connection_state, self.hold.as_ref())
    }
}

/// A deployment with its details.
#[derive(Clone, Debug, PartialEq)]
pub struct BundleView {
    pub bundle: String,
    pub deployment: Deployment,
    /// The newest commit that has the assigned content. Only [`clusters`] sets it.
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
    /// Only [`clusters`] sets it.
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
            Message::new(cause)
                .advise(&format!("review and delete with `drover rollout approve {} --deletions`", self.bundle)),
        )
    }

    fn since_unix_millis(&self) -> Option<u64> {
        Some(self.changed_unix_millis).filter(|at| *at > 0)
    }
}

impl std::ops::Deref for BundleView {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

/// The status of clusters and their bundles. An empty filter matches everything.
#[must_use]
pub fn clusters(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    only_clusters: &[String],
    only_bundles: &[String],
) -> Vec<ClusterView> {
    let wanted = |only: &[String], name: &String| only.is_empty() || only.contains(name);
    let defects = defects(fleet, replica);
    let holds = rollout_holds::RolloutHolds::new(fleet, replica.planner_inputs());
    holds.set_scope(
        fleet
            .clusters()
            .iter()
            .filter(|(name, _)| wanted(only_clusters, name))
            .map(|(_, known)| known.number)
            .collect(),
    );
    let connectivity = &holds.inputs().connectivity;
    let failing: BTreeMap<_, _> = (fleet.bundles().iter())
        .filter(|(name, _)| wanted(only_bundles, name))
        .filter_map(|(name, bundle)| Some((name, failing::FailingClusters::of(fleet, name, bundle, connectivity)?)))
        .collect();
    fleet
        .clusters()
        .iter()
        .filter(|(name, _)| wanted(only_clusters, name))
        .map(|(name, known)| {
            let connection = replica.connection(name);
            let connection_state = ConnectionState::of(replica, name, known, connection.as_ref());
            let bundles = fleet
                .bundles()
                .iter()
                .filter(|(bundle, _)| wanted(only_bundles, bundle))
                .filter_map(|(bundle_name, bundle)| {
                    let (connection, defect) = (connection.as_ref(), defects.get(bundle_name));
                    let target =
                        ClusterBundle { cluster: name, record: known, name: bundle_name, bundle, connection, defect };
                    let failing = failing.get(bundle_name).and_then(|all| all.in_cluster(replica, known.number));
                    let newest_commit = fleet
                        .assigned(bundle, known.number)
                        .and_then(|pair| commit(fleet, (bundle_name, bundle), known.number, pair, defect.is_some()));
                    Some(BundleView { failing, newest_commit, ..target.view(fleet, replica, &holds)? })
                })
                .collect();
            ClusterView {
                cluster: name.clone(),
                labels: known.labels(),
                facts: known.facts().clone(),
                connected: connection.as_ref().is_some_and(|one| one.connected),
                generation: known.generation,
                incarnation: known.incarnation,
                declared: known.declared.is_some() && !known.declaration_removed,
                revoked: known.revoked,
                connection_state,
                hold: cluster_hold(fleet, name, known, connection.as_ref(), connection_state),
                leaving: known.leaving.is_some(),
                backend: known.backend(),
                connection,
                bundles,
            }
        })
        .collect()
}

/// The hold of one cluster, apart from its place in the rollout. It costs no pass over the fleet.
fn own_hold(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle, number: u32) -> Option<Hold> {
    let (cluster, record) = fleet.by_number(number)?;
    let holds = rollout_holds::RolloutHolds::without_gates(fleet, replica.planner_inputs());
    holds.set_scope([number].into());
    let connection = replica.connection(cluster);
    let target = ClusterBundle { cluster, record, name, bundle, connection: connection.as_ref(), defect: None };
    target.view(fleet, replica, &holds)?.deployment.hold.map(Arc::unwrap_or_clone)
}

fn cluster_hold(
    fleet: &Fleet,
    name: &str,
    cluster: &Cluster,
    connection: Option<&Connection>,
    state: ConnectionState,
) -> Option<Hold> {
    hold::of_cluster(cluster, connection, state).or_else(|| suspension::of_cluster(fleet, name, connection))
}

/// The defects at the heads of all sources, by bundle.
fn defects(fleet: &Fleet, replica: &dyn StatusSource) -> BTreeMap<String, Defect> {
    let heads = fleet.sources().values().filter_map(|source| source.head.as_ref());
    heads.flat_map(|head| replica.defects(&head.defects)).collect()
}

/// One bundle in one cluster, with the state needed to explain it.
struct ClusterBundle<'a> {
    cluster: &'a str,
    record: &'a Cluster,
    name: &'a str,
    bundle: &'a Bundle,
    connection: Option<&'a Connection>,
    defect: Option<&'a Defect>,
}

impl ClusterBundle<'_> {
    /// `None` if the bundle neither targets the cluster nor is deployed there.
    fn view(
        &self,
        fleet: &Fleet,
        replica: &dyn StatusSource,
        holds: &rollout_holds::RolloutHolds<'_>,
    ) -> Option<BundleView> {
        let mut view = self.without_hold(fleet, replica)?;
        view.deployment.hold = hold::of_bundle(fleet, replica, holds, self, &view).map(Arc::new);
        // A site that has undone its assignment runs the content before it.
        view.deployment.is_up_to_date &= !self.bundle.reports.reverted().contains(self.record.number);
        Some(view)
    }

    fn without_hold(&self, fleet: &Fleet, replica: &dyn StatusSource) -> Option<BundleView> {
        let Self { cluster, record: known, name, bundle, connection, .. } = *self;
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
        let suspensions =
            suspension::of_bundle(fleet, (cluster, name), connection, reported_suspended, report.as_deref());
        let is_up_to_date = assigned == goal && !removing;
        Some(BundleView {
            bundle: name.to_owned(),
            deployment: Deployment::new(fleet, replica, self, is_up_to_date, report.as_deref(), &suspensions),
            newest_commit: None,
            variant: assigned.map(|pair| pair.variant),
            goal_variant: goal.map(|pair| pair.variant),
            kept_objects: bundle.deletable_kept(number).into_iter().flatten().map(ToString::to_string).collect(),
            may_be_rolled_back: assigned != goal
                && bundle.rollout.is_some()
                && (bundle.proofs.gone_back().contains(number) || assigned.is_some() && bundle.may_be_rolled_back()),
            suspensions,
            failing: None,
            report,
        })
    }
}

/// The commit that a cluster runs: the head if the assignment matches it, otherwise the newest commit with the assigned
/// content. If the head is defective its content is unknown, so this is the commit that introduced the assigned
/// content.
fn commit(
    fleet: &Fleet,
    (name, bundle): (&str, &Bundle),
    number: u32,
    pair: Pair,
    is_defective: bool,
) -> Option<String> {
    let source = fleet.sources().get(name.split('/').next()?)?;
    // A restore drops a later stage's candidates, so its goal at the head is unknown until Git has been read.
    let knows_head =
        !bundle.goals.stale() || bundle.goals.promoted_from().is_none() || bundle.published_goal().is_some();
    if knows_head && bundle.goals.latest_goal().get(&number) == bundle.assigned().get(&number) && !is_defective {
        return source.head.as_ref().map(|head| head.commit.clone());
    }
    // Releases do not tell which commits had the same variables, nor which ones a later stage left out.
    let may_differ = bundle.assignments.discovered().contains(number)
        || pair.has_variables() && !bundle.assignments.commits().is_empty();
    if bundle.goals.promoted_from().is_some() || may_differ {
        return fleet.delivery().assigned_commit(bundle, number).map(str::to_owned);
    }
    let at = bundle.past.releases().iter().rposition(|release| release.variants.contains(&pair.variant))?;
    let first = &bundle.past.releases().get(at)?.commit;
    if is_defective {
        return Some(first.clone());
    }
    let superseded = bundle.past.releases().get(at + 1).map(|release| &release.commit);
    Some(last_before(source, superseded).unwrap_or(first).clone())
}

/// The accepted head that preceded `commit`.
fn last_before<'a>(source: &'a Source, commit: Option<&String>) -> Option<&'a String> {
    match commit {
        Some(commit) => {
            let at = source.heads.iter().rposition(|head| head == commit)?;
            source.heads.get(at.checked_sub(1)?)
        }
        // The release is the newest one, and the bundle is being removed or rolled back.
        None => source.heads.back().filter(|_| source.heads.len() == 1),
    }
}

#[cfg(test)]
mod tests;
