//! Clusters with the details of all their deployments.

use std::collections::BTreeMap;

use hub_core::state::{Bundle, Fleet, Source};
use hub_desired::goal::Pair;
use proto_model::ansible::Backend;

use super::bundle_view::BundleView;
use super::cluster::ClusterAssessment;
use super::hold::cluster_hold;
use super::hold_kind::Hold;
use super::message::Message;
use super::replica::{Connection, ConnectionState, StatusSource, defects};
use super::target::ClusterBundle;
use super::{cluster, failing, rollout_holds};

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

/// Names a cluster and what keeps a bundle's update from it; `None` if nothing does.
pub(super) fn describe_hold(fleet: &Fleet, replica: &dyn StatusSource, name: &str, number: u32) -> Option<Message> {
    let cluster = fleet.names().get(&number)?;
    let view = clusters(fleet, replica, std::slice::from_ref(cluster), &[name.to_owned()]).pop()?;
    let view = view.bundles.into_iter().next()?;
    let unassigned = (!view.is_up_to_date && view.goal_variant.is_some()).then(|| "waiting for its update".into());
    Some(view.hold.as_ref().map(|hold| hold.message.clone()).or(unassigned)?.after(&format!("{cluster}: ")))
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
