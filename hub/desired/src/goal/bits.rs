//! The stored form of a set of clusters.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

/// A set of cluster numbers, stored as roaring's own portable bytes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bits(pub RoaringBitmap);

impl Bits {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn contains(&self, cluster: u32) -> bool {
        self.0.contains(cluster)
    }
}

impl From<RoaringBitmap> for Bits {
    fn from(bits: RoaringBitmap) -> Self {
        Self(bits)
    }
}

impl Serialize for Bits {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(self.0.serialized_size());
        self.0.serialize_into(&mut bytes).map_err(serde::ser::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for Bits {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = Bits;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a roaring bitmap")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Bits, E> {
                RoaringBitmap::deserialize_from(bytes).map(Bits).map_err(E::custom)
            }
        }
        // Not `deserialize_bytes`, which ciborium limits to 4 KiB.
        deserializer.deserialize_byte_buf(Visitor)
    }
}
