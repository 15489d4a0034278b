//! A cluster's assignments, in a form that is cheap to keep for every stream and to update after every commit.
//!
//! A new target copies the digests of unchanged entries from the previous one, and shares their variable tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::assign::{self, Entry};
use proto_model::delta::HeldEntry;
use proto_model::{Assignment, Digest, Fence, Permit, Variables};

use crate::state::{Cluster, Fleet};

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
        let (delivery, cluster) = (fleet.delivery(), known.number);
        let all = delivery.bundles.values().flat_map(|bundle| bundle.entries.iter().map(move |named| (named, bundle)));
        let mut own = Vec::from_iter(all.filter(|((_, entries), _)| entries.is_sent_to(cluster)));
        own.sort_unstable_by_key(|((name, _), _)| *name);
        let mut holding = Vec::with_capacity(own.len());
        let mut entries = Vec::with_capacity(own.len());
        let (mut claimed, mut vouched) = (BTreeSet::new(), Vec::new());
        for ((name, stored), bundle) in own {
            let (pair, permit) = (stored.pair(cluster), stored.permit(cluster));
            if fleet.was_recovered() {
                let variant = pair.map(|pair| pair.variant);
                match delivery.is_own_content(bundle, stored, cluster) {
                    true => vouched.extend(variant),
                    false => claimed.extend(variant),
                }
            }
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
        claimed.retain(|variant| !vouched.contains(variant));
        Some(Self { fence: fleet.fence(known), claimed, holding: Holding(holding.into()), entries: entries.into() })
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
    /// It keeps what it has in place of a claimed variant that it lacks.
    pub(super) fn deliverable(&self, held: &Holding) -> (Holding, BTreeSet<Digest>) {
        let mut claimed = self.claimed.clone();
        if claimed.is_empty() {
            return (self.holding.clone(), claimed);
        }
        let is_foreign = |variant: &Digest| self.holding.iter().all(|(_, own)| own.variant != Some(*variant));
        let mut entries = Vec::new();
        for (name, entry) in self.holding.0.iter() {
            let kept = held.get(name);
            let is_claimed = entry.variant.is_some_and(|variant| self.claimed.contains(&variant));
            if is_claimed && kept.is_none_or(|kept| kept.variant != entry.variant) {
                claimed.extend(kept.and_then(|kept| kept.variant).filter(is_foreign));
                entries.extend(kept.map(|kept| (Arc::clone(name), *kept)));
            } else {
                entries.push((Arc::clone(name), *entry));
            }
        }
        (Holding(entries.into()), claimed)
    }

    /// All entries, by full bundle name.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<String, Entry> {
        self.missing_from(&Holding::default())
    }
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
        Self { fence, claimed: BTreeSet::new(), holding: holding.into(), entries }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::cell::Cell;

    use hub_delivery::facts::Recounted;

    use super::*;
    use crate::state::command::{Command, Entry as LogEntry};

    fn assign(fleet: &mut Fleet, name: &str, variant: Option<&str>, deletions: u64) {
        let pair = |name: &str| Pair { variant: Digest::of(name.as_bytes()), variables: Variables::default().digest() };
        let permit = Permit { deletions, ..Permit::default() };
        let mut delivery = fleet.delivery().clone();
        delivery.resync(0, &[Recounted { bundle: name.into(), run: variant.map(pair), permit, objects: None }], &[]);
        *fleet = fleet.with_delivery(delivery);
    }

    #[test]
    fn update_equals_a_new_target_and_reads_only_changed_entries() {
        let mut fleet = Fleet::new("h");
        let declared = BTreeMap::from([("one".to_owned(), BTreeMap::new())]);
        let commands = vec![Command::Declare { source: "main".into(), declared, undeclared: BTreeSet::new() }];
        fleet.apply(&LogEntry { parent: 0, at_unix_millis: 0, commands }).unwrap();
        for name in ["main/changed", "main/gone", "main/permit", "main/removed", "main/same"] {
            assign(&mut fleet, name, Some("v1"), 0);
        }
        let reads = Cell::new(0);
        let variables = |_: &Digest| {
            reads.set(reads.get() + 1);
            Some(Arc::new(Variables::default()))
        };
        let known = fleet.clusters()["one"].clone();
        let before = Target::of(&fleet, &known, variables).unwrap();

        assign(&mut fleet, "main/added", Some("v1"), 0);
        assign(&mut fleet, "main/changed", Some("v2"), 0);
        assign(&mut fleet, "main/permit", Some("v1"), 1);
        assign(&mut fleet, "main/removed", None, 0);
        let mut delivery = fleet.delivery().clone();
        delivery.resync(0, &[], &["main/gone".into()]);
        let fleet = fleet.with_delivery(delivery);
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
