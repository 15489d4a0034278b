//! Gives the views what the leader knows outside the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_core::inputs::PlannerInputs;
use hub_views::status::{Connection, Defect, StatusSource};
use proto_model::{Digest, Report};

use super::World;

pub(super) struct Replica<'a>(pub(super) &'a World);

impl Bodies for Replica<'_> {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.bodies.body(digest)
    }
}

impl StatusSource for Replica<'_> {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        let connected = self.0.connected_clusters(self.0.hub.leader()?).contains(cluster);
        let acked_generation = self.0.ledger(cluster)?.last().map_or(0, |root| root.fence.generation);
        Some(Connection { connected, seen_unix_millis: 1, acked_generation, ..Connection::default() })
    }

    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.0.reports(cluster)?.get(bundle).cloned().map(Arc::new)
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.0.planner_inputs()
    }

    fn defects(&self, _: &Digest) -> BTreeMap<String, Defect> {
        if !self.0.script.is_active {
            let defect = |message| Defect { message, reason: None, since_unix_millis: None };
            return self
                .0
                .findings()
                .defects
                .iter()
                .map(|found| (found.bundle().to_owned(), defect(found.to_string())))
                .collect();
        }
        let errors = self.0.script.source.defects.defects.iter().rev().filter(|defect| !defect.note);
        let by_bundle = errors.filter_map(|defect| {
            let shown = Defect { message: defect.message.clone(), reason: defect.reason, since_unix_millis: None };
            Some((defect.bundle.clone()?, shown))
        });
        by_bundle.collect()
    }
}
