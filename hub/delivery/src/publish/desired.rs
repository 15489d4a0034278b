//! A source's goals, reduced to digests. Those of a bundle share their memory with what the hub has already.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::{BundleGoals, Goals, OverrideDigest};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::{DependsOn, RolloutPolicySpec};
use hub_desired::source::catalog::{Catalog, Guard, full_name};
use hub_releases::facts::Clusters;
use proto_model::Digest;

use crate::facts::{Delivery, Pairs};
use crate::library::BodyKind;

/// Bodies that must be stored before a publish. Bundles usually share a cluster's variables, which are then here once.
pub type NewBodies = BTreeMap<Digest, (BodyKind, Vec<u8>)>;

/// All bundles of one source at Git's head. Names are full. A bundle that it does not list has left Git.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceGoals {
    pub bundles: BTreeMap<String, Desired>,
    /// The bundles whose goals and declaration are as they were last published.
    pub unchanged: BTreeSet<String>,
    /// The bundles that have a defect, are not rendered yet or await a successor, each with its `application`.
    pub held: BTreeMap<String, Option<String>>,
    /// The bundles for which a commit since the last head, which was not rendered, may have marked an object to be kept.
    pub unrendered_keeps: BTreeSet<String>,
    /// The commits that a force-push has taken out of the branch.
    pub removed_commits: Vec<String>,
}

/// One bundle at Git's head. Most fields become those of its [`Spec`](crate::facts::Spec).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Desired {
    /// For all its clusters. The bodies must be in the library.
    pub wanted: Pairs,
    pub inputs: Inputs,
    pub path: String,
    pub application: Option<String>,
    pub promoted_from: Option<String>,
    pub replaces: Vec<String>,
    pub policy_name: String,
    pub policy: Arc<RolloutPolicySpec>,
    pub guard: Guard,
    pub depends_on: Vec<DependsOn>,
    pub overrides: Vec<OverrideDigest>,
    pub keeps_stuck_pods: bool,
    pub chart: String,
    pub other_charts: BTreeMap<Digest, String>,
    pub has_late_checks: bool,
}

/// The changes of a bundle's inputs since it was last in [`SourceGoals::bundles`]. Changes of clusters do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inputs {
    /// Its files, its declaration or a variable set of its source may have changed. In doubt, say yes.
    pub is_edited: bool,
    /// Identifies what it takes from other sources. Another digest is an edit too.
    pub foreign: Option<Digest>,
    pub origin: Origin,
}

/// The possible cause of a change in a bundle's content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// A commit has touched the bundle, so its release needs only the approvals of its policy.
    #[default]
    Commit,
    /// This hub process has rendered it before.
    Untouched,
    /// Another hub process has rendered it last. Other content is due to an upgrade, and needs an approval.
    Inherited,
}

impl SourceGoals {
    #[must_use]
    pub fn new(goals: Goals<Desired>, catalog: &Catalog) -> Self {
        let application = |name: &String| catalog.bundles.get(name)?.spec.application.clone();
        let held = goals.held.keys().chain(goals.awaited.keys());
        let held = BTreeMap::from_iter(held.map(|name| (name.clone(), application(name))));
        let unchanged =
            catalog.bundles.keys().filter(|name| !goals.bundles.contains_key(*name) && !held.contains_key(*name));
        Self { unchanged: unchanged.cloned().collect(), bundles: goals.bundles, held, ..Self::default() }
    }

    pub(super) fn lists(&self, name: &str) -> bool {
        self.bundles.contains_key(name) || self.unchanged.contains(name) || self.held.contains_key(name)
    }
}

impl Desired {
    /// Outside the scope of `goals`, the clusters keep what they have in `delivery`. The result counts as edited by a
    /// commit, and names no chart.
    #[must_use]
    pub fn new(delivery: &Delivery, catalog: &Catalog, name: &str, goals: BundleGoals, bodies: &mut NewBodies) -> Self {
        let mut wanted = delivery.named(name).map(|bundle| bundle.wanted.clone()).unwrap_or_default();
        wanted.set(&(goals.scope.clone().unwrap_or_else(|| wanted.clusters()) - goals.clusters()), None);
        by_digest(&goals, bodies).for_each(|(pair, clusters)| wanted.set(clusters, Some(pair)));
        let mut desired = Self {
            wanted,
            inputs: Inputs { is_edited: true, ..Inputs::default() },
            path: goals.path,
            replaces: goals.replaces,
            policy: goals.policy,
            guard: goals.guard,
            overrides: goals.overrides,
            keeps_stuck_pods: goals.keeps_stuck_pods,
            has_late_checks: goals.per_cluster.has_late_checks,
            ..Self::default()
        };
        if let Some(item) = catalog.bundles.get(name) {
            let full = |other: &String| full_name(&item.source, other);
            desired.policy_name = catalog.policy_name(&item.spec).to_owned();
            desired.application.clone_from(&item.spec.application);
            desired.promoted_from = item.spec.promoted_from.as_ref().map(full);
            let dependencies = item.spec.depends_on.iter();
            desired.depends_on =
                dependencies.map(|own| DependsOn { bundle: full(&own.bundle), ..own.clone() }).collect();
        }
        desired
    }
}

/// The pairs of a goal. It adds the bodies that rendering has not stored.
pub fn by_digest<'a>(goals: &'a BundleGoals, bodies: &mut NewBodies) -> impl Iterator<Item = (Pair, &'a Clusters)> {
    bodies.extend(goals.checked.iter().map(|(digest, one)| (*digest, (BodyKind::Variant, one.variant.encode()))));
    goals.pairs.iter().map(|(content, clusters)| {
        let table = content.variables.encode();
        let variables = Digest::of(&table);
        bodies.entry(variables).or_insert((BodyKind::Variables, table));
        (Pair { variant: content.variant, variables }, clusters)
    })
}
