//! Finds the renames of a plan that lack `replaces`, by giving both trees to the hub's release engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::publish::Findings;
use hub_delivery::{Cache, Defect as Found, Delivery, Desired, Head, Library, NewBodies, SourceGoals};
use hub_desired::source::catalog::Defect;
use hub_desired::source::selector::Index;
use hub_render::worktree::Worktree;

/// It publishes only the bundles that come or go, so a plan without a rename costs nothing.
pub(super) fn defects(before: &Worktree, after: &Worktree) -> Vec<Defect> {
    let only_in = |tree: &Worktree, other: &Worktree| {
        let is_declared =
            |name: &String| other.catalog().bundles.contains_key(name) || other.catalog().held.contains_key(name);
        BTreeSet::from_iter(tree.goals().bundles.keys().filter(|name| !is_declared(name)).cloned())
    };
    let (gone, added) = (only_in(before, after), only_in(after, before));
    if gone.is_empty() || added.is_empty() {
        return Vec::new();
    }
    let successors = after.goals().bundles.iter().filter(|(_, goals)| !goals.replaces.is_empty());
    let coming = successors.map(|(name, _)| name).chain(&added).cloned().collect();
    let (mut delivery, mut bodies) = (Delivery::default(), BTreeMap::new());
    publish(&mut delivery, &mut bodies, ("before", before), &gone);
    let mut defects = publish(&mut delivery, &mut bodies, ("after", after), &coming);
    defects.retain(|found| matches!(found, Found::Renamed { bundle, .. } if added.contains(bundle)));
    Findings { defects, ..Findings::default() }.describe(after.catalog(), &[])
}

fn publish(
    delivery: &mut Delivery,
    bodies: &mut BTreeMap<proto_model::Digest, Arc<[u8]>>,
    (commit, tree): (&str, &Worktree),
    names: &BTreeSet<String>,
) -> Vec<Found> {
    let (mut goals, mut made) = (SourceGoals::default(), NewBodies::new());
    for (name, own) in tree.goals().bundles.iter().filter(|(name, _)| names.contains(*name)) {
        for rendered in own.pairs.iter().filter_map(|(content, _)| tree.rendered(name, &content.variant)) {
            bodies.insert(rendered.variant.digest(), rendered.variant.encode().into());
            bodies.extend(rendered.objects.iter().map(|object| (object.digest, Arc::clone(&object.body))));
        }
        goals.bundles.insert(name.clone(), Desired::new(delivery, tree.catalog(), name, (**own).clone(), &mut made));
    }
    bodies.extend(made.into_iter().map(|(digest, (_, body))| (digest, body.into())));
    let labels: Index = tree.clusters().iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
    let source = names.first().and_then(|name| name.split('/').next()).unwrap_or_default();
    let head = Head { source, commit, goals: &goals, gap: None, labels: &labels, permitted_policies: None };
    delivery.publish(Library { bodies, cache: &Cache::default() }, head)
}
