//! The changed facts of `hub-delivery`, in parts that each fit into a log entry.

use hub_delivery::Row;
use serde::{Deserialize, Serialize};

/// A part of the rows, which are encoded one after the other. They take effect together, with the last part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rows {
    /// The first part, 0, discards any that an earlier leader has left.
    pub position: u32,
    pub is_last: bool,
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

impl Rows {
    /// The last part has at most `last_bytes`, so that it leaves room for other commands.
    #[must_use]
    pub fn split(rows: Vec<Row>, part_bytes: usize, last_bytes: usize) -> Vec<Self> {
        let mut bytes = Vec::new();
        // Serializing plain data to memory cannot fail, and truncated rows would not decode.
        rows.into_iter().for_each(|row| _ = ciborium::into_writer(&row, &mut bytes));
        let (first, last) = bytes.split_at(bytes.len().saturating_sub(last_bytes));
        let parts = first.chunks(part_bytes).map(|part| (part, false)).chain([(last, true)]);
        (0..).zip(parts).map(|(position, (part, is_last))| Self { position, is_last, bytes: part.to_vec() }).collect()
    }
}
