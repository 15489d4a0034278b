//! [`Column`], a compact persistent map for numbers that are mostly consecutive, such as cluster numbers.
//!
//! The hub has several such entries for each bundle in each cluster. An `OrdMap` that is filled in key order leaves its
//! nodes half empty, and needs three times the memory.
//!
//! **Invariant:** a column is serialized exactly like an ordered map.

use std::marker::PhantomData;
use std::sync::Arc;
use std::{fmt, iter, mem, slice};

use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const BLOCK_KEYS: u32 = u64::BITS;

/// An ordered map with the interface of `OrdMap`. Clones share the blocks that neither of them has changed.
#[derive(Clone)]
pub(crate) struct Column<V> {
    /// In key order; `None` instead of an empty list.
    blocks: Option<Arc<Vec<Block<V>>>>,
    len: usize,
}

/// The entries whose keys have the same quotient by [`BLOCK_KEYS`]. Never empty.
#[derive(Clone)]
struct Block<V> {
    quotient: u32,
    /// One bit for the remainder of each key.
    present: u64,
    entries: Arc<Vec<(u32, V)>>,
}

fn bit(key: u32) -> u64 {
    1 << (key % BLOCK_KEYS)
}

impl<V> Block<V> {
    /// Like `binary_search`: the position of the key, or where it would be inserted.
    #[inline]
    fn position(&self, key: u32) -> Result<usize, usize> {
        let before = (self.present & (bit(key) - 1)).count_ones() as usize;
        if self.present & bit(key) == 0 { Err(before) } else { Ok(before) }
    }

    fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.entries, &other.entries)
    }
}

impl<V: Clone> Block<V> {
    fn insert(&mut self, at: usize, key: u32, value: V) {
        let entries = Arc::make_mut(&mut self.entries);
        if entries.len() == entries.capacity() {
            // Plain doubling would allocate more than a block can hold.
            entries.reserve_exact(entries.len().min(BLOCK_KEYS as usize - entries.len()).max(1));
        }
        entries.insert(at, (key, value));
        self.present |= bit(key);
    }

    fn value_mut(&mut self, at: usize) -> &mut V {
        &mut Arc::make_mut(&mut self.entries)[at].1
    }
}

#[inline]
fn find<V>(blocks: &[Block<V>], key: u32) -> Result<usize, usize> {
    let quotient = key / BLOCK_KEYS;
    // Without gaps, the quotient gives the position.
    let guess = blocks.first().map_or(0, |first| quotient.saturating_sub(first.quotient) as usize);
    match blocks.get(guess) {
        Some(block) if block.quotient == quotient => Ok(guess),
        _ => blocks.binary_search_by_key(&quotient, |block| block.quotient),
    }
}

/// The block of a key. A new one is empty, so the caller must insert the key.
fn block_mut<V: Clone>(blocks: &mut Option<Arc<Vec<Block<V>>>>, key: u32) -> &mut Block<V> {
    let blocks = Arc::make_mut(blocks.get_or_insert_with(|| Arc::new(Vec::with_capacity(1))));
    let at = find(blocks, key).unwrap_or_else(|at| {
        blocks.insert(at, Block { quotient: key / BLOCK_KEYS, present: 0, entries: Arc::default() });
        at
    });
    &mut blocks[at]
}

impl<V> Column<V> {
    pub(crate) const fn new() -> Self {
        Self { blocks: None, len: 0 }
    }

    fn blocks(&self) -> &[Block<V>] {
        self.blocks.as_deref().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn get(&self, key: &u32) -> Option<&V> {
        let blocks = self.blocks();
        let block = blocks.get(find(blocks, *key).ok()?)?;
        block.entries.get(block.position(*key).ok()?).map(|(_, value)| value)
    }

    pub(crate) fn contains_key(&self, key: &u32) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn last_key(&self) -> Option<u32> {
        Some(self.blocks().last()?.entries.last()?.0)
    }

    pub(crate) fn iter(&self) -> Iter<'_, V> {
        Iter { blocks: self.blocks().iter(), entries: slice::Iter::default(), remaining: self.len }
    }

    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &u32> {
        self.iter().map(|(key, _)| key)
    }

    /// The keys as a bitmap. Much faster than collecting them.
    pub(crate) fn key_set(&self) -> RoaringBitmap {
        sorted_set(self.keys().copied())
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new();
    }

    /// Whether both are empty, or one is an unchanged clone of the other.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        self.blocks.as_ref().map(Arc::as_ptr) == other.blocks.as_ref().map(Arc::as_ptr)
    }
}

impl<V: Clone> Column<V> {
    /// Returns the previous value.
    pub(crate) fn insert(&mut self, key: u32, value: V) -> Option<V> {
        let block = block_mut(&mut self.blocks, key);
        match block.position(key) {
            Ok(at) => Some(mem::replace(block.value_mut(at), value)),
            Err(at) => {
                block.insert(at, key, value);
                self.len += 1;
                None
            }
        }
    }

    /// The value of a key, which is `value` if it had none.
    pub(crate) fn get_or_insert(&mut self, key: u32, value: V) -> &mut V {
        let block = block_mut(&mut self.blocks, key);
        let at = block.position(key).unwrap_or_else(|at| {
            block.insert(at, key, value);
            self.len += 1;
            at
        });
        block.value_mut(at)
    }

    pub(crate) fn remove(&mut self, key: &u32) -> Option<V> {
        // Search first, so that removing an absent key copies nothing.
        let index = find(self.blocks(), *key).ok()?;
        let at = self.blocks().get(index)?.position(*key).ok()?;
        let blocks = Arc::make_mut(self.blocks.as_mut()?);
        let block = blocks.get_mut(index)?;
        let (_, value) = Arc::make_mut(&mut block.entries).remove(at);
        block.present &= !bit(*key);
        if block.present == 0 {
            blocks.remove(index);
        }
        self.len -= 1;
        if self.len == 0 {
            self.blocks = None;
        }
        Some(value)
    }
}

impl<V: PartialEq> Column<V> {
    /// The changes from this column to `new`, in key order. Shared blocks are skipped.
    pub(crate) fn diff<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = DiffItem<'a, 'a, u32, V>> {
        let (old, new): (&[_], &[_]) = if self.ptr_eq(new) { (&[], &[]) } else { (self.blocks(), new.blocks()) };
        let entries = |block: Option<&'a Block<V>>| block.map_or(&[][..], |block| block.entries.as_slice());
        align(old, new, |block| block.quotient)
            .filter(|blocks| !matches!(blocks, (Some(old), Some(new)) if old.is_shared_with(new) || old.entries == new.entries))
            .flat_map(move |(old, new)| align(entries(old), entries(new), |(key, _)| *key))
            .filter_map(|entries| match entries {
                (Some((key, old)), Some((_, new))) => {
                    (old != new).then_some(DiffItem::Update { old: (key, old), new: (key, new) })
                }
                (Some((key, old)), None) => Some(DiffItem::Remove(key, old)),
                (None, new) => new.map(|(key, new)| DiffItem::Add(key, new)),
            })
    }

    /// The keys that were added, removed or given another value.
    pub(crate) fn changed_keys<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = u32> {
        self.diff(new).map(|change| match change {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => *key,
        })
    }

    /// [`Self::changed_keys`] as a bitmap.
    pub(crate) fn changed_set(&self, new: &Self) -> RoaringBitmap {
        let mut keys = Vec::new();
        for blocks in align(self.blocks(), new.blocks(), |block| block.quotient) {
            match blocks {
                (Some(old), Some(new)) if old.is_shared_with(new) => {}
                // The usual case needs no merge.
                (Some(old), Some(new)) if old.present == new.present => {
                    let entries = old.entries.iter().zip(new.entries.iter());
                    keys.extend(entries.filter(|(old, new)| old.1 != new.1).map(|(old, _)| old.0));
                }
                (old, new) => {
                    let [old, new] = [old, new].map(|block| block.map_or(&[][..], |block| &block.entries));
                    let differing = align(old, new, |entry| entry.0).filter(|(old, new)| old != new);
                    keys.extend(differing.filter_map(|(old, new)| Some(old.or(new)?.0)));
                }
            }
        }
        sorted_set(keys.into_iter())
    }
}

/// A column yields its keys in order, so appending cannot fail.
fn sorted_set(keys: impl Iterator<Item = u32>) -> RoaringBitmap {
    RoaringBitmap::from_sorted_iter(keys).unwrap_or_default()
}

/// Merges two sorted lists, and pairs the items that have the same key.
fn align<'a, T>(
    old: &'a [T],
    new: &'a [T],
    key: impl Fn(&T) -> u32,
) -> impl Iterator<Item = (Option<&'a T>, Option<&'a T>)> {
    let (mut old, mut new) = (old.iter().peekable(), new.iter().peekable());
    iter::from_fn(move || {
        let next = old.peek().into_iter().chain(new.peek()).map(|item| key(item)).min()?;
        Some((old.next_if(|item| key(item) == next), new.next_if(|item| key(item) == next)))
    })
}

#[derive(Clone)]
pub(crate) struct Iter<'a, V> {
    blocks: slice::Iter<'a, Block<V>>,
    entries: slice::Iter<'a, (u32, V)>,
    remaining: usize,
}

impl<'a, V> Iterator for Iter<'a, V> {
    type Item = (&'a u32, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.entries.as_slice().is_empty() {
            self.entries = self.blocks.next()?.entries.iter();
        }
        self.remaining -= 1;
        self.entries.next().map(|(key, value)| (key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl<V> ExactSizeIterator for Iter<'_, V> {}

impl<'a, V> IntoIterator for &'a Column<V> {
    type Item = (&'a u32, &'a V);
    type IntoIter = Iter<'a, V>;

    fn into_iter(self) -> Iter<'a, V> {
        self.iter()
    }
}

impl<V> Default for Column<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V: PartialEq> PartialEq for Column<V> {
    fn eq(&self, other: &Self) -> bool {
        let is_equal = |(one, other): (&Block<V>, &Block<V>)| one.is_shared_with(other) || one.entries == other.entries;
        self.len == other.len && (self.ptr_eq(other) || self.blocks().iter().zip(other.blocks()).all(is_equal))
    }
}

impl<V: fmt::Debug> fmt::Debug for Column<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<V: Clone> Extend<(u32, V)> for Column<V> {
    fn extend<I: IntoIterator<Item = (u32, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<V: Clone> FromIterator<(u32, V)> for Column<V> {
    fn from_iter<I: IntoIterator<Item = (u32, V)>>(entries: I) -> Self {
        let mut column = Self::new();
        column.extend(entries);
        column
    }
}

impl<V: Serialize> Serialize for Column<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, V: Clone + Deserialize<'de>> Deserialize<'de> for Column<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        collect_map::<D, V, Self>(deserializer)
    }
}

/// Deserializes a map with numbers as keys into any collection, one entry at a time.
pub(super) fn collect_map<'de, D, V, C>(deserializer: D) -> Result<C, D::Error>
where
    D: Deserializer<'de>,
    V: Deserialize<'de>,
    C: FromIterator<(u32, V)>,
{
    struct Collector<V, C>(PhantomData<(V, C)>);
    impl<'de, V: Deserialize<'de>, C: FromIterator<(u32, V)>> Visitor<'de> for Collector<V, C> {
        type Value = C;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<C, A::Error> {
            iter::from_fn(|| map.next_entry::<u32, V>().transpose()).collect()
        }
    }
    deserializer.deserialize_map(Collector::<V, C>(PhantomData))
}
