//! Separates the variables marked `late: true` from those that split a bundle into renderings.
//!
//! **Invariant:** an input's digest covers the late values of all its clusters, so a cluster gets no goal before the
//! renderer has seen its values. Neither the variant nor dependent charts depend on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::bind::{CLUSTER, Form};
use proto_model::{Digest, Value, Variables};

use super::early_binding::NeededVariable;
use super::input::{LateValues, RefusedValues, RenderInput};
use super::variables::ClusterFacts;
use crate::limits;
use crate::source::catalog::spec::BundleSpec;

/// The start of a digest that stays the same when only the late values change.
const LINEAGE_BYTES: usize = 12;

/// The entry of `spec.variables` that lists a name.
#[must_use]
pub fn listed_name(name: &str) -> &str {
    if name.starts_with("cluster.") { CLUSTER } else { name }
}

/// The marked variables that a placeholder can stand for, each with its type. The others stay early, which is always correct.
pub(super) fn names(spec: &BundleSpec, needs: &BTreeSet<NeededVariable>) -> BTreeMap<String, Form> {
    let is_marked = |need: &&NeededVariable| spec.variables.get(listed_name(&need.name)).is_some_and(|one| one.late);
    // `Int` sorts after `Text`, and so replaces it.
    let marked: BTreeMap<_, _> = needs.iter().filter(is_marked).map(|need| (need.name.clone(), need.form)).collect();
    let can_be_late = |(name, _): &(String, Form)| {
        let mut references = needs.iter().filter(|need| need.name == *name);
        references.all(|need| !need.has_default && matches!(need.form, Form::Text | Form::Int))
            && !spec.overrides.iter().any(|one| one.variables.contains_key(name) && one.selector.uses_facts())
    };
    marked.into_iter().filter(can_be_late).take(limits::LATE_VARIABLES_MAX).collect()
}

/// Moves the late values out of `table`. A value from the cluster's ConfigMap stays, because a failed check would let its
/// cluster hold the others. One from its Secret is unknown, and gets a stand-in.
pub(super) fn take(table: &mut Variables, names: &BTreeMap<String, Form>, supplied: &BTreeSet<String>) -> Vec<String> {
    let mut values = Vec::new();
    for name in names.keys() {
        if table.0.get(name) == Some(&Value::Secret) {
            table.0.remove(name);
            values.push(stand_in(name));
        } else if !supplied.contains(name) {
            values.extend(table.0.remove(name).map(|value| value.text().to_owned()));
        }
    }
    values
}

/// A sample that any change of case, truncation to a name's length, URL encoding or replaced punctuation alters.
fn stand_in(name: &str) -> String {
    format!("Stand-in.for_a/secret+value@{}", &Digest::of(name.as_bytes()).to_string()[..48])
}

/// Extends the digests of one bundle's inputs by their late values.
pub(super) fn cover<'a>(inputs: impl Iterator<Item = &'a mut RenderInput>) {
    // Two overrides can give equal inputs, which must not supersede each other.
    let mut counts: BTreeMap<Digest, u32> = BTreeMap::new();
    for input in inputs.filter(|input| input.late.is_some()) {
        let ordinal = *counts.entry(input.digest).and_modify(|count| *count += 1).or_default();
        input.cover_late_values(ordinal);
    }
}

fn covering_digest(late: &LateValues, lineage: &Digest) -> Digest {
    let distinct: BTreeSet<&Vec<String>> = late.clusters.values().collect();
    let values = distinct.into_iter().flatten().map(String::as_bytes);
    let mut digest = Digest::of_parts([&b"late"[..], &late.shared.0].into_iter().chain(values));
    digest.0[..LINEAGE_BYTES].copy_from_slice(&lineage.0[..LINEAGE_BYTES]);
    digest
}

impl RenderInput {
    /// The late variables whose values stay in the clusters' Secrets.
    pub fn late_secrets(&self) -> impl Iterator<Item = &String> {
        self.late.iter().flat_map(|late| late.names.keys()).filter(|name| self.supplied.contains(*name))
    }

    /// Whether `other` is the digest of this input with other late values.
    #[must_use]
    pub fn supersedes(&self, other: &Digest) -> bool {
        self.late.is_some() && self.digest != *other && self.digest.0[..LINEAGE_BYTES] == other.0[..LINEAGE_BYTES]
    }

    pub(super) fn set_late(&mut self, late: LateValues) {
        if let Some(baseline) = self.baseline.as_mut().map(Arc::make_mut) {
            baseline.set_late(late.clone());
        }
        self.late = Some(late);
    }

    fn cover_late_values(&mut self, ordinal: u32) {
        let Some(late) = &mut self.late else { return };
        late.shared = self.digest;
        let lineage = Digest::of_parts([&late.shared.0[..], self.bundle.as_bytes(), &ordinal.to_be_bytes()]);
        self.digest = covering_digest(late, &lineage);
        if let Some(baseline) = self.baseline.as_mut().map(Arc::make_mut) {
            baseline.cover_late_values(ordinal);
        }
    }

    /// Leaves out the clusters that have these values, and returns their names.
    pub fn drop_late_values(&mut self, refused: &RefusedValues) -> BTreeSet<String> {
        let Some(late) = &mut self.late else { return BTreeSet::new() };
        let dropped = late.clusters.iter().filter(|(_, values)| **values == refused.values);
        let names: BTreeSet<String> = dropped.map(|(name, _)| name.clone()).collect();
        for name in &names {
            late.clusters.remove(name);
        }
        // The new input must not supersede the failed one, whose result leads to it.
        let lineage = Digest::of_parts([&self.digest.0[..LINEAGE_BYTES], &[0]]);
        self.digest = covering_digest(late, &lineage);
        if let Some(baseline) = self.baseline.as_mut().map(Arc::make_mut) {
            baseline.drop_late_values(refused);
        }
        names
    }

    /// Gives a changed copy of an input a digest of its own, which follows the late values in the same way.
    pub(super) fn derive_digest(&mut self, change: &[u8]) {
        let derived = |digest: &[u8]| Digest::of_parts([&b"derived"[..], digest, change]);
        self.digest = match &mut self.late {
            Some(late) => {
                late.shared = derived(&late.shared.0);
                covering_digest(late, &derived(&self.digest.0[..LINEAGE_BYTES]))
            }
            None => derived(&self.digest.0),
        };
    }

    /// Leaves out the values of all other clusters.
    pub(super) fn keep_late_values(&mut self, clusters: &[&ClusterFacts]) {
        let Some(late) = &mut self.late else { return };
        let values_of =
            |cluster: &&ClusterFacts| Some((cluster.name.clone(), late.clusters.get(&cluster.name)?.clone()));
        late.clusters = clusters.iter().filter_map(values_of).collect();
        self.digest = covering_digest(late, &self.digest);
        if let Some(baseline) = self.baseline.as_mut().map(Arc::make_mut) {
            baseline.keep_late_values(clusters);
        }
    }

    /// For a provider, whose CRDs cannot have late values.
    pub(super) fn without_late_values(mut self) -> Self {
        if let Some(late) = &mut self.late {
            (self.digest, late.clusters) = (late.shared, <_>::default());
            self.baseline = self.baseline.map(|one| Arc::new(Arc::unwrap_or_clone(one).without_late_values()));
        }
        self
    }
}
