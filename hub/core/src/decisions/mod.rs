//! What a command means for the bundles. The leader decides that on a copy, and logs the rows that have changed.
//!
//! A [`preview`] makes the same decision on a copy that nobody logs.

use hub_delivery::{Circumstances, Delivery, Library, Plan};

use crate::inputs::PlannerInputs;
use crate::state::command::{AccessAction, Command, OperatorAction, OperatorRequest};
use crate::state::{Fleet, Refused, stored_text};

pub mod operator;
pub mod publish;
pub mod spokes;

/// Each plan can allow more. If that many do not come to rest, the next entry goes on.
const PLANS_MAX: usize = 8;

/// One decision's view of the hub.
pub struct Turn<'a> {
    /// It has the entry's commands so far, and none of its rows.
    pub fleet: &'a Fleet,
    pub delivery: &'a mut Delivery,
    pub library: Library<'a>,
    pub now: &'a Circumstances,
}

impl Turn<'_> {
    /// Plans until nothing changes. Returns `false` if it has stopped before that.
    pub(crate) fn plan(&mut self) -> (Plan, bool) {
        let mut plan = Plan::default();
        for _ in 0..PLANS_MAX {
            let before = self.delivery.clone();
            plan = self.delivery.plan(self.library, self.now);
            if *self.delivery == before {
                return (plan, true);
            }
        }
        (plan, false)
    }

    /// For a command that has been applied to `before`. The caller handles a publish, because its goals are not in it.
    pub(crate) fn follow(&mut self, before: &Fleet, command: &Command) {
        let number = |name: &String| before.clusters().get(name).map(|known| known.number);
        match command {
            Command::Backfill(backfill) => publish::backfill(self, backfill),
            // The spoke's session opens with this entry, so these cannot wait for a plan.
            Command::Attach { cluster, observing, is_fresh, .. } => {
                let known = &before.clusters()[cluster];
                if *is_fresh && before.was_recovered() && before.is_resynced(known) {
                    self.delivery.forget_claims(known.number);
                }
                if known.observing != *observing {
                    self.delivery.serve_observers(self.library, self.now);
                }
            }
            Command::Left { cluster }
            | Command::Operator(OperatorRequest {
                action: OperatorAction::RemoveCluster(cluster) | OperatorAction::Leave { cluster, .. },
                ..
            }) => {
                let removed = number(cluster).filter(|_| !self.fleet.clusters().contains_key(cluster));
                removed.into_iter().for_each(|removed| self.delivery.forget_cluster(self.library, removed));
            }
            Command::Operator(OperatorRequest { action: OperatorAction::ReplaceCluster(cluster), .. }) => {
                number(cluster).into_iter().for_each(|replaced| self.delivery.replace_cluster(replaced));
            }
            _ => spokes::decide(self, command),
        }
    }

    /// The result of a request, as far as it depends on the bundles.
    pub(crate) fn answer(&mut self, request: &OperatorRequest) -> Option<Result<String, Refused>> {
        match &request.action {
            // Revoking a single credential is part of renewing it.
            OperatorAction::Access(AccessAction::Revoke { subject, id: None }) => {
                let before = self.delivery.clone();
                self.delivery.discard_approvals(&subject.actor());
                let changed = before.by_name().filter(|(_, bundle)| {
                    bundle
                        .spec
                        .home
                        .is_some_and(|home| before.records.get(&home.app) != self.delivery.records.get(&home.app))
                });
                Some(Ok(stored_text::approvals_discarded(&Vec::from_iter(changed.map(|(name, _)| name.to_owned())))))
            }
            _ => operator::decide(self, request),
        }
    }
}

/// The state after a decision and all that follows from it at once.
pub fn preview<T>(
    fleet: &Fleet,
    library: Library<'_>,
    inputs: &PlannerInputs,
    decide: impl FnOnce(&mut Turn<'_>) -> T,
) -> (Fleet, T) {
    let (mut delivery, now) = (fleet.delivery().clone(), inputs.circumstances(fleet));
    let mut turn = Turn { fleet, delivery: &mut delivery, library, now: &now };
    let result = decide(&mut turn);
    turn.plan();
    delivery.note_rollouts(fleet.delivery(), fleet.at_unix_millis(), &|_, _| None);
    (fleet.with_delivery(delivery), result)
}
