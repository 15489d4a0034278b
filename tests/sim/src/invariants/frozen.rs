//! Checks that nothing but a rollback or an admin's order changes a frozen cluster: it gets no other assignment, and is not
//! sent one that it had not reported on when the freeze began. The entry that its ledger already has may be sent again.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Entry, FreezeAction, OperatorAction};
use hub_core::state::{Cluster, Fleet};
use hub_desired::goal::Pair;
use proto_model::Fence;
use proto_model::delta::ToSpoke;

use super::{Context, Invariant, Occurrence};

/// A cluster's number and a bundle.
type Deployment = (u32, String);

#[derive(Debug, Default)]
pub struct FrozenUnchanged {
    model: Model,
    backup: Model,
    /// The bundles that a delta must not set, by cluster and fence.
    forbidden: BTreeMap<(String, [u64; 3]), BTreeSet<String>>,
}

/// Built from selectors and commands, without the hub's own sets of frozen clusters.
#[derive(Clone, Debug, Default)]
struct Model {
    /// Each active freeze with each cluster that has matched it.
    members: BTreeSet<(String, u32)>,
    /// The goals that an admin expedited.
    ordered: BTreeMap<Deployment, Option<Pair>>,
    /// Deployments whose last assignment came from a rollback.
    rolled_back: BTreeSet<Deployment>,
    /// Assignments from before the freeze without a report, and their generations.
    unreported: BTreeMap<Deployment, u64>,
}

fn key(cluster: &str, fence: &Fence) -> (String, [u64; 3]) {
    (cluster.to_owned(), [fence.epoch, fence.incarnation, fence.generation])
}

impl Model {
    fn is_frozen(&self, fleet: &Fleet, (cluster, bundle): &Deployment) -> bool {
        let mut binding = fleet.freezes().iter().filter(|(_, freeze)| !freeze.spec.except_bundles.contains(bundle));
        binding.any(|(id, _)| self.members.contains(&(id.clone(), *cluster)))
    }

    fn update_members(&mut self, fleet: &Fleet) {
        let before = std::mem::take(&mut self.members);
        for (id, freeze) in fleet.freezes().iter().filter(|(_, freeze)| freeze.is_active()) {
            // Removing a cluster is an admin's order.
            for cluster in fleet.clusters().values().filter(|cluster| cluster.leaving.is_none()) {
                let member = (id.clone(), cluster.number);
                if before.contains(&member) {
                    self.members.insert(member);
                } else if freeze.spec.selector.matches(&cluster.labels()) {
                    self.members.insert(member);
                    self.start(fleet, cluster, &freeze.spec.except_bundles);
                }
            }
        }
    }

    fn start(&mut self, fleet: &Fleet, cluster: &Cluster, excepted: &BTreeSet<String>) {
        for (name, bundle) in fleet.bundles().iter().filter(|(name, _)| !excepted.contains(*name)) {
            let deployment = (cluster.number, name.clone());
            self.ordered.remove(&deployment);
            let generation =
                bundle.reports.unconfirmed().get(&cluster.number).filter(|_| !self.rolled_back.contains(&deployment));
            self.unreported.extend(generation.map(|generation| (deployment, *generation)));
        }
    }

    fn record_orders(&mut self, entry: &Entry, before: &Fleet) {
        for command in &entry.commands {
            if let Command::Operator(request) = command
                && let OperatorAction::Freeze(FreezeAction::Expedite { bundle: name, .. }) = &request.action
                && let Some(bundle) =
                    before.bundles().get(name).filter(|_| !before.requests().contains_key(&request.request))
            {
                self.ordered.extend(before.names().keys().map(|at| ((*at, name.clone()), before.goal(bundle, *at))));
            }
        }
    }

    fn check_assignments(&mut self, before: &Fleet, after: &Fleet) -> Result<(), String> {
        for (name, bundle) in after.bundles() {
            let old = before.bundles().get(name);
            let is_rollback = old.and_then(|old| old.rollout.as_ref()).is_some_and(|rollout| rollout.is_rollback);
            // A resync only records what the cluster has.
            for (cluster, known) in before.clusters().iter().filter(|(_, known)| before.is_resynced(known)) {
                let was = old.and_then(|old| before.assigned(old, known.number));
                let is = after.assigned(bundle, known.number);
                // A replaced cluster is empty, so taking a withdrawn assignment from it changes nothing there.
                if was == is || is.is_none() && super::is_being_replaced(before, after, known.number) {
                    continue;
                }
                let deployment = (known.number, name.clone());
                if is_rollback {
                    self.rolled_back.insert(deployment);
                } else if self.is_frozen(after, &deployment) && self.ordered.get(&deployment) != Some(&is) {
                    return Err(format!("{name} changed from {was:?} to {is:?} in {cluster}, which is frozen"));
                } else {
                    self.rolled_back.remove(&deployment);
                }
            }
        }
        Ok(())
    }

    fn drop_released(&mut self, fleet: &Fleet) {
        let mut unreported = std::mem::take(&mut self.unreported);
        unreported.retain(|deployment, generation| {
            let Some(bundle) = fleet.bundles().get(&deployment.1) else { return false };
            bundle.reports.unconfirmed().get(&deployment.0) == Some(&*generation)
                && self.is_frozen(fleet, deployment)
                && self.ordered.get(deployment) != Some(&fleet.assigned(bundle, deployment.0))
        });
        self.unreported = unreported;
    }
}

impl Invariant for FrozenUnchanged {
    fn name(&self) -> &'static str {
        "frozen"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::BackedUp => self.backup = self.model.clone(),
            Occurrence::Recovered => self.model = self.backup.clone(),
            Occurrence::Applied { entry, before, after } => {
                self.model.update_members(after);
                self.model.record_orders(entry, before);
                self.model.check_assignments(before, after)?;
                self.model.drop_released(after);
                for (number, bundle) in self.model.unreported.keys() {
                    let Some((name, cluster)) = after.by_number(*number).filter(|(_, one)| after.is_resynced(one))
                    else {
                        continue;
                    };
                    self.forbidden.entry(key(name, &after.fence(cluster))).or_default().insert(bundle.clone());
                }
            }
            Occurrence::HubSent { cluster, message: ToSpoke::Delta(delta), .. } => {
                let mut forbidden = self.forbidden.get(&key(cluster, &delta.fence)).into_iter().flatten();
                if let Some(bundle) = forbidden.find(|bundle| context.sets_new_entry(cluster, delta, bundle)) {
                    return Err(format!(
                        "frozen cluster {cluster} was sent an assignment of {bundle} from before the freeze"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
