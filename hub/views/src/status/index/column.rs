//! A compact map for cluster numbers, which are mostly consecutive.
//!
//! The index has a row for each bundle in each cluster. A `BTreeMap` that is filled in key order leaves its nodes half empty.

use std::collections::BTreeMap;

const BLOCK_KEYS: u32 = u64::BITS;

#[derive(Debug, PartialEq)]
pub(super) struct Column<V> {
    /// By the quotient of their keys. None is empty.
    blocks: BTreeMap<u32, Block<V>>,
}

#[derive(Debug, PartialEq)]
struct Block<V> {
    /// One bit for the remainder of each key.
    present: u64,
    values: Vec<V>,
}

impl<V> Default for Column<V> {
    fn default() -> Self {
        Self { blocks: BTreeMap::new() }
    }
}

fn bit(key: u32) -> u64 {
    1 << (key % BLOCK_KEYS)
}

impl<V> Block<V> {
    /// Like `binary_search`: the position of the key, or where it would be inserted.
    fn position(&self, key: u32) -> Result<usize, usize> {
        let before = (self.present & (bit(key) - 1)).count_ones() as usize;
        if self.present & bit(key) == 0 { Err(before) } else { Ok(before) }
    }
}

impl<V> Column<V> {
    pub(super) fn get(&self, key: u32) -> Option<&V> {
        let block = self.blocks.get(&(key / BLOCK_KEYS))?;
        block.values.get(block.position(key).ok()?)
    }

    pub(super) fn insert(&mut self, key: u32, value: V) {
        let block =
            self.blocks.entry(key / BLOCK_KEYS).or_insert_with(|| Block { present: 0, values: Vec::with_capacity(1) });
        match block.position(key) {
            Ok(at) => block.values[at] = value,
            Err(at) => block.values.insert(at, value),
        }
        block.present |= bit(key);
    }

    pub(super) fn remove(&mut self, key: u32) -> Option<V> {
        let block = self.blocks.get_mut(&(key / BLOCK_KEYS))?;
        let value = block.values.remove(block.position(key).ok()?);
        block.present &= !bit(key);
        if block.present == 0 {
            self.blocks.remove(&(key / BLOCK_KEYS));
        }
        Some(value)
    }
}
