//! The unreplicated data that a replica would have about the simulated clusters.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Digest;
use proto_model::variant::Dependency;

use crate::planner::Around;
use crate::planner::facts::Shelf;
use crate::planner::guard::{Facts, Identities};
use crate::state::command::Pair;
use crate::status::{Connection, Memory};

pub(super) struct SimulatedStatus {
    pub(super) facts: Shelf,
    pub(super) offline: BTreeSet<String>,
    pub(super) inputs: Around,
}

impl Facts for SimulatedStatus {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.facts.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.facts.depends_on(variant)
    }
}

impl Memory for SimulatedStatus {
    fn around(&self) -> Around {
        self.inputs.clone()
    }

    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: !self.offline.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }
}
