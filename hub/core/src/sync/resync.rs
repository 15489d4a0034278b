//! Compares a spoke's assignments with those of a recovered hub, and builds the commands that make the hub adopt them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use proto_model::assign::Entry;
use proto_model::delta::Recount;
use proto_model::suspend::Suspensions;
use proto_model::{Digest, Variables, limits};

use super::target::Target;
use crate::state::Fleet;
use crate::state::command::{Receipt, ResyncedBundle, ResyncedCluster, Returned, ReturnedSuspension};
use crate::state::rollout::Attribution;

/// Keeps each command below the size limit of an entry.
const COMMAND_BYTES_MAX: usize = 100 * BUNDLE_BYTES;
/// An assignment, or a name.
const BUNDLE_BYTES: usize = 512;
const _: () = assert!(COMMAND_BYTES_MAX < limits::ENTRY_BYTES_MAX);
const _: () = assert!(limits::SUSPENSIONS_PER_CLUSTER_MAX * 800 <= COMMAND_BYTES_MAX);

pub trait Bodies {
    fn variables(&self, digest: &Digest) -> Option<Arc<Variables>>;
    /// Whether a variant and all its objects are stored.
    fn has_variant(&self, digest: &Digest) -> bool;
    /// An object list that spokes reported for a lost variant.
    fn reported_identities(&self, digest: &Digest) -> Option<Arc<Identities>>;
}

#[derive(Clone, Copy, Debug)]
pub struct Spoke<'a> {
    pub cluster: &'a str,
    pub session: u64,
    /// The generation in its Hello.
    pub generation: u64,
}

/// What a spoke has returned, without the receipts that the hub cannot unseal.
#[derive(Debug, Default)]
pub struct Unsealed {
    pub receipts: BTreeMap<String, Receipt>,
    pub suspensions: Suspensions,
}

#[derive(Debug)]
pub struct Difference {
    /// In log order. There is always at least one, because an unchanged cluster must be marked as resynchronized too.
    pub commands: Vec<ResyncedCluster>,
    /// Encoded variable tables that the commands refer to.
    pub variables: Vec<Vec<u8>>,
    /// Encoded object lists of lost variants that the commands refer to.
    pub identities: Vec<Vec<u8>>,
}

#[must_use]
pub fn compare(
    fleet: &Fleet,
    spoke: Spoke<'_>,
    reported: Vec<Recount>,
    unsealed: Option<Unsealed>,
    bodies: &impl Bodies,
) -> Difference {
    let returned = unsealed.map(|all| news(fleet, all, &reported, bodies));
    let known = fleet.clusters().get(spoke.cluster);
    // If a variable table is missing, adopt every assignment from the spoke.
    let target = known.and_then(|known| Target::of(fleet, known, |digest| bodies.variables(digest)));
    let entries = target.unwrap_or_default().entries();
    let names: BTreeSet<&str> = reported.iter().map(|one| &*one.bundle).collect();
    let recorded = known.map(|known| fleet.delivery().bundles_in(known)).unwrap_or_default();
    let gone = recorded.into_iter().filter(|name| !names.contains(name)).map(str::to_owned).collect();
    let (mut held, mut tables, mut lists) = (Vec::new(), Vec::new(), Vec::new());
    for Recount { bundle, entry, objects, orphans } in reported {
        let is_lost = matches!(&entry, Entry::Run(run) if !bodies.has_variant(&run.variant));
        if !is_lost && entries.get(&bundle) == Some(&entry) {
            continue;
        }
        held.push(match entry {
            Entry::Remove(permit) => ResyncedBundle { bundle, run: None, permit, objects: None },
            Entry::Run(run) => {
                let pair = Pair { variant: run.variant, variables: add(&mut tables, run.variables.encode()) };
                let mut all = Identities { objects, orphans, ..Identities::default() };
                if let Some(before) =
                    fleet.lost().get(&pair).and_then(|reported| bodies.reported_identities(reported.as_ref()?))
                {
                    all.join(&before);
                }
                let objects = is_lost.then(|| add(&mut lists, all.encode()));
                ResyncedBundle { bundle, run: Some(pair), permit: run.permit, objects }
            }
        });
    }
    Difference { commands: commands(held, gone, returned, spoke), variables: tables, identities: lists }
}

fn add(bodies: &mut Vec<Vec<u8>>, body: Vec<u8>) -> Digest {
    let digest = Digest::of(&body);
    bodies.push(body);
    digest
}

/// Leaves out the receipts that say nothing new, and those of bundles that the cluster does not run.
fn news(
    fleet: &Fleet,
    Unsealed { mut receipts, suspensions }: Unsealed,
    reported: &[Recount],
    bodies: &impl Bodies,
) -> Returned {
    let running =
        BTreeSet::from_iter(reported.iter().filter(|one| one.entry.assignment().is_some()).map(|one| &one.bundle));
    let is_complete = running.iter().all(|name| receipts.contains_key(*name));
    receipts.retain(|name, receipt| {
        running.contains(name) && fleet.bundles().get(name).is_none_or(|bundle| bundle.proofs.predate(receipt))
    });
    let is_missing = |pair: &Pair| {
        fleet.pairs().number(pair).is_none()
            && (bodies.variables(&pair.variables).is_none() || !bodies.has_variant(&pair.variant))
    };
    let missing = receipts.values().flat_map(Receipt::pairs).filter(is_missing).collect();
    let suspensions = suspensions.into_iter().map(|(scope, one)| {
        let by = Attribution::abridged(&one.by, &one.reason);
        (scope, ReturnedSuspension { id: one.id, remaining_millis: one.remaining_millis, by })
    });
    Returned { is_complete, receipts, missing, suspensions: suspensions.collect() }
}

/// The commands of one resync.
struct Parts {
    empty: ResyncedCluster,
    full: Vec<ResyncedCluster>,
    last: ResyncedCluster,
    last_bytes: usize,
}

impl Parts {
    fn with_room(&mut self, bytes: usize) -> &mut ResyncedCluster {
        if self.last_bytes > 0 && self.last_bytes + bytes > COMMAND_BYTES_MAX {
            self.full.push(std::mem::replace(&mut self.last, self.empty.clone()));
            self.last_bytes = 0;
        }
        self.last_bytes += bytes;
        &mut self.last
    }
}

fn commands(
    held: Vec<ResyncedBundle>,
    gone: Vec<String>,
    returned: Option<Returned>,
    spoke: Spoke<'_>,
) -> Vec<ResyncedCluster> {
    let empty = ResyncedCluster {
        cluster: spoke.cluster.to_owned(),
        session: spoke.session,
        generation: spoke.generation,
        held: Vec::new(),
        gone: Vec::new(),
        is_last: false,
        returned: returned.as_ref().map(|all| Returned { is_complete: all.is_complete, ..Returned::default() }),
    };
    let Returned { mut receipts, missing, suspensions, .. } = returned.unwrap_or_default();
    let mut parts = Parts { last: empty.clone(), empty, full: Vec::new(), last_bytes: 0 };
    if let Some(first) = &mut parts.with_room(suspensions.len() * 800).returned {
        first.suspensions = suspensions;
    }
    let mut bundles = Vec::from_iter(held.into_iter().map(|one| (receipts.remove_entry(&one.bundle), Some(one))));
    bundles.extend(receipts.into_iter().map(|receipt| (Some(receipt), None)));
    for (receipt, held) in bundles {
        // Each of its pairs may be listed as missing too.
        let part =
            parts.with_room(BUNDLE_BYTES + receipt.as_ref().map_or(0, |(_, receipt)| 2 * receipt.encode().len()));
        part.held.extend(held);
        if let (Some(returned), Some((name, receipt))) = (&mut part.returned, receipt) {
            returned.missing.extend(receipt.pairs().filter(|pair| missing.contains(pair)));
            returned.receipts.insert(name, receipt);
        }
    }
    gone.into_iter().for_each(|name| parts.with_room(BUNDLE_BYTES).gone.push(name));
    parts.full.push(ResyncedCluster { is_last: true, ..parts.last });
    parts.full
}

#[cfg(test)]
mod tests {
    use proto_model::Permit;

    use super::*;

    #[test]
    fn splits_many_bundles_and_marks_the_last_command() {
        let one =
            |n| ResyncedBundle { bundle: format!("main/b{n}"), run: None, permit: Permit::default(), objects: None };
        let spoke = Spoke { cluster: "a", session: 3, generation: 7 };
        let all = commands((0..250).map(one).collect(), vec!["main/gone".into()], None, spoke);
        let sizes: Vec<(usize, usize, bool)> =
            all.iter().map(|part| (part.held.len(), part.gone.len(), part.is_last)).collect();
        assert_eq!(sizes, [(100, 0, false), (100, 0, false), (50, 1, true)]);
        assert_eq!(
            commands(Vec::new(), Vec::new(), None, spoke).len(),
            1,
            "an unchanged cluster still needs a command"
        );
    }
}
