//! Groups a bundle's assignments by commit. Below level 9 the state does not record that commit, so it is inferred.

use std::collections::BTreeMap;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use imbl::ordmap::DiffItem;
use proto_model::Digest;

use super::{Assigned, source_of};
use crate::state::rollout::State;
use crate::state::{Bundle, Column, Fleet, PairId};

/// The assignments that differ between two states of a bundle. `fleet` is the later state.
pub(super) fn changes(fleet: &Fleet, name: &str, old: Option<&Bundle>, new: Option<&Bundle>) -> Vec<Assigned> {
    let none = Column::new();
    let (from, to) = (old.map_or(&none, |old| old.assigned()), new.map_or(&none, |new| new.assigned()));
    let changed = from.diff(to).map(|change| {
        let (cluster, previous, pair) = match change {
            DiffItem::Remove(cluster, _) => return (*cluster, None),
            DiffItem::Add(cluster, pair) => (*cluster, None, *pair),
            DiffItem::Update { old: (_, previous), new: (cluster, pair) } => (*cluster, Some(*previous), *pair),
        };
        // The entry may have replaced the rollout after it made this assignment.
        let by_rollout = || new.into_iter().chain(old).find_map(|bundle| rollout_commit(bundle, cluster, pair));
        let commit = match new.filter(|_| fleet.supports(Feature::Revisions)) {
            Some(bundle) => fleet.delivery().assigned_commit(bundle, cluster),
            None => by_rollout().or_else(|| content_commit(fleet, name, new?, (cluster, pair), previous)),
        };
        (cluster, Some(commit.unwrap_or_default()))
    });
    group(changed, fleet.at_unix_millis())
}

fn group<'a>(commits: impl Iterator<Item = (u32, Option<&'a str>)>, at_unix_millis: u64) -> Vec<Assigned> {
    let mut groups: BTreeMap<Option<&str>, Bits> = BTreeMap::new();
    for (cluster, commit) in commits {
        groups.entry(commit).or_default().0.insert(cluster);
    }
    let groups = groups.into_iter();
    groups.map(|(commit, clusters)| Assigned { commit: commit.map(str::to_owned), at_unix_millis, clusters }).collect()
}

/// The commit of the bundle's rollout, if that rollout deploys this pair to the cluster.
fn rollout_commit(bundle: &Bundle, cluster: u32, pair: PairId) -> Option<&str> {
    let rollout = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback && !rollout.commit.is_empty())?;
    (bundle.goal().get(&cluster) == Some(&pair)).then_some(&*rollout.commit)
}

/// The commit of a pair that no rollout deploys: in a rollback, as a fallback, or for a bundle without a policy.
fn content_commit<'a>(
    fleet: &'a Fleet,
    name: &str,
    bundle: &'a Bundle,
    (cluster, pair): (u32, PairId),
    previous: Option<PairId>,
) -> Option<&'a str> {
    let variant_of = |pair: PairId| fleet.pairs().pair(pair).map(|pair| pair.variant);
    let variant = variant_of(pair)?;
    // A commit that changes only variables adds no release. Without a rollout, it is assigned as it is published.
    let is_direct = bundle.rollout.is_none() && bundle.goal().get(&cluster) == Some(&pair);
    if is_direct && previous.and_then(variant_of) == Some(variant) {
        return Some(&fleet.sources().get(source_of(name))?.head.as_ref()?.commit);
    }
    let newest_release = || bundle.past.releases().iter().rev().find(|release| release.variants.contains(&variant));
    proven_commit(bundle, variant).or_else(|| Some(&newest_release()?.commit))
}

/// The commit of the last completed rollout of a variant, other than a rollout that is being rolled back.
fn proven_commit(bundle: &Bundle, variant: Digest) -> Option<&str> {
    let current = bundle.rollout.as_deref()?;
    let earlier =
        bundle.past.rollouts().iter().rev().filter(|one| !(current.is_rollback && one.number + 1 == current.number));
    let mut completed = earlier.filter(|one| one.state == State::Done && !one.is_rollback && !one.commit.is_empty());
    let has_variant =
        |release| bundle.past.retained_release(release).is_some_and(|one| one.variants.contains(&variant));
    completed.find(|one| has_variant(&one.release)).map(|one| &*one.commit)
}
