//! Measures in generated fleets how often a hint names a planted cause, and how often random failures get one.
//!
//! `DROVER_SIM_FIRST` sets the first seed. For speed, the fleets have only the rows and bitmaps that a hint reads.

use roaring::RoaringBitmap;

use super::hints::{ARCH, WEB, cluster, deploy, failing, healthy, hint};
use super::*;
use crate::status::index::tables::Facet;

const FLEETS: u64 = 1_000;

struct GeneratedFleet {
    random: Random,
    index: StatusIndex,
    size: u32,
    /// The clusters of each attribute, by its wording.
    attributes: BTreeMap<String, RoaringBitmap>,
}

impl GeneratedFleet {
    fn new(seed: u64) -> Self {
        // Consecutive states would start with similar numbers.
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32));
        let size = random.pick(&[30, 40, 60, 100, 150, 300]);
        let mut fleet = Self { random, index: StatusIndex::default(), size, attributes: BTreeMap::new() };
        fleet.add_clusters();
        for bundle in ["main/db", "team/mesh"] {
            for (commit, members) in fleet.divide() {
                let table = &mut fleet.index.bundles.entry(bundle.into()).or_default().table;
                table.facets.extend(Facet::Commit(commit.as_str().into()), members.clone());
                fleet.attributes.insert(Attribute::Release { bundle, commit: &commit }.to_string(), members);
            }
        }
        fleet.index.bundles.entry(WEB.into()).or_default().table.all.insert_range(0..size);
        fleet.index.clusters.by_connection.extend(ConnectionState::Connected, (0..size).collect());
        fleet
    }

    fn add_clusters(&mut self) {
        let unique = |number: u32| vec![("store".to_owned(), number.to_string())];
        let mut labels: Vec<_> = (0..self.size).map(unique).collect();
        let keys = (0..self.random.pick(&[3, 5, 5, 8, 8, 12, 12, 50])).map(|number| format!("label-{number}"));
        for key in keys.chain([ARCH.to_owned()]) {
            for (value, members) in self.divide() {
                for number in &members {
                    labels[number as usize].push((key.clone(), value.clone()));
                }
                self.attributes.insert(Attribute::Label { key: &key, value: &value }.to_string(), members);
            }
        }
        for (number, labels) in (0..).zip(labels) {
            let labels = BTreeMap::from_iter(labels);
            self.index.clusters.labels.insert(number, &labels);
            self.index.clusters.rows.insert(number, cluster(number, labels));
        }
    }

    /// Divides the clusters among some common and some rare values.
    fn divide(&mut self) -> Vec<(String, RoaringBitmap)> {
        let count: usize = self.random.pick(&[2, 3, 5, 10, 30]);
        let mut values: Vec<_> = (0..count).map(|value| (format!("v{value}"), RoaringBitmap::new())).collect();
        for number in 0..self.size {
            let value = self.random.below(count).min(self.random.below(count));
            values[value].1.insert(number);
        }
        values
    }

    fn choose(&mut self, clusters: impl IntoIterator<Item = u32>, count: usize) -> RoaringBitmap {
        let mut rest = Vec::from_iter(clusters);
        (0..count).map(|_| rest.swap_remove(self.random.below(rest.len()))).collect()
    }

    /// The attribute that is named while these clusters fail.
    fn named(&mut self, clusters: &RoaringBitmap) -> Option<String> {
        deploy(&mut self.index, WEB, clusters, &failing("crash"));
        let named = hint(&self.index, &Filter::default()).map(|hint| hint.attribute.to_string());
        deploy(&mut self.index, WEB, clusters, &healthy("new"));
        named
    }

    /// The cause breaks 60% to 100% of its clusters, and up to a fifth as many fail without it.
    fn names_planted_cause(&mut self) -> bool {
        let sizes = 3..=u64::from(self.size / 2);
        let causes: Vec<_> = self.attributes.iter().filter(|(_, members)| sizes.contains(&members.len())).collect();
        let (cause, members) = self.random.pick(&causes);
        let cause = cause.clone();
        let members = members.clone();
        let percent: usize = self.random.pick(&[100, 100, 80, 60]);
        let broken = (members.len() as usize * percent).div_ceil(100).max(3);
        let unrelated = self.random.below(broken / 5 + 1);
        let clusters = self.choose(members, broken) | self.choose(0..self.size, unrelated);
        self.named(&clusters) == Some(cause)
    }

    /// Most cases have few failures, because those share an attribute most easily.
    fn hints_at_random_failures(&mut self) -> bool {
        let spread = self.random.pick(&[1, 4, 10, self.size as usize / 2]);
        let count = 3 + self.random.below(spread);
        let clusters = self.choose(0..self.size, count);
        self.named(&clusters).is_some()
    }
}

#[test]
fn planted_causes_are_named_and_random_failures_are_not() {
    let first: u64 = std::env::var("DROVER_SIM_FIRST").map_or(0, |text| text.parse().unwrap());
    let mut named = 0;
    let mut false_hints = 0;
    for seed in first..first + FLEETS {
        let mut fleet = GeneratedFleet::new(seed);
        named += u64::from(fleet.names_planted_cause());
        false_hints += u64::from(fleet.hints_at_random_failures());
    }
    eprintln!(
        "{FLEETS} fleets from seed {first}: {named} planted causes named, {false_hints} hints at random failures"
    );
    assert!(named >= FLEETS * 95 / 100);
    assert!(false_hints <= FLEETS / 100);
}
