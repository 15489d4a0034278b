//! Lets `hub/migrate` build the facts of bundles that no publish has brought.

use std::collections::BTreeSet;

use crate::facts::Delivery;

impl Delivery {
    /// Gives the bundles their applications and stages, as a publish of each source would. It makes no release.
    pub fn group_all(&mut self) {
        for source in BTreeSet::from_iter(self.bundles.values().map(|bundle| bundle.spec.source().to_owned())) {
            self.group(&source);
        }
    }
}
