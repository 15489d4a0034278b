//! Keeps [withheld](hub_desired::goal::withheld) goals from counting as content.

use crate::state::{Bundle, Delivery};

impl Delivery {
    /// Takes the number of a pair.
    pub fn is_withheld(&self, pair: Option<&u32>) -> bool {
        self.pair_of(pair.copied()).is_some_and(|pair| pair.is_withheld())
    }

    pub(in crate::state::delivery) fn drop_withheld_from_proven(&self, bundle: &mut Bundle) {
        for (cluster, _) in bundle.proven.clone().iter().filter(|(_, pair)| self.is_withheld(Some(*pair))) {
            bundle.proven.remove(cluster);
            bundle.missed.0.remove(*cluster);
        }
    }
}
