//! Numbers the commits of each source in the order of Git.
//!
//! A source remembers only its recent heads. The order of older commits follows from that of each bundle's goals.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hub_delivery::Delivery;
use hub_delivery::facts::Source;
use hub_releases::facts::Commit;

use super::steps::History;
use crate::state::Fleet;

/// By source and commit id.
pub(super) struct Commits<'a>(BTreeMap<(&'a str, &'a str), Commit>);

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}

impl<'a> Commits<'a> {
    /// Also gives the sources their heads.
    pub(super) fn number<'b>(
        delivery: &mut Delivery,
        fleet: &'a Fleet,
        histories: impl Iterator<Item = &'b History<'a>> + Clone,
    ) -> Self
    where
        'a: 'b,
    {
        let mut numbers = BTreeMap::new();
        for (name, source) in fleet.sources() {
            let head = source.head.as_ref();
            let heads = without_repeats(source.heads.iter().chain(head.map(|head| &head.commit)).map(String::as_str));
            let own = histories.clone().filter(|history| source_of(history.old.name) == name);
            let mut lists =
                Vec::from_iter(own.map(|history| without_repeats(history.steps.iter().map(|step| step.commit))));
            lists.push(heads.clone());
            for commit in merge(lists) {
                delivery.counters.commit += 1;
                numbers.insert((name.as_str(), commit), delivery.counters.commit);
            }
            let heads = heads.into_iter().map(|commit| (numbers[&(name.as_str(), commit)], commit.to_owned()));
            let source = Source { heads: heads.collect(), gap: head.and_then(|head| head.gap.clone()) };
            delivery.sources.insert(name.clone(), Arc::new(source));
        }
        Self(numbers)
    }

    /// 0 for an unknown commit.
    pub(super) fn get(&self, bundle: &str, commit: &str) -> Commit {
        self.0.get(&(source_of(bundle), commit)).copied().unwrap_or(0)
    }
}

/// Keeps the last place of each commit. A force-push can return to an earlier head.
fn without_repeats<'a>(commits: impl DoubleEndedIterator<Item = &'a str>) -> VecDeque<&'a str> {
    let mut seen = BTreeSet::from([""]);
    let newest_first = Vec::from_iter(commits.rev().filter(|commit| seen.insert(commit)));
    newest_first.into_iter().rev().collect()
}

/// One order that agrees with all lists, as far as they agree. Where it is open, an earlier list goes first.
fn merge(mut lists: Vec<VecDeque<&str>>) -> Vec<&str> {
    // For each commit, the number of lists in which another comes before it.
    let mut blocked = BTreeMap::<&str, usize>::new();
    lists.iter().flat_map(|list| list.iter().skip(1)).for_each(|commit| *blocked.entry(commit).or_default() += 1);
    let mut merged = Vec::new();
    let mut seen = BTreeSet::new();
    loop {
        lists.retain(|list| !list.is_empty());
        let free = lists.iter().position(|list| blocked.get(list[0]).is_none_or(|count| *count == 0));
        let Some(list) = lists.get_mut(free.unwrap_or(0)) else { return merged };
        merged.extend(list.pop_front().filter(|commit| seen.insert(*commit)));
        if let Some(count) = list.front().and_then(|next| blocked.get_mut(next)) {
            *count -= 1;
        }
    }
}
