//! The unreplicated data that a replica would have about the simulated clusters.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::planner::PlannerInputs;
use hub_core::planner::facts::InMemoryFacts;
use hub_core::planner::guard::Facts;
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use proto_model::Digest;
use proto_model::variant::Dependency;

use crate::status::{Connection, StatusSource};

pub(super) struct SimulatedStatus {
    pub(super) facts: InMemoryFacts,
    pub(super) offline: BTreeSet<String>,
    pub(super) inputs: PlannerInputs,
}

impl Facts for SimulatedStatus {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.facts.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.facts.depends_on(variant)
    }
}

impl StatusSource for SimulatedStatus {
    fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.clone()
    }

    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: !self.offline.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }
}
