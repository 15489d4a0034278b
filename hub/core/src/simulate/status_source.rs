//! What a replica would remember beside the log, of clusters that are played.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Digest;
use proto_model::variant::Dependency;

use crate::planner::Around;
use crate::planner::facts::Shelf;
use crate::planner::guard::{Facts, Identities};
use crate::state::command::Pair;
use crate::status::{Connection, Memory};

pub(super) struct Desk {
    pub(super) shelf: Shelf,
    pub(super) dark: BTreeSet<String>,
    pub(super) around: Around,
}

impl Facts for Desk {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.shelf.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.shelf.depends_on(variant)
    }
}

impl Memory for Desk {
    fn around(&self) -> Around {
        self.around.clone()
    }

    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: !self.dark.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }
}
