//! Turns a selection into the rows and columns of the versions matrix.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::tables::Bitmaps;
use super::{ConnectionState, Selection};
use crate::status::versions::{Axes, Grouping};

impl Selection<'_> {
    /// The result borrows nothing, so the index is not locked while versions are read from bodies.
    #[must_use]
    pub fn axes(&self, grouping: &Grouping) -> Axes {
        let (table, mut groups, mut rest) = (&self.index.clusters, Bitmaps::<&str>::default(), self.clusters.clone());
        match grouping {
            Grouping::None => {}
            Grouping::Label(key) => {
                for (value, members) in table.labels.values(key) {
                    groups.extend(value, members & &self.clusters);
                    rest -= members;
                }
            }
            Grouping::Cluster => {
                let selected = table.numbers.iter().filter(|(_, number)| self.clusters.contains(**number));
                selected.for_each(|(name, number)| groups.insert(&**name, *number));
                rest = RoaringBitmap::new();
            }
        }
        groups.extend("", rest);
        Axes {
            fleet: self.index.fleet().clone(),
            bundles: self.bundles.iter().map(|bundle| (Arc::clone(bundle.name), bundle.clusters.clone())).collect(),
            groups: groups.0.into_iter().map(|(name, clusters)| (name.to_owned(), clusters)).collect(),
            offline: table.by_connection.get(&ConnectionState::Offline).clone(),
        }
    }
}
