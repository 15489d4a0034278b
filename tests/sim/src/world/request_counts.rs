//! Classifies executed API requests for the event counters.

use proto_model::{annotations, object};
use serde_json::Value as Json;
use spoke_core::port::{Failure, OWNER_LABEL, Op, Outcome, Reason};

use super::World;
use crate::counts::Event;
use crate::invariants::owners;

impl World {
    /// Counts a request. `live` is the object before the request.
    pub(super) fn count_request(&mut self, cluster: &str, op: &Op, live: Option<&Json>, outcome: &Outcome) {
        if matches!(outcome, Outcome::Failed(Failure { reason: Reason::Quota, .. })) {
            self.counts.event(Event::OutOfQuota);
        }
        let (Some(live), false) = (live, matches!(outcome, Outcome::Failed(_))) else { return };
        match op {
            Op::Delete { identity, orphan, .. } => {
                let is_declared = self.is_declared(cluster, identity);
                self.counts.event(if is_declared { Event::Recreated } else { Event::Pruned });
                match object::annotation(live, annotations::PRUNE) {
                    Some("confirm") if !is_declared => self.counts.event(Event::Confirmed),
                    Some("first") if !is_declared => self.counts.event(Event::PrunedFirst),
                    _ => {}
                }
                if *orphan {
                    self.counts.event(Event::RecreatedOrphaning);
                }
            }
            Op::Patch { patch, .. } => {
                let owner_label = patch.pointer("/metadata/labels").and_then(|labels| labels.get(OWNER_LABEL));
                let is_kept = object::annotation(live, annotations::PRUNE) == Some("keep");
                self.counts.event(match owner_label {
                    Some(Json::Null) if is_kept => Event::Kept,
                    Some(Json::Null) => Event::Orphaned,
                    Some(_) => Event::Claimed,
                    None if owners(live).is_empty() => Event::Adopted,
                    None => Event::HandedOver,
                });
            }
            _ => {}
        }
    }
}
