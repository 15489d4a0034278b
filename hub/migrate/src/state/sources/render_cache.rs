//! Remembers the variant that each input rendered to, so that a new leader need not render it again.

use std::collections::BTreeSet;

use proto_model::Digest;

use super::SourceHandler;

impl SourceHandler<'_> {
    /// Takes the digests of inputs and of their variants.
    pub(in crate::state) fn add_renderings(&mut self, renderings: &[(Digest, Digest)]) {
        self.sources.renderings.extend(renderings.iter().copied());
    }

    pub(in crate::state) fn remove_renderings(&mut self, inputs: &[Digest]) {
        for input in inputs {
            self.sources.renderings.remove(input);
        }
    }

    /// Makes the hub render these variants again.
    pub(in crate::state) fn remove_lost_renderings(&mut self, missing: &BTreeSet<Digest>) {
        let kept = self.sources.renderings.iter().filter(|(_, variant)| !missing.contains(*variant));
        self.sources.renderings = kept.map(|(input, variant)| (*input, *variant)).collect();
    }
}
