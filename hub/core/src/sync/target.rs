//! A cluster's assignments, in a form that is cheap to keep for every stream and to update after every commit.
//!
//! A new target copies the digests of unchanged entries from the previous one, and shares their variable tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::assign::{self, Entry};
use proto_model::delta::HeldEntry;
use proto_model::{Assignment, Digest, Fence, Permit, Variables};

use crate::state::{Cluster, Fleet, is_only_claimed};

/// The digests of a spoke's entries, sorted by bundle. Clones share them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Holding(Arc<[(Arc<str>, HeldEntry)]>);

impl Holding {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &HeldEntry)> {
        self.0.iter().map(|(bundle, entry)| (&**bundle, entry))
    }

    pub(super) fn get(&self, bundle: &str) -> Option<&HeldEntry> {
        self.0.get(self.position(bundle)?).map(|(_, entry)| entry)
    }

    pub(super) fn root(&self) -> Digest {
        assign::root_of(self.iter().map(|(bundle, entry)| (bundle, &entry.digest)))
    }

    fn position(&self, bundle: &str) -> Option<usize> {
        self.0.binary_search_by(|(name, _)| (**name).cmp(bundle)).ok()
    }
}

impl From<BTreeMap<String, HeldEntry>> for Holding {
    fn from(entries: BTreeMap<String, HeldEntry>) -> Self {
        Self(entries.into_iter().map(|(bundle, entry)| (bundle.into(), entry)).collect())
    }
}

/// An entry whose variable table is shared.
#[derive(Clone, Debug, PartialEq)]
struct SharedEntry {
    /// `None` for a removal.
    run: Option<(Pair, Arc<Variables>)>,
    permit: Permit,
}

impl SharedEntry {
    fn to_entry(&self) -> Entry {
        let permit = self.permit.clone();
        match &self.run {
            Some((pair, table)) => {
                let variables = Variables::clone(table);
                Entry::Run(Assignment { variant: pair.variant, variables, permit, rules: assign::RULES })
            }
            None => Entry::Remove(permit),
        }
    }

    fn pair(&self) -> Option<Pair> {
        self.run.as_ref().map(|(pair, _)| *pair)
    }

    fn held(&self) -> HeldEntry {
        HeldEntry { digest: self.to_entry().digest(), variant: self.pair().map(|pair| pair.variant) }
    }
}

/// The assignments that a spoke should have.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Target {
    pub fence: Fence,
    /// Variants that are assigned only because the spoke reported them in a resync. They are never sent to it, because
    /// they may belong to another cluster.
    pub claimed: BTreeSet<Digest>,
    pub(super) holding: Holding,
    /// Bundles whose entry a freeze keeps from the spoke, each with the pairs that the cluster is known to have run.
    pub(super) parked: BTreeMap<String, Vec<Pair>>,
    /// In the order of `holding`.
    entries: Box<[SharedEntry]>,
}

impl Target {
    /// `None` while a variable table is missing; nothing may be sent to the cluster then.
    #[must_use]
    pub fn of(fleet: &Fleet, known: &Cluster, variables: impl Fn(&Digest) -> Option<Arc<Variables>>) -> Option<Self> {
        Self::default().updated(fleet, known, variables)
    }

    /// The same result as [`Self::of`], which hashes only the entries that differ from this target's.
    pub(super) fn updated(
        &self,
        fleet: &Fleet,
        known: &Cluster,
        variables: impl Fn(&Digest) -> Option<Arc<Variables>>,
    ) -> Option<Self> {
        let mut holding = Vec::with_capacity(self.entries.len());
        let mut entries = Vec::with_capacity(self.entries.len());
        let mut claimed = BTreeSet::new();
        for (name, bundle) in fleet.bundles() {
            let pair = match bundle.assigned().contains_key(&known.number) {
                true if fleet.delivery().is_stray(bundle, known.number) => continue,
                true => Some(fleet.assigned(bundle, known.number)?),
                false if bundle.assignments.removing().contains(known.number) => None,
                false => continue,
            };
            if is_only_claimed(fleet.delivery(), bundle, known.number) && !bundle.has_goal(known.number) {
                claimed.extend(pair.map(|pair| pair.variant));
            }
            let permit = bundle.assignments.permit(known.number);
            let before = self.holding.position(name).and_then(|at| self.holding.0.get(at).zip(self.entries.get(at)));
            let (held, entry) = match before.filter(|(_, entry)| entry.pair() == pair && entry.permit == permit) {
                Some((held, entry)) => (held.clone(), entry.clone()),
                None => {
                    let run = match pair {
                        Some(pair) => Some((pair, variables(&pair.variables)?)),
                        None => None,
                    };
                    let entry = SharedEntry { run, permit };
                    ((name.as_str().into(), entry.held()), entry)
                }
            };
            holding.push(held);
            entries.push(entry);
        }
        Some(Self {
            fence: fleet.fence(known),
            claimed,
            parked: parked(fleet, known.number),
            holding: Holding(holding.into()),
            entries: entries.into(),
        })
    }

    #[must_use]
    pub fn root(&self) -> Digest {
        self.holding.root()
    }

    /// The entries that `held` lacks or has in another version, by full bundle name.
    pub(super) fn missing_from(&self, held: &Holding) -> BTreeMap<String, Entry> {
        let all = self.holding.iter().zip(&self.entries);
        let changed = all.filter(|((name, wanted), _)| held.get(name).is_none_or(|one| one.digest != wanted.digest));
        changed.map(|((name, _), entry)| (name.to_owned(), entry.to_entry())).collect()
    }

    /// The entries of a spoke after its next delta, and the variants among them that only the spoke vouches for.
    /// `lost` are the entries that it gets back in place of parked ones.
    pub(super) fn deliverable(&self, held: &Holding, lost: &BTreeMap<String, Entry>) -> (Holding, BTreeSet<Digest>) {
        let mut claimed = self.claimed.clone();
        if self.parked.is_empty() {
            return (self.holding.clone(), claimed);
        }
        let is_foreign = |variant: &Digest| self.holding.iter().all(|(_, own)| own.variant != Some(*variant));
        claimed.extend(self.parked.keys().filter_map(|name| held.get(name)?.variant).filter(is_foreign));
        let entries = self.holding.0.iter().filter_map(|(name, entry)| {
            let entry = match lost.get(&**name) {
                Some(lost) => HeldEntry { digest: lost.digest(), variant: lost.assignment().map(|run| run.variant) },
                None if self.parked.contains_key(&**name) => *held.get(name)?,
                None => *entry,
            };
            Some((Arc::clone(name), entry))
        });
        (Holding(entries.collect()), claimed)
    }

    /// Whether the hub knows that the cluster ran this entry of a parked bundle. A spoke's word alone gets it no content.
    pub(super) fn may_resend(&self, bundle: &str, entry: &Entry) -> bool {
        let pair = entry.assignment().map(|run| Pair { variant: run.variant, variables: run.variables.digest() });
        self.parked.get(bundle).zip(pair).is_some_and(|(known, pair)| known.contains(&pair))
            && self.holding.get(bundle).is_some()
    }

    /// All entries, by full bundle name.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<String, Entry> {
        self.missing_from(&Holding::default())
    }
}

/// The bundles with a parked assignment. If there are any, a bundle that gives objects away waits too, because one of them
/// may be the new owner.
fn parked(fleet: &Fleet, cluster: u32) -> BTreeMap<String, Vec<Pair>> {
    if !fleet.bundles().values().any(|bundle| bundle.assignments.frozen().parked.contains(cluster)) {
        return BTreeMap::new();
    }
    let waiting = fleet.bundles().iter().filter(|(_, bundle)| {
        let is_giving =
            bundle.assignments.transferring().contains(cluster) && bundle.reports.unconfirmed().contains_key(&cluster);
        bundle.assignments.frozen().parked.contains(cluster) || is_giving
    });
    waiting.map(|(name, bundle)| (name.clone(), fleet.delivery().received_pairs(bundle, cluster))).collect()
}

#[cfg(test)]
impl Target {
    /// A target that runs these variants, by bundle, without variables.
    pub(super) fn running(fence: Fence, variants: BTreeMap<String, Digest>) -> Self {
        let table = Arc::new(Variables::default());
        let entry = |variant: &Digest| SharedEntry {
            run: Some((Pair { variant: *variant, variables: table.digest() }, Arc::clone(&table))),
            permit: Permit::default(),
        };
        let entries: Box<[SharedEntry]> = variants.values().map(entry).collect();
        let holding: BTreeMap<_, _> = variants.into_keys().zip(entries.iter().map(SharedEntry::held)).collect();
        Self { fence, claimed: BTreeSet::new(), parked: BTreeMap::new(), holding: holding.into(), entries }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::cell::Cell;

    use super::*;
    use crate::state::Bundle;
    use crate::state::command::{Command, Entry as LogEntry};

    fn assign(fleet: &mut Fleet, name: &str, variant: &str, change: impl FnOnce(&mut Bundle)) {
        let pair = Pair { variant: Digest::of(variant.as_bytes()), variables: Variables::default().digest() };
        let mut bundle = Bundle::new();
        bundle.edit_for_test().assigned.insert(0, fleet.edit_for_test().pairs.intern(pair));
        change(&mut bundle);
        fleet.edit_for_test().bundles.insert(name.into(), Arc::new(bundle));
    }

    #[test]
    fn update_equals_a_new_target_and_reads_only_changed_entries() {
        let mut fleet = Fleet::new("h");
        let declared = BTreeMap::from([("one".to_owned(), BTreeMap::new())]);
        let commands = vec![Command::Declare { source: "main".into(), declared, undeclared: BTreeSet::new() }];
        fleet.apply(&LogEntry { parent: 0, at_unix_millis: 0, commands }).unwrap();
        for name in ["main/changed", "main/gone", "main/permit", "main/removed", "main/same"] {
            assign(&mut fleet, name, "v1", |_| {});
        }
        let reads = Cell::new(0);
        let variables = |_: &Digest| {
            reads.set(reads.get() + 1);
            Some(Arc::new(Variables::default()))
        };
        let known = fleet.clusters()["one"].clone();
        let before = Target::of(&fleet, &known, variables).unwrap();

        assign(&mut fleet, "main/added", "v1", |_| {});
        assign(&mut fleet, "main/changed", "v2", |_| {});
        assign(&mut fleet, "main/permit", "v1", |bundle| {
            bundle.edit_for_test().permits.insert(0, Permit { deletions: 1, ..Permit::default() });
        });
        assign(&mut fleet, "main/removed", "v1", |bundle| {
            bundle.edit_for_test().assigned.remove(&0);
            bundle.edit_for_test().removing.0.insert(0);
        });
        fleet.edit_for_test().bundles.remove("main/gone");
        reads.set(0);
        let after = before.updated(&fleet, &known, variables).unwrap();
        assert_eq!(reads.get(), 3);
        assert_eq!(after, Target::of(&fleet, &known, variables).unwrap());
        let changed: Vec<String> = after.missing_from(&before.holding).into_keys().collect();
        assert_eq!(changed, ["main/added", "main/changed", "main/permit", "main/removed"]);
        let digests = after.entries().into_iter().map(|(name, entry)| (name, entry.digest())).collect();
        assert_eq!(after.root(), assign::root(&digests));
        assert_eq!(before.updated(&fleet, &known, |_| None), None, "a table is missing");
    }
}
