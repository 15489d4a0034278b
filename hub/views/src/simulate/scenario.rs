//! The input and the result of a simulation.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::source::catalog::Declared;
use hub_desired::source::catalog::spec::{DependsOn, FreezeSpec, RolloutPolicySpec, Window};
use proto_model::variant::Dependency;

#[derive(Clone, Debug, Default)]
pub struct SimulatedCluster {
    pub labels: BTreeMap<String, String>,
    /// Empty: the cluster may be updated at any time.
    pub maintenance: Vec<Window>,
    pub is_offline: bool,
    /// Whether the cluster becomes Degraded on any new content.
    pub fails: bool,
}

/// One bundle that the simulated commit changes. Names are full, and those that the scenario lacks count as done.
#[derive(Clone, Debug, Default)]
pub struct Change {
    pub policy_name: String,
    pub policy: Arc<RolloutPolicySpec>,
    /// The dependencies of each variant, with the names of its clusters.
    pub targets: Vec<(Vec<Dependency>, Vec<String>)>,
    pub application: Option<String>,
    pub promoted_from: Option<String>,
    pub depends_on: Vec<DependsOn>,
}

#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub clusters: BTreeMap<String, SimulatedCluster>,
    /// By full name. They are all of one source.
    pub bundles: BTreeMap<String, Change>,
    pub freezes: Vec<Declared<FreezeSpec>>,
    /// Varies the order in which clusters become healthy.
    pub seed: u64,
    /// Determines when maintenance windows open.
    pub start_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time since the start.
    pub at_millis: u64,
    pub bundle: String,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub events: Vec<Event>,
    /// Time since the start.
    pub ended_millis: u64,
    /// The reason why the rollout did not complete, if it did not.
    pub stopped: Option<String>,
    /// The number of clusters to update, summed over all bundles.
    pub wanted: u64,
    /// The number of those that were updated.
    pub reached: u64,
}
