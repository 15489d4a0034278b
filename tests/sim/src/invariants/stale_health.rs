//! Rule 6: a cluster counts as settled only after its spoke reports on the current assignment, at or above the
//! generation that introduced it. Health reported for an older assignment never counts.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};
use hub_desired::goal::Pair;
use proto_model::delta::ToHub;
use proto_model::{Health, Sync};

use super::{Context, Invariant, Occurrence};

type ClusterBundle = (String, String);

#[derive(Debug, Default)]
pub struct StaleHealth {
    /// By cluster and bundle: the assigned pair, and the incarnation and generation that introduced it.
    assigned: BTreeMap<ClusterBundle, (Pair, u64, u64)>,
    settled: BTreeSet<ClusterBundle>,
    /// By cluster and bundle: the pairs and generations reported as Applied and Healthy.
    reported: BTreeMap<ClusterBundle, BTreeSet<(Pair, u64)>>,
    /// Whether the next assignments come from a backup.
    is_restored: bool,
}

impl StaleHealth {
    /// `recounts` lists the clusters and bundles whose assignments came from the spoke, so its earlier reports count.
    fn check_fleet(&mut self, fleet: &Fleet, recounts: &BTreeSet<(&str, &str)>) -> Result<(), String> {
        let is_restored = std::mem::take(&mut self.is_restored);
        let mut settled = BTreeSet::new();
        for (bundle, known) in fleet.bundles() {
            for number in known.assigned().keys() {
                let Some((cluster, state)) = fleet.by_number(*number) else { continue };
                let Some(pair) = fleet.assigned(known, *number) else { continue };
                let pairing = (cluster.to_owned(), bundle.clone());
                let is_recounted = recounts.contains(&(cluster, bundle));
                let is_known = is_restored || is_recounted;
                let fresh = (pair, state.incarnation, if is_known { 0 } else { state.generation });
                let held = self.assigned.entry(pairing.clone()).or_insert(fresh);
                if is_recounted || (held.0, held.1) != (pair, state.incarnation) {
                    *held = fresh;
                }
                if !known.reports.is_settled(*number) {
                    continue;
                }
                let since = held.2;
                let reported = self.reported.get(&pairing);
                let is_reported = reported.is_some_and(|all| {
                    all.iter().any(|(reported_pair, generation)| *reported_pair == pair && *generation >= since)
                });
                if !is_reported && !self.settled.contains(&pairing) {
                    return Err(format!(
                        "{bundle} counts as settled in {cluster} on the assignment of generation {since}, \
                             but its spoke reported healthy only for {reported:?}"
                    ));
                }
                settled.insert(pairing);
            }
        }
        let gone = |pairing: &ClusterBundle| {
            let number = fleet.clusters().get(&pairing.0).map(|cluster| cluster.number);
            let bundle = fleet.bundles().get(&pairing.1);
            !number.is_some_and(|n| bundle.is_some_and(|b| b.assigned().contains_key(&n)))
        };
        self.assigned.retain(|pairing, _| !gone(pairing));
        self.settled = settled;
        Ok(())
    }
}

/// The clusters and bundles for which a spoke corrected the hub's record of its assignment.
fn recounted(entry: &Entry) -> BTreeSet<(&str, &str)> {
    let recounts = entry.commands.iter().filter_map(|command| match command {
        Command::Recount(recount) => Some(recount),
        _ => None,
    });
    recounts.flat_map(|recount| recount.held.iter().map(|held| (&*recount.cluster, &*held.bundle))).collect()
}

impl Invariant for StaleHealth {
    fn name(&self) -> &'static str {
        "stale_health"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { after, entry, .. } => self.check_fleet(after, &recounted(entry)),
            Occurrence::Recovered => {
                self.assigned.clear();
                self.is_restored = true;
                Ok(())
            }
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) }
                if report.sync == Sync::Applied && report.health == Health::Healthy =>
            {
                if let Some(variant) = report.variant {
                    let pairing = ((*cluster).to_owned(), report.bundle.clone());
                    let pair = Pair { variant, variables: report.variables };
                    self.reported.entry(pairing).or_default().insert((pair, report.generation));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
