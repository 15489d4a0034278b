//! Clusters with the details of all their deployments.

use std::collections::BTreeMap;

use hub_core::state::{Cluster, Fleet};
use proto_model::ansible::Backend;

use super::bundle_stage::last_release_with_entry;
use super::bundle_view::BundleView;
use super::cluster::{self, ClusterAssessment};
use super::context::Context;
use super::failing::FailingClusters;
use super::hold_cluster::cluster_hold;
use super::hold_kind::Hold;
use super::replica::{Connection, ConnectionState, StatusSource};
use super::target::ClusterBundle;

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
    let is_wanted = |only: &[String], name: &str| only.is_empty() || only.iter().any(|one| one == name);
    let context = &Context::new(fleet, replica);
    let bundles = fleet.bundles().filter(|(name, _)| is_wanted(only_bundles, name));
    let bundles = Vec::from_iter(bundles.map(|(name, bundle)| (name, bundle, FailingClusters::of(context, name))));
    let view = |(cluster, record): (&String, &Cluster)| {
        let connection = replica.connection(cluster);
        let connection_state = ConnectionState::of(replica, cluster, record, connection.as_ref());
        let bundles = bundles.iter().filter_map(|(name, bundle, failing)| {
            let target = ClusterBundle { cluster, record, name, bundle, connection: connection.as_ref() };
            let view = target.view(context)?;
            let failing = failing.as_ref().and_then(|all| all.in_cluster(record.number));
            Some(BundleView { failing, newest_commit: newest_commit(context, &target).map(str::to_owned), ..view })
        });
        ClusterView {
            cluster: cluster.clone(),
            labels: record.labels(),
            facts: record.facts().clone(),
            connected: connection.as_ref().is_some_and(|one| one.connected),
            generation: record.generation,
            incarnation: record.incarnation,
            declared: record.declared.is_some() && !record.declaration_removed,
            revoked: record.revoked,
            connection_state,
            hold: cluster_hold(fleet, cluster, record, connection.as_ref(), connection_state),
            leaving: record.leaving.is_some(),
            backend: record.backend(),
            bundles: bundles.collect(),
            connection,
        }
    };
    fleet.clusters().iter().filter(|(name, _)| is_wanted(only_clusters, name)).map(view).collect()
}

/// The newest commit with the content that a cluster is told to run.
///
/// If the head is defective its content is unknown, so this is the commit that introduced the assigned content.
fn newest_commit<'a>(context: &Context<'a>, target: &ClusterBundle<'_>) -> Option<&'a str> {
    let (bundle, number) = (target.bundle, target.record.number);
    let assigned = bundle.released(number)?;
    let heads = &context.delivery().sources.get(bundle.spec.source())?.heads;
    if context.defect(target.name).is_some() {
        return context.delivery().assigned_commit(context.fleet.bundle(target.name)?, number);
    }
    if bundle.wanted.get(number) == Some(assigned) || context.renamed(target.name).contains(number) {
        return heads.last().map(|(_, commit)| commit.as_str());
    }
    let stage = context.stage(target.name)?;
    let last = last_release_with_entry(stage, number)?;
    let next = stage.app.releases.find(last.number + 1);
    let before = next.and_then(|next| heads.iter().rfind(|(head, _)| (last.commit..next.commit).contains(head)));
    Some(before.map_or(stage.commit(last.number), |(_, commit)| commit))
}
