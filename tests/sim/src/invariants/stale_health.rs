//! Rule 6: a cluster counts as settled only after its spoke reports on the current assignment, at or above the
//! generation that introduced it. Health reported for an older assignment never counts.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::command::Entry;
use hub_delivery::facts::Status;
use hub_desired::goal::Pair;
use proto_model::delta::ToHub;
use proto_model::{Health, Sync};

use super::changes::entries_in;
use super::{Context, Invariant, Occurrence};

type ClusterBundle = (String, String);

#[derive(Debug, Default)]
pub struct StaleHealth {
    /// The assigned pair, and the incarnation and generation that introduced it.
    assigned: BTreeMap<ClusterBundle, (Pair, u64, u64)>,
    /// The pairs and generations reported as Applied and Healthy.
    reported: BTreeMap<ClusterBundle, BTreeSet<(Pair, u64)>>,
}

impl StaleHealth {
    fn check_fleet(&mut self, fleet: &Fleet, entry: &Entry) -> Result<(), String> {
        let known = std::mem::take(&mut self.assigned);
        // What a restored hub adopts comes from the spoke, so its earlier reports count.
        let recounted = super::recounted(entry);
        for (cluster, state) in fleet.clusters().iter().filter(|(_, state)| fleet.is_resynced(state)) {
            for (bundle, entries) in entries_in(fleet, state.number) {
                let Some(pair) = entries.pair(state.number) else { continue };
                let key = (cluster.clone(), bundle.to_owned());
                let since = match known.get(&key) {
                    _ if recounted.contains(&**cluster) => 0,
                    Some((own, incarnation, since)) if (*own, *incarnation) == (pair, state.incarnation) => *since,
                    _ => state.generation,
                };
                let is_settled = [Status::Sync(Sync::Applied), Status::Health(Health::Healthy)]
                    .iter()
                    .all(|status| entries.has(state.number, *status));
                let reported = self.reported.get(&key);
                if is_settled && reported.is_none_or(|all| all.range((pair, since)..=(pair, u64::MAX)).next().is_none())
                {
                    return Err(format!(
                        "{bundle} counts as settled in {cluster} on the assignment of generation {since}, \
                         but its spoke reported healthy only for {reported:?}"
                    ));
                }
                self.assigned.insert(key, (pair, state.incarnation, since));
            }
        }
        Ok(())
    }
}

impl Invariant for StaleHealth {
    fn name(&self) -> &'static str {
        "stale_health"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { after, entry, .. } => return self.check_fleet(after, entry),
            // A bundle that waits only for the new owners of its former objects counts as Applied.
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) }
                if matches!(report.sync, Sync::Applied | Sync::Waiting) && report.health == Health::Healthy =>
            {
                if let Some(variant) = report.variant {
                    let own = self.reported.entry(((*cluster).to_owned(), report.bundle.clone())).or_default();
                    own.insert((Pair { variant, variables: report.variables }, report.generation));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
