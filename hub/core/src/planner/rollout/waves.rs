//! Which wave a cluster is in: the first that it matches, and within it the group of its label.

use std::collections::BTreeMap;

use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::source::catalog::Amount;
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::state::rollout::Place;

/// A cluster as waves see it.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Its number.
    pub number: u32,
    /// Its name.
    pub name: &'a str,
    /// Its labels.
    pub labels: &'a BTreeMap<String, String>,
    /// Whether it was silent when its turn came: a wave that takes only some takes others first.
    pub is_aside: bool,
}

/// The clusters of each place that has any.
pub type Places = BTreeMap<Place, RoaringBitmap>;

/// The clusters of each wave that has any, by its place in the policy.
pub type Waves = BTreeMap<u32, RoaringBitmap>;

/// Takes the groups of each wave together.
#[must_use]
pub fn by_wave(places: &Places) -> Waves {
    let mut waves = Waves::new();
    for (place, members) in places {
        *waves.entry(place.wave).or_default() |= members;
    }
    waves
}

/// Puts every cluster into the first wave that it matches.
#[must_use]
pub fn places(policy: &RolloutPolicySpec, clusters: &[Candidate<'_>]) -> Places {
    let mut places = Places::new();
    let mut left: Vec<Candidate<'_>> = clusters.to_vec();
    for (at, wave) in (0..).zip(&policy.waves) {
        let (mut matching, rest): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|cluster| wave.selector.matches(cluster.labels));
        left = rest;
        if let Some(take) = wave.take {
            let count = usize::try_from(at_least_one(take, matching.len() as u64)).unwrap_or(usize::MAX);
            // By digest: a canary is not the same corner of every alphabet, and one that joins displaces one at most.
            matching.sort_by_cached_key(|cluster| (cluster.is_aside, Digest::of(cluster.name.as_bytes())));
            left.extend(matching.split_off(count.min(matching.len())));
        }
        for cluster in matching {
            let group = wave.group_by.as_ref().and_then(|label| cluster.labels.get(label)).cloned().unwrap_or_default();
            places.entry(Place { wave: at, group }).or_default().insert(cluster.number);
        }
    }
    let behind = Place { wave: u32::try_from(policy.waves.len()).unwrap_or(u32::MAX), group: String::new() };
    if !left.is_empty() {
        places.entry(behind).or_default().extend(left.iter().map(|cluster| cluster.number));
    }
    places
}

/// What an amount is of some clusters, where none would mean that nothing ever moves.
#[must_use]
pub fn at_least_one(amount: Amount, total: u64) -> u64 {
    amount.of(total).max(1)
}
