//! Sets of clusters, and their encoding.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

/// A cluster's number.
pub type Cluster = u32;
pub type Clusters = RoaringBitmap;

/// A stored set, which copies of the facts share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shared(pub Arc<Clusters>);

/// Roaring's own union of many sets costs 8 KiB of work even if all are tiny.
pub trait Union: IntoIterator<Item: Borrow<Clusters>> + Sized {
    fn union(self) -> Clusters {
        self.into_iter().fold(Clusters::new(), |all, next| all | next.borrow())
    }
}

impl<T: IntoIterator<Item: Borrow<Clusters>>> Union for T {}

impl From<Clusters> for Shared {
    fn from(clusters: Clusters) -> Self {
        Self(Arc::new(clusters))
    }
}

impl Serialize for Shared {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut compact = Clusters::clone(&self.0);
        compact.optimize();
        let mut bytes = Vec::with_capacity(compact.serialized_size());
        compact.serialize_into(&mut bytes).map_err(ser::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

/// Roaring's own implementation asks for borrowed bytes, of which CBOR's reader has only 4 KiB.
impl<'de> Deserialize<'de> for Shared {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(Bytes)
    }
}

struct Bytes;

impl de::Visitor<'_> for Bytes {
    type Value = Shared;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a set of clusters")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Shared, E> {
        Clusters::deserialize_from(bytes).map(Shared::from).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_set_of_a_large_fleet_survives_its_encoding() -> Result<(), Box<dyn std::error::Error>> {
        let shared = Shared::from((0..100_000).step_by(3).collect::<Clusters>());
        let mut bytes = Vec::new();
        ciborium::into_writer(&shared, &mut bytes)?;
        assert_eq!(ciborium::from_reader::<Shared, _>(&*bytes)?, shared);
        Ok(())
    }
}
