//! Interns (variant digest, variables digest) pairs as small numbers.
//!
//! With a variable that differs per cluster, every bundle in every cluster has a pair of its own, but there is only one
//! variant per bundle and one table per cluster. So each digest is held once, and a pair is two indices.
//!
//! **Invariant:** those indices depend on the replica's history, so they are never stored or compared. A snapshot has
//! both directions of the mapping with full digests.

use std::collections::BTreeSet;
use std::fmt;

use hub_desired::goal::Pair;
use imbl::OrdMap;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::de::IgnoredAny;
use serde::ser::{SerializeMap as _, SerializeStruct as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::column::{Column, collect_map};

/// The first change to a shared column copies its list of blocks, which takes milliseconds for a million pairs.
const PAGE_NUMBERS: u32 = 4_096;

/// The number of a pair. It refers to that pair until it is swept, and is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PairId(u32);

impl PairId {
    /// The bounds of a range of all ids.
    pub(in crate::state) const MIN: Self = Self(0);
    pub(in crate::state) const MAX: Self = Self(u32::MAX);
}

#[derive(Clone, Debug, Default)]
pub struct PairIds(RoaringBitmap);

impl PairIds {
    pub fn contains(&self, id: PairId) -> bool {
        self.0.contains(id.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = PairId> {
        self.0.iter().map(PairId)
    }
}

impl Extend<PairId> for PairIds {
    fn extend<I: IntoIterator<Item = PairId>>(&mut self, ids: I) {
        self.0.extend(ids.into_iter().map(|id| id.0));
    }
}

impl FromIterator<PairId> for PairIds {
    fn from_iter<I: IntoIterator<Item = PairId>>(ids: I) -> Self {
        Self(ids.into_iter().map(|id| id.0).collect())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Interner {
    #[serde(rename = "by_number")]
    pairs: Pairs,
    /// Derived from `by_number`.
    #[serde(rename = "by_pair")]
    _by_pair: IgnoredAny,
    next: u32,
    swept_at: u32,
}

#[derive(Clone, Default)]
struct Pairs {
    variants: Digests,
    tables: Digests,
    /// The indices of the variant and of the table, by page and then by number.
    by_number: Column<Column<(u32, u32)>>,
    /// Numbers by the index of the variant, and then by that of the table.
    by_indices: Column<Column<u32>>,
}

/// Gives each distinct digest the next index.
#[derive(Clone, Default)]
struct Digests {
    by_index: Column<Digest>,
    indices: OrdMap<Digest, u32>,
}

impl Digests {
    fn index(&mut self, digest: Digest) -> u32 {
        if let Some(index) = self.indices.get(&digest) {
            return *index;
        }
        let index = self.by_index.last_key().map_or(0, |last| last + 1);
        self.by_index.insert(index, digest);
        self.indices.insert(digest, index);
        index
    }
}

impl Pairs {
    fn indices(&mut self, pair: Pair) -> (u32, u32) {
        (self.variants.index(pair.variant), self.tables.index(pair.variables))
    }

    fn insert(&mut self, number: u32, (variant, table): (u32, u32)) {
        self.by_number.get_or_insert(number / PAGE_NUMBERS, Column::new()).insert(number, (variant, table));
        self.by_indices.get_or_insert(variant, Column::new()).insert(table, number);
    }

    fn pair(&self, (variant, table): &(u32, u32)) -> Option<Pair> {
        Some(Pair { variant: *self.variants.by_index.get(variant)?, variables: *self.tables.by_index.get(table)? })
    }

    fn len(&self) -> usize {
        self.by_number.values().map(Column::len).sum()
    }

    fn iter(&self) -> impl Iterator<Item = (u32, Pair)> {
        self.by_number.values().flatten().filter_map(|(number, indices)| Some((*number, self.pair(indices)?)))
    }
}

impl Interner {
    pub fn intern(&mut self, pair: Pair) -> PairId {
        let (variant, table) = self.pairs.indices(pair);
        if let Some(number) = self.pairs.by_indices.get(&variant).and_then(|numbers| numbers.get(&table)) {
            return PairId(*number);
        }
        let number = self.next;
        self.next += 1;
        self.pairs.insert(number, (variant, table));
        PairId(number)
    }

    #[must_use]
    pub fn pair(&self, PairId(number): PairId) -> Option<Pair> {
        self.pairs.pair(self.pairs.by_number.get(&(number / PAGE_NUMBERS))?.get(&number)?)
    }

    /// The variants of these pairs. It is much quicker than looking up each pair.
    pub fn variants(&self, ids: impl Iterator<Item = PairId>) -> BTreeSet<Digest> {
        let (mut indices, mut last) = (BTreeSet::new(), None);
        for (variant, _) in
            ids.filter_map(|PairId(number)| self.pairs.by_number.get(&(number / PAGE_NUMBERS))?.get(&number))
        {
            if last.replace(variant) != Some(variant) {
                indices.insert(variant);
            }
        }
        indices.into_iter().filter_map(|index| self.pairs.variants.by_index.get(index).copied()).collect()
    }

    /// The variants of all pairs but `excluded`.
    pub(in crate::state) fn variants_without(&self, excluded: &PairIds) -> impl Iterator<Item = Digest> {
        let Pairs { variants, by_indices, .. } = &self.pairs;
        let used = by_indices.iter().filter(|(_, numbers)| numbers.values().any(|id| !excluded.0.contains(*id)));
        used.filter_map(|(variant, _)| variants.by_index.get(variant).copied())
    }

    /// The tables of all pairs but `excluded`, each once.
    pub(in crate::state) fn tables_without(&self, excluded: &PairIds) -> impl Iterator<Item = Digest> {
        let all = self.pairs.by_indices.values().flatten();
        let used: RoaringBitmap = all.filter(|(_, id)| !excluded.0.contains(**id)).map(|(table, _)| *table).collect();
        used.into_iter().filter_map(|table| self.pairs.tables.by_index.get(&table).copied())
    }

    #[must_use]
    pub fn number(&self, pair: &Pair) -> Option<PairId> {
        let Pairs { variants, tables, by_indices, .. } = &self.pairs;
        by_indices
            .get(variants.indices.get(&pair.variant)?)?
            .get(tables.indices.get(&pair.variables)?)
            .copied()
            .map(PairId)
    }

    pub(in crate::state) fn remove(&mut self, unused: &BTreeSet<Pair>) {
        if !unused.is_empty() {
            self.pairs = self.pairs.iter().filter(|(_, pair)| !unused.contains(pair)).collect();
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Pair> {
        self.pairs.iter().map(|(_, pair)| pair)
    }

    /// Whether enough numbers were allocated since the last sweep to justify another.
    #[must_use]
    pub fn wants_sweep(&self) -> bool {
        let live = self.pairs.len() as u32;
        self.next.saturating_sub(self.swept_at) > 1_000 + live / 2
    }

    pub fn sweep(&mut self, PairIds(used): &PairIds) {
        if !self.pairs.by_number.values().flat_map(Column::keys).all(|number| used.contains(*number)) {
            self.pairs = self.pairs.iter().filter(|(number, _)| used.contains(*number)).collect();
        }
        self.swept_at = self.next;
    }
}

impl FromIterator<(u32, Pair)> for Pairs {
    fn from_iter<I: IntoIterator<Item = (u32, Pair)>>(all: I) -> Self {
        let mut pairs = Self::default();
        for (number, pair) in all {
            let indices = pairs.indices(pair);
            pairs.insert(number, indices);
        }
        pairs
    }
}

impl PartialEq for Pairs {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<'de> Deserialize<'de> for Pairs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        collect_map::<D, Pair, Self>(deserializer)
    }
}

impl Serialize for Interner {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Interner", 4)?;
        fields.serialize_field("by_number", &ByNumber(&self.pairs))?;
        fields.serialize_field("by_pair", &ByPair(&self.pairs))?;
        fields.serialize_field("next", &self.next)?;
        fields.serialize_field("swept_at", &self.swept_at)?;
        fields.end()
    }
}

/// Serializes as an ordered map from number to pair.
struct ByNumber<'a>(&'a Pairs);

impl Serialize for ByNumber<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        self.0.iter().try_for_each(|(number, pair)| map.serialize_entry(&number, &pair))?;
        map.end()
    }
}

/// Serializes as an ordered map from pair to number, sorting the pairs of one variant at a time.
struct ByPair<'a>(&'a Pairs);

impl Serialize for ByPair<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Pairs { variants, tables, by_indices, .. } = self.0;
        let mut map = serializer.serialize_map(Some(by_indices.values().map(Column::len).sum()))?;
        for (&variant, index) in &variants.indices {
            let numbers = by_indices.get(index).into_iter().flatten();
            let mut sorted: Vec<(&Digest, &u32)> =
                numbers.filter_map(|(table, number)| Some((tables.by_index.get(table)?, number))).collect();
            sorted.sort_unstable();
            for (&variables, number) in sorted {
                map.serialize_entry(&Pair { variant, variables }, number)?;
            }
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeMap;

    use super::*;

    #[derive(Serialize)]
    struct Stored {
        by_number: BTreeMap<u32, Pair>,
        by_pair: BTreeMap<Pair, u32>,
        next: u32,
        swept_at: u32,
    }

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        let mut out = Vec::new();
        ciborium::into_writer(value, &mut out).unwrap();
        out
    }

    /// Distinct for numbers below 7 × 90.
    fn pair(number: u32) -> Pair {
        Pair { variant: Digest::of(&(number % 7).to_be_bytes()), variables: Digest::of(&(number % 90).to_be_bytes()) }
    }

    fn filled() -> Interner {
        let mut interner = Interner::default();
        for number in (0..600).chain(0..600) {
            assert_eq!(interner.intern(pair(number)), PairId(number));
        }
        interner
    }

    #[test]
    fn lists_the_digests_of_the_pairs_that_are_not_excluded() {
        let (interner, is_excluded) = (filled(), |number: &u32| number % 7 == 3 || number % 90 == 5 || *number < 50);
        let excluded = (0..600).filter(is_excluded).map(PairId).collect();
        let others = || (0..600).filter(|number| !is_excluded(number)).map(pair);
        let (variants, tables) = (interner.variants_without(&excluded), interner.tables_without(&excluded));
        assert_eq!(BTreeSet::from_iter(variants), others().map(|pair| pair.variant).collect());
        assert_eq!(BTreeSet::from_iter(tables), others().map(|pair| pair.variables).collect());
    }

    #[test]
    fn is_stored_as_two_ordered_maps_whatever_its_history() {
        let (mut interner, kept) = (filled(), || (0..600).filter(|number| number % 3 == 2 && number % 7 != 0));
        interner.sweep(&kept().map(PairId).collect());
        let stored = encoded(&Stored {
            by_number: kept().map(|number| (number, pair(number))).collect(),
            by_pair: kept().map(|number| (pair(number), number)).collect(),
            next: 600,
            swept_at: 600,
        });
        assert_eq!(encoded(&interner), stored);

        let mut read: Interner = ciborium::from_reader(&*stored).unwrap();
        for one in [&mut interner, &mut read] {
            assert_eq!((one.pair(PairId(2)), one.pair(PairId(3))), (Some(pair(2)), None));
            assert_eq!(
                (one.intern(pair(2)), one.intern(pair(3))),
                (PairId(2), PairId(600)),
                "a swept number is not reused"
            );
        }
        assert_eq!(encoded(&read), encoded(&interner));
        assert_eq!(read, interner);
    }

    #[test]
    fn numbers_continue_across_pages() {
        let first = PAGE_NUMBERS - 300;
        let mut interner = Interner { next: first, ..Interner::default() };
        (0..600).for_each(|offset| assert_eq!(interner.intern(pair(offset)), PairId(first + offset)));
        let read: Interner = ciborium::from_reader(&*encoded(&interner)).unwrap();
        assert!(read.iter().eq((0..600).map(pair)));
        assert!((0..600).all(|offset| read.pair(PairId(first + offset)) == Some(pair(offset))));
    }

    #[test]
    fn holds_each_digest_once_and_only_while_it_is_used() {
        let mut interner = filled();
        let digests = |one: &Interner| (one.pairs.variants.indices.len(), one.pairs.tables.indices.len());
        assert_eq!(digests(&interner), (7, 90));
        interner.sweep(&PairIds([0, 7].into()));
        assert_eq!(digests(&interner), (1, 2));
    }
}
