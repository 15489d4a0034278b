//! The standing of each revision: the clusters that it is cleared for, and whether it is withdrawn. It follows from the
//! bundle's rollouts.
//!
//! | the revision's last rollout | is offered to |
//! |---|---|
//! | completed | every cluster; if it lacks an approval, only those that it was for |
//! | was replaced after its first wave | the clusters that it reached, or whose wave it passed, also if they joined later |
//! | was replaced in its first wave | none |
//! | failed or was aborted, or a rollback has gone back past it | none |

use std::collections::BTreeMap;

use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryView;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, RolloutRecord};

#[derive(Default)]
pub(crate) struct Standing {
    pub(crate) has_completed: bool,
    is_for_all: bool,
    clusters: RoaringBitmap,
    /// Whether it has passed a wave, and is not withdrawn.
    pub(crate) is_offered: bool,
    pub(crate) has_failed: bool,
}

impl Standing {
    fn complete(&mut self, bundle: &Bundle, id: &Digest) {
        match bundle.past.revisions.unapproved.get(id) {
            Some(own) => self.clusters |= &own.0,
            None => self.is_for_all = true,
        }
        self.has_completed = true;
        self.is_offered = true;
        self.has_failed = false;
    }

    /// A rollout that installs a completed revision in a new cluster does not change its standing.
    fn add_unfinished(&mut self, record: &RolloutRecord, is_outcome_known: bool) {
        self.clusters |= &record.reached.0;
        if !self.has_completed {
            self.has_failed = matches!(record.state, State::Failed(_));
            let is_stopped = matches!(record.state, State::Failed(_) | State::Aborted(_));
            self.is_offered = is_outcome_known && !is_stopped && (self.is_offered || record.waves.len() > 1);
        }
    }
}

pub(crate) struct Standings(pub(crate) BTreeMap<Digest, Standing>);

impl Standings {
    pub(crate) fn of(view: &DeliveryView<'_>, bundle: &Bundle) -> Self {
        let position = |id: &Digest| bundle.past.revisions.iter().position(|revision| revision.id == *id);
        let mut standings: BTreeMap<Digest, Standing> = BTreeMap::new();
        let current = bundle.rollout.as_ref().map(|rollout| view.rollout_record(bundle, rollout, 0));
        let mut records = bundle.past.rollouts.iter().chain(&current).peekable();
        while let Some(record) = records.next() {
            // The numbers start again after a rename, and that rollout has gone on under the former name.
            let is_outcome_known = records.peek().is_none_or(|next| next.number > record.number);
            let Some(id) = record.revision else { continue };
            if record.is_rollback {
                for (other, standing) in &mut standings {
                    standing.is_offered &= position(other) <= position(&id);
                    // An earlier rollback may have gone past it.
                    standing.is_offered |= *other == id && standing.has_completed;
                }
            } else if record.state != State::Done {
                standings.entry(id).or_default().add_unfinished(record, is_outcome_known);
            } else if record.moved > 0 {
                standings.entry(id).or_default().complete(bundle, &id);
            }
        }
        // These need not have had a rollout, or it has left the history. An operator's rollback puts its target first.
        let mut oldest = None;
        for revision in bundle.past.revisions.completed() {
            let own = position(&revision.id);
            oldest = oldest.filter(|oldest| Some(*oldest) < own).or(own);
            let standing = standings.entry(revision.id).or_default();
            if !standing.has_completed {
                standing.complete(bundle, &revision.id);
                standing.is_offered = own == oldest;
            }
        }
        Self(standings)
    }

    /// Whether its last rollout exceeded the failure budget.
    pub(super) fn has_failed(&self, id: &Digest) -> bool {
        self.0.get(id).is_some_and(|standing| standing.has_failed)
    }
}

impl DeliveryView<'_> {
    /// Whether a cluster's assignment is from a revision whose rollout failed, and was then replaced by another.
    pub(in crate::state::delivery) fn has_failed_revision(&self, bundle: &Bundle, cluster: ClusterId) -> bool {
        if bundle.has_goal(cluster) || bundle.proofs.proven.get(&cluster) == bundle.assigned().get(&cluster) {
            return false;
        }
        let commit = bundle.assignments.commits.get(cluster);
        let revision = bundle.past.revisions.iter().rev().find(|revision| Some(&revision.commit) == commit);
        revision.is_some_and(|revision| Standings::of(self, bundle).has_failed(&revision.id))
    }
}
