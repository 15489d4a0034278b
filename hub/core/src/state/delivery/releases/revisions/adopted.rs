//! Gives a revision to a release from before 0.2.0, when a rollback returns to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::{Goal, Revision, Undo};
use crate::state::{Bundle, ClusterId, Delivery};

/// Adds a revision before all others, for a goal that an older release of Drover recorded.
fn prepend_revision(delivery: &Delivery, bundle: &mut Bundle, id: Digest, commit: &str, goal: &Goal<'_>) {
    let Some(later) = bundle.past.revisions.iter().next().and_then(|oldest| delivery.goal_at(bundle, &oldest.id))
    else {
        return;
    };
    let clusters: BTreeSet<u32> = goal.keys().chain(later.keys()).copied().collect();
    let differing = clusters.into_iter().filter(|cluster| goal.get(cluster) != later.get(cluster));
    let undo = Undo::of(differing.map(|at| (at, goal.get(&at).copied(), later.get(&at).map(|(pair, _)| *pair))));
    let variants: BTreeSet<Digest> = goal.values().map(|(pair, _)| pair.variant).collect();
    let release = Digest::of_parts(variants.iter().map(|digest| &digest.0[..]));
    let list = &mut Arc::make_mut(&mut bundle.past.revisions).list;
    list.first_mut().into_iter().for_each(|oldest| Arc::make_mut(oldest).undo = undo.clone());
    list.insert(0, Arc::new(Revision::new(id, commit, release, Undo::default())));
}

/// Turns a release that has no revision into one, with the release's digest as its id.
pub(in crate::state::delivery) fn adopt_release(
    delivery: &Delivery,
    bundle: &mut Bundle,
    id: Digest,
    commit: &str,
    pairs: &[(ClusterId, Pair)],
) {
    let goal: Goal<'_> = pairs.iter().map(|(cluster, pair)| (*cluster, (*pair, commit))).collect();
    prepend_revision(delivery, bundle, id, commit, &goal);
}
