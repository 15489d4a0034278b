//! Keeps [withheld](hub_desired::goal::withheld) goals from counting as content.

use crate::state::{Bundle, Delivery, PairId};

impl Delivery {
    /// Takes the number of a pair.
    pub(crate) fn is_withheld(&self, pair: Option<&PairId>) -> bool {
        self.pair_of(pair.copied()).is_some_and(|pair| pair.is_withheld())
    }
}

pub(in crate::state::delivery) fn drop_withheld_from_proven(delivery: &Delivery, bundle: &mut Bundle) {
    for (cluster, _) in bundle.proofs.proven.clone().iter().filter(|(_, pair)| delivery.is_withheld(Some(*pair))) {
        bundle.proofs.proven.remove(cluster);
        bundle.proofs.missed.0.remove(*cluster);
    }
}
