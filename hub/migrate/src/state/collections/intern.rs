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
pub(crate) struct PairId(u32);

impl PairId {
    /// The bounds of a range of all ids.
    pub(in crate::state) const MIN: Self = Self(0);
    pub(in crate::state) const MAX: Self = Self(u32::MAX);
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PairIds(RoaringBitmap);

impl PairIds {
    pub(crate) fn contains(&self, id: PairId) -> bool {
        self.0.contains(id.0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = PairId> {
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
pub(crate) struct Interner {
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
    pub(crate) fn intern(&mut self, pair: Pair) -> PairId {
        let (variant, table) = self.pairs.indices(pair);
        if let Some(number) = self.pairs.by_indices.get(&variant).and_then(|numbers| numbers.get(&table)) {
            return PairId(*number);
        }
        let number = self.next;
        self.next += 1;
        self.pairs.insert(number, (variant, table));
        PairId(number)
    }

    pub(crate) fn pair(&self, PairId(number): PairId) -> Option<Pair> {
        self.pairs.pair(self.pairs.by_number.get(&(number / PAGE_NUMBERS))?.get(&number)?)
    }

    /// The variants of these pairs. It is much quicker than looking up each pair.
    pub(crate) fn variants(&self, ids: impl Iterator<Item = PairId>) -> BTreeSet<Digest> {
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

    pub(crate) fn number(&self, pair: &Pair) -> Option<PairId> {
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

    pub(crate) fn iter(&self) -> impl Iterator<Item = Pair> {
        self.pairs.iter().map(|(_, pair)| pair)
    }

    /// Whether enough numbers were allocated since the last sweep to justify another.
    pub(crate) fn wants_sweep(&self) -> bool {
        let live = self.pairs.len() as u32;
        self.next.saturating_sub(self.swept_at) > 1_000 + live / 2
    }

    pub(crate) fn sweep(&mut self, PairIds(used): &PairIds) {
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
