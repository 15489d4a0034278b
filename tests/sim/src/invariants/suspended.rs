//! Checks suspensions. The hub does not reassign a suspended bundle, and a spoke does not write its objects from the
//! time it stores the suspension until the suspension expires or is lifted. The same applies to local suspensions.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};
use proto_model::Identity;
use proto_model::delta::ToSpoke;
use proto_model::suspend::CLUSTER;
use spoke_core::ledger::ROOT_KEY;
use spoke_core::ledger::suspension::{Suspension, Suspensions};
use spoke_core::port::Op;
use spoke_core::status::local::Suspended as AtCluster;

use super::{Context, Invariant, Occurrence, bundle_of};
use crate::history::Root;
use crate::world::START_UNIX_MILLIS;

/// Suspension ids, by scope.
type SuspensionIds = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub struct Suspended {
    /// By cluster: the updates sent but not yet stored, in order. The spoke may have received any of them.
    pending: BTreeMap<String, Vec<SuspensionIds>>,
    /// By cluster: the last update sent.
    last_sent: BTreeMap<String, SuspensionIds>,
    /// By cluster: the last update stored.
    stored: BTreeMap<String, SuspensionIds>,
    /// Clusters whose ledger may still contain a local suspension that an operator has ended.
    resumed: BTreeSet<String>,
}

impl Suspended {
    /// Whether the spoke certainly knows that a bundle is suspended.
    fn is_suspended(&self, cluster: &str, bundle: &str, context: &Context<'_>) -> bool {
        let Some(ledger) = context.ledgers.get(cluster) else { return false };
        let now = START_UNIX_MILLIS + context.now_millis;
        let is_active = |suspension: &Suspension| suspension.until_unix_millis > now;
        let has = |all: &Suspensions| [bundle, CLUSTER].iter().any(|scope| all.get(*scope).is_some_and(is_active));
        let is_sure = self.pending.get(cluster).is_none_or(Vec::is_empty);
        let is_at_hub = is_sure && ledger.last().is_some_and(|root| has(&root.suspensions));
        let current = ledger.current();
        let is_local = !self.resumed.contains(cluster)
            && !current.is_empty()
            && current.iter().all(|root| has(&root.local_suspensions));
        is_at_hub || is_local
    }

    /// Records a stored set of suspensions. It acknowledges no pending update if it is unchanged, or if it equals
    /// `unexpired`, the previous set without its expired members.
    fn store(&mut self, cluster: &str, names: SuspensionIds, unexpired: Option<SuspensionIds>) {
        if self.stored.get(cluster) == Some(&names) {
            return;
        }
        let pending = self.pending.entry(cluster.to_owned()).or_default();
        if unexpired.as_ref() != Some(&names)
            && let Some(at) = pending.iter().position(|update| *update == names)
        {
            pending.drain(..=at);
        }
        self.stored.insert(cluster.to_owned(), names);
    }

    fn check_request(&self, cluster: &str, op: &Op, context: &Context<'_>) -> Result<(), String> {
        let owners = |identity: &Identity| -> Vec<String> {
            let inventories = context.ledgers.get(cluster).map(|ledger| &ledger.inventories);
            let all = inventories.into_iter().flatten();
            all.filter(|(_, inventory)| inventory.objects.contains_key(identity))
                .map(|(bundle, _)| bundle.clone())
                .collect()
        };
        let bundles = match op {
            Op::Apply { manager, dry_run: false, .. } => vec![bundle_of(manager).to_owned()],
            Op::Delete { identity, .. } | Op::Patch { identity, .. } => owners(identity),
            _ => return Ok(()),
        };
        if !bundles.is_empty() && bundles.iter().all(|bundle| self.is_suspended(cluster, bundle, context)) {
            return Err(format!("{cluster} sent {op:?} although {bundles:?} is suspended"));
        }
        Ok(())
    }
}

/// A restored hub only records what a spoke has or has lost, and a replaced cluster has nothing.
fn check_assignments(entry: &Entry, before: &Fleet, after: &Fleet) -> Result<(), String> {
    let recounted = super::recounted(entry);
    for cluster in after.suspensions().keys().filter(|cluster| !recounted.contains(cluster.as_str())) {
        let Some(known) = after.clusters().get(cluster).filter(|known| !known.observing) else { continue };
        if before.clusters().get(cluster).is_none_or(|old| old.incarnation != known.incarnation || old.observing) {
            continue;
        }
        let is_fresh = entry.commands.iter().any(|command| {
            after.was_recovered()
                && matches!(command, Command::Attach { cluster: own, is_fresh: true, .. } if own == cluster)
        });
        for (name, bundle) in after.bundles().filter(|(name, _)| after.suspension(cluster, name).is_some()) {
            let released = |fleet: &Fleet| fleet.bundle(name)?.released(known.number);
            let is_lost = is_fresh && bundle.entries.values().all(|entries| !entries.is_sent_to(known.number));
            if before.bundle(name).is_some() && released(before) != bundle.released(known.number) && !is_lost {
                return Err(format!("{name} was reassigned in {cluster}, where it is suspended"));
            }
        }
    }
    Ok(())
}

impl Invariant for Suspended {
    fn name(&self) -> &'static str {
        "suspended"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, before, after } => return check_assignments(entry, before, after),
            Occurrence::HubSent { cluster, message: ToSpoke::Suspensions(all), .. } => {
                let names: SuspensionIds =
                    all.iter().map(|(scope, suspension)| (scope.clone(), suspension.id)).collect();
                // An earlier update may still be in flight, regardless of what the cluster has stored since.
                let before = self.last_sent.insert((*cluster).to_owned(), names.clone());
                if before.as_ref().or_else(|| self.stored.get(*cluster)) != Some(&names) {
                    self.pending.entry((*cluster).to_owned()).or_default().push(names);
                }
            }
            Occurrence::Durable { cluster, key, .. } if *key == ROOT_KEY => {
                let now = START_UNIX_MILLIS + context.now_millis;
                let roots = context.ledgers.get(*cluster).map_or(&[][..], |ledger| &ledger.roots);
                let (last, before) = (roots.last(), roots.iter().rev().nth(1));
                let names = |root: &Root, is_active: &dyn Fn(&Suspension) -> bool| -> SuspensionIds {
                    let all = root.suspensions.iter().filter(|(_, suspension)| is_active(suspension));
                    all.map(|(name, suspension)| (name.clone(), suspension.id)).collect()
                };
                let current = last.map(|root| names(root, &|_| true)).unwrap_or_default();
                let unexpired = before.map(|root| names(root, &|suspension| suspension.until_unix_millis > now));
                self.store(cluster, current, unexpired);
                if last.is_some_and(|root| root.local_suspensions.is_empty()) {
                    self.resumed.remove(*cluster);
                }
            }
            Occurrence::Resumed { cluster } => {
                self.resumed.insert((*cluster).to_owned());
            }
            Occurrence::SuspensionsStored { cluster, suspended } => {
                let last = context.ledgers.get(*cluster).and_then(|ledger| ledger.last());
                let scope = |suspension: &AtCluster| suspension.bundle.clone().unwrap_or_else(|| CLUSTER.to_owned());
                let local: Vec<String> = suspended.iter().filter(|suspension| !suspension.at_hub).map(scope).collect();
                let is_stored = |scope: &String| last.is_some_and(|root| root.local_suspensions.contains_key(scope));
                if let Some(scope) = local.iter().find(|scope| !is_stored(scope)) {
                    return Err(format!("{cluster} confirmed the suspension of {scope}, which is not in its ledger"));
                }
            }
            Occurrence::RequestSent { cluster, op } => return self.check_request(cluster, op, context),
            _ => {}
        }
        Ok(())
    }
}
