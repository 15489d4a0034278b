//! Rule 9: names come from Git's head. Finds the stored bundle for each declared one, and gives it its new goal.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::BundleGoals;
use hub_desired::goal::Pair;
use hub_desired::source::catalog::full_name;
use hub_desired::source::catalog::spec::DependsOn;
use hub_releases::facts::{Clusters, Commit, places};

use super::head::{Defect, Head};
use crate::facts::{Bundle, BundleId, Delivery, Pairs};
use crate::library::Library;

/// What the bundles of one publish have in common.
pub(super) struct Naming<'a> {
    pub(super) head: Head<'a>,
    pub(super) commit: Commit,
    pub(super) library: Library<'a>,
}

impl Naming<'_> {
    /// Returns the defects, and the bundles that seem to have been renamed without `replaces`.
    pub(super) fn update(&self, delivery: &mut Delivery) -> (Vec<Defect>, BTreeSet<BundleId>) {
        let head = self.head;
        let is_named = |name: &String| {
            head.catalog.bundles.contains_key(name)
                || head.goals.held.contains_key(name)
                || head.goals.awaited.contains_key(name)
        };
        let own = delivery.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == head.source);
        let mut gone = BTreeMap::from_iter(
            own.filter(|(_, bundle)| !is_named(&bundle.spec.name)).map(|(id, bundle)| (*id, Arc::clone(bundle))),
        );
        for former in head.goals.bundles.values().flat_map(|goals| &goals.replaces) {
            gone.retain(|_, bundle| bundle.spec.name != *former);
        }
        let (mut defects, mut unannounced, mut ids) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (name, goals) in &head.goals.bundles {
            match self.identify(delivery, name, goals, &gone) {
                Ok(id) => ids.push((id, name, goals)),
                Err(defect) => {
                    if let Defect::Renamed { former, .. } = &defect {
                        unannounced.insert(delivery.names[former]);
                    }
                    defects.push(defect);
                }
            }
        }
        for (id, name, goals) in ids {
            self.declare(delivery, id, name, goals);
        }
        let own = delivery.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == head.source);
        let departed = own.filter(|(id, bundle)| {
            bundle.spec.is_declared && !is_named(&bundle.spec.name) && !unannounced.contains(id)
        });
        for id in Vec::from_iter(departed.map(|(id, _)| *id)) {
            let bundle = delivery.bundle_mut(id);
            bundle.wanted = Pairs::default();
            bundle.edit_spec(|spec| (spec.is_declared, spec.edition) = (false, spec.edition + 1));
        }
        for id in head.unrendered_keeps.iter().filter_map(|name| delivery.names.get(name).copied()).collect::<Vec<_>>()
        {
            delivery.bundle_mut(id).edit_spec(|spec| spec.unrendered_keep = self.commit);
        }
        (defects, unannounced)
    }

    fn identify(
        &self,
        delivery: &mut Delivery,
        name: &str,
        goals: &BundleGoals,
        gone: &BTreeMap<BundleId, Arc<Bundle>>,
    ) -> Result<BundleId, Defect> {
        let current =
            |name: &str| delivery.names.get(name).copied().filter(|id| delivery.bundles[id].spec.name == name);
        let known = current(name);
        if let Some(id) = known.filter(|id| delivery.bundles[id].spec.home.is_some()) {
            return Ok(id);
        }
        let predecessors = Vec::from_iter(goals.replaces.iter().filter_map(|former| current(former)));
        let renamed = if let [only] = predecessors[..] { Some(only) } else { None };
        if let Some(user) = delivery.names.get(name).filter(|user| ![known, renamed].contains(&Some(**user)))
            && delivery.bundles[user].entries.contains_key(name)
        {
            return Err(Defect::NameInUse { bundle: name.into(), renamed: delivery.bundles[user].spec.name.clone() });
        }
        if let Some(id) = renamed {
            rename(delivery, id, name, known);
            return Ok(id);
        }
        // What takes over from a bundle whose removal has begun is a new bundle.
        let wanted = LazyCell::new(|| with_goals(Pairs::default(), goals));
        match gone
            .values()
            .find(|former| former.spec.is_declared && share_objects(self.library, &former.wanted, &wanted))
        {
            Some(former) => Err(Defect::Renamed { bundle: name.into(), former: former.spec.name.clone() }),
            None => Ok(known.unwrap_or_else(|| delivery.add_bundle(name))),
        }
    }

    fn declare(&self, delivery: &mut Delivery, id: BundleId, name: &str, goals: &BundleGoals) {
        let Some(item) = self.head.catalog.bundles.get(name) else { return };
        let full = |other: &String| full_name(self.head.source, other);
        let upstream = item.spec.promoted_from.as_ref().map(full);
        // A stage whose upstream is defective from its first commit on must not pass for a first stage.
        let promoted_from =
            upstream.map(|name| delivery.names.get(&name).copied().unwrap_or_else(|| delivery.add_bundle(&name)));
        let depends_on = item.spec.depends_on.iter().map(|own| DependsOn { bundle: full(&own.bundle), ..own.clone() });
        let bundle = delivery.bundle_mut(id);
        bundle.edit_spec(|spec| {
            spec.edition += u64::from((self.head.is_edited)(name) || !spec.is_declared);
            spec.is_declared = true;
            spec.application = self.head.applications.get(name).cloned();
            spec.promoted_from = promoted_from;
            spec.policy_name = item.spec.rollout.clone().unwrap_or_else(|| "default".into());
            spec.policy = Arc::clone(&goals.policy);
            spec.guard = goals.guard.clone();
            spec.depends_on = depends_on.collect();
            spec.overrides = goals.overrides.clone();
            spec.keeps_stuck_pods = goals.keeps_stuck_pods;
        });
        let before = bundle.wanted.clone();
        bundle.wanted = with_goals(before.clone(), goals);
        let changed = bundle.wanted.differences(&before);
        self.follow_goal(delivery, id, &changed);
    }

    fn follow_goal(&self, delivery: &mut Delivery, id: BundleId, changed: &Clusters) {
        let bundle = Arc::clone(&delivery.bundles[&id]);
        let Some(home) = bundle.spec.home.filter(|_| !changed.is_empty()) else { return };
        delivery.refresh(id, &places::within(delivery.app(home.app).deployments.stage.get(&home.stage), changed));
        if !bundle.taken_over.is_empty() {
            let all = bundle.wanted.clusters();
            let lists: Option<Vec<_>> =
                all.iter().map(|cluster| self.library.identities(bundle.wanted.get(cluster)?)).collect();
            let Some(lists) = lists else { return };
            for object in
                bundle.taken_over.keys().filter(|object| lists.iter().all(|list| !list.objects.contains_key(object)))
            {
                delivery.bundle_mut(id).taken_over.remove(object);
            }
        }
    }
}

fn with_goals(mut wanted: Pairs, goals: &BundleGoals) -> Pairs {
    wanted.set(&(goals.scope.clone().unwrap_or_else(|| wanted.clusters()) - goals.clusters()), None);
    for (content, clusters) in &goals.pairs {
        wanted.set(clusters, Some(Pair { variant: content.variant, variables: content.variables.digest() }));
    }
    wanted
}

/// Whether two bundles give a cluster the same object. One cluster stands for all that have the same two variants.
pub(super) fn share_objects(library: Library<'_>, first: &Pairs, second: &Pairs) -> bool {
    let samples = first.crossed(second, &second.clusters()).into_iter().filter_map(|(.., clusters)| clusters.min());
    let mut lists = samples
        .filter_map(|cluster| library.identities(first.get(cluster)?).zip(library.identities(second.get(cluster)?)));
    lists.any(|(first, second)| {
        first.objects.keys().any(|object| !object.kind.is_shared() && second.objects.contains_key(object))
    })
}

/// `found` is what a restored hub has learned from spokes under the new name.
fn rename(delivery: &mut Delivery, id: BundleId, name: &str, found: Option<BundleId>) {
    if let Some(found) = found {
        for (name, entries) in delivery.bundles[&found].entries.clone() {
            delivery.resynced.add((), &entries.generations.keys().collect());
            delivery.bundle_mut(id).entries.insert(name, entries);
        }
        delivery.remove_bundle(found);
    }
    delivery.names.insert(name.to_owned(), id);
    delivery.bundle_mut(id).edit_spec(|spec| spec.name = name.to_owned());
}
