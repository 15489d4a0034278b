//! Turns the stored changes in clusters into events, each with only the clusters that the caller selected and may see.

use std::collections::BTreeMap;

use hub_core::history::{ClusterChange, Reported};
use hub_desired::goal::Bits;
use proto_wire::{status as wire, timestamp};

use super::events::Query;
use crate::storage::history::FoundChange;

pub(super) const ACTOR: &str = "drover-spoke";
/// Clusters that a message names; the rest are counted.
const CLUSTERS_NAMED_MAX: usize = 3;

/// The names of clusters, by epoch and number.
type Names = BTreeMap<(u64, u32), String>;

/// Evaluates a query's conditions on clusters once, so that each change costs only operations on bitmaps.
pub(super) struct Selection<'a, 'q> {
    query: &'a Query<'q>,
    names: &'a Names,
    /// The selected and visible clusters, by epoch and source.
    selected: BTreeMap<(u64, String), Bits>,
    /// The clusters whose name contains a word of the search, by epoch and the word's position.
    named: BTreeMap<(u64, usize), Bits>,
}

impl<'a, 'q> Selection<'a, 'q> {
    pub(super) fn new(query: &'a Query<'q>, names: &'a Names) -> Self {
        Self { query, names, selected: BTreeMap::new(), named: BTreeMap::new() }
    }

    pub(super) fn clusters(&mut self, epoch: u64, change: &ClusterChange) -> Bits {
        let (query, names, source) = (self.query, self.names, source_of(change));
        let has_bundle = query.bundles.is_empty() || query.bundles.contains(&change.bundle);
        if !has_bundle || !query.kinds.contains(&kind(change.state)) {
            return Bits::default();
        }
        let is_selected = |name: &str| {
            query.has_cluster(name) && query.visible.is_none_or(|scope| scope.has_deployment(query.fleet, name, source))
        };
        let selected =
            self.selected.entry((epoch, source.to_owned())).or_insert_with(|| matching(names, epoch, is_selected));
        let mut clusters = &change.clusters.0 & &selected.0;
        if !clusters.is_empty() && !query.search.words().is_empty() {
            let text = format!("{} {ACTOR} {} {}", change.state.phrase(), change.bundle, change.commit).to_lowercase();
            for (at, word) in query.search.words().iter().enumerate().filter(|(_, word)| !text.contains(word.as_str()))
            {
                let find = || matching(names, epoch, |name| name.contains(word.as_str()));
                clusters &= &self.named.entry((epoch, at)).or_insert_with(find).0;
            }
        }
        Bits(clusters)
    }
}

fn matching(names: &Names, epoch: u64, test: impl Fn(&str) -> bool) -> Bits {
    let found = names.range((epoch, 0)..=(epoch, u32::MAX)).filter(|(_, name)| test(name.as_str()));
    Bits(found.map(|((_, number), _)| *number).collect())
}

fn source_of(change: &ClusterChange) -> &str {
    change.bundle.split('/').next().unwrap_or_default()
}

fn kind(state: Reported) -> wire::EventKind {
    match state {
        Reported::Applied | Reported::Failed | Reported::Removed => wire::EventKind::Apply,
        Reported::Health(_) => wire::EventKind::Health,
    }
}

pub(super) fn to_wire(found: FoundChange, names: &Names) -> wire::Event {
    let FoundChange { key: (epoch, revision, _), at_unix_millis, change } = found;
    let [clusters, flapping_clusters] = [&change.clusters, &change.flapping].map(|numbers| {
        let mut sorted: Vec<String> = numbers.0.iter().filter_map(|one| names.get(&(epoch, one)).cloned()).collect();
        sorted.sort();
        sorted
    });
    let mut message = format!("{} {}", change.state.phrase(), some_of(&clusters));
    if !flapping_clusters.is_empty() {
        let flapping = some_of(&flapping_clusters);
        message += &format!("; flapping in {flapping}: only the first and last time in this hour are kept");
    }
    wire::Event {
        id: format!("{epoch}-{revision}-c{}", change.number),
        time: timestamp(at_unix_millis),
        kind: kind(change.state).into(),
        message,
        source: source_of(&change).into(),
        state: change.state.name().into(),
        commit: change.commit,
        bundle: change.bundle,
        cluster: if let [only] = clusters.as_slice() { only.clone() } else { String::new() },
        actor: ACTOR.into(),
        clusters,
        flapping_clusters,
        ..wire::Event::default()
    }
}

fn some_of(clusters: &[String]) -> String {
    match clusters.split_at_checked(CLUSTERS_NAMED_MAX) {
        Some((named, rest)) if !rest.is_empty() => format!("{} and {} more", named.join(", "), rest.len()),
        _ => clusters.join(", "),
    }
}
