//! The unreplicated data that a replica would have about the simulated clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_core::inputs::PlannerInputs;
use hub_core::leader::proposals::Facts;
use proto_model::Digest;

use crate::status::{Connection, StatusSource};

#[derive(Default)]
pub(crate) struct SimulatedStatus {
    pub(crate) bodies: BTreeMap<Digest, Arc<[u8]>>,
    pub(crate) offline: BTreeSet<String>,
    pub(crate) inputs: PlannerInputs,
}

impl SimulatedStatus {
    pub(crate) fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.bodies.insert(digest, body.into());
        digest
    }
}

impl Bodies for SimulatedStatus {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest).cloned()
    }
}

impl Facts for SimulatedStatus {}

impl StatusSource for SimulatedStatus {
    fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.clone()
    }

    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: !self.offline.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }
}
