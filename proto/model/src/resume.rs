//! Describes the content that a spoke kept from an interrupted delta, so that the hub does not send it again.
//!
//! All of it is a hint. The spoke verifies every part against its digest and requests whatever it still lacks.

use std::collections::BTreeMap;

use crate::Digest;

/// The content that a spoke announces in its Hello. Older hubs ignore it and send everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interrupted {
    /// Whether the spoke kept complete parts, which it lists on request.
    pub has_parts: bool,
    /// Filled in by the spoke's runtime, which reassembles chunks.
    pub partial: Option<Box<PartialPart>>,
}

/// The start of an encoded variant or body whose last chunks did not arrive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartialPart {
    /// The digest of the variant or body.
    pub digest: Digest,
    /// The number of bytes that arrived.
    pub length: u64,
    /// The digest of those bytes. Another replica or another compression base may encode the same part differently.
    pub checksum: Digest,
}

/// By full bundle name.
pub type ReceivedVariants = BTreeMap<String, ReceivedVariant>;

/// A variant that the spoke has, and which of its objects it lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedVariant {
    pub variant: Digest,
    /// One bit for each object, in the variant's order and lowest bit first. Trailing zero bytes are omitted.
    pub missing: Vec<u8>,
}

impl ReceivedVariant {
    /// `is_missing` has one value for each object of the variant.
    #[must_use]
    pub fn new(variant: Digest, is_missing: impl Iterator<Item = bool>) -> Self {
        let mut missing = Vec::new();
        for (index, _) in is_missing.enumerate().filter(|(_, is_missing)| *is_missing) {
            missing.resize(index / 8 + 1, 0);
            missing[index / 8] |= 1 << (index % 8);
        }
        Self { variant, missing }
    }

    #[must_use]
    pub fn has_object(&self, index: usize) -> bool {
        self.missing.get(index / 8).is_none_or(|byte| byte & (1 << (index % 8)) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bitmap_marks_missing_objects_and_is_empty_for_a_complete_variant() {
        let received = ReceivedVariant::new(Digest::of(b"v"), (0..100).map(|index| [1, 9].contains(&index)));
        assert_eq!(received.missing, [2, 2]);
        assert_eq!((0..100).filter(|index| !received.has_object(*index)).collect::<Vec<_>>(), [1, 9]);
        assert!(ReceivedVariant::new(Digest::of(b"v"), [false; 100].into_iter()).missing.is_empty());
    }
}
