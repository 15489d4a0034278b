//! Rule 9: names come from Git's head. Finds the stored bundle for each declared one, and gives it its new goal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_releases::facts::{Clusters, Commit, places};

use super::desired::Desired;
use super::head::{Defect, Head};
use super::rerendering::is_rerendered;
use crate::facts::{Bundle, BundleId, Delivery, Pairs};
use crate::library::Library;

/// The context that the bundles of one publish share.
pub(super) struct Naming<'a> {
    pub(super) head: Head<'a>,
    pub(super) commit: Commit,
    pub(super) library: Library<'a>,
}

impl Naming<'_> {
    /// Returns the defects, and the bundles that seem to have been renamed without `replaces`.
    pub(super) fn update(&self, delivery: &mut Delivery) -> (Vec<Defect>, BTreeSet<BundleId>) {
        let head = self.head;
        let own = delivery.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == head.source);
        let mut gone = BTreeMap::from_iter(
            own.filter(|(_, bundle)| !head.goals.lists(&bundle.spec.name))
                .map(|(id, bundle)| (*id, Arc::clone(bundle))),
        );
        for former in head.goals.bundles.values().flat_map(|goals| &goals.replaces) {
            gone.retain(|_, bundle| bundle.spec.name != *former);
        }
        let (mut defects, mut unannounced, mut ids) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (name, goals) in &head.goals.bundles {
            match self.identify(delivery, name, goals, &gone) {
                Ok(id) => ids.push((id, goals)),
                Err(defect) => {
                    if let Defect::Renamed { former, .. } = &defect {
                        unannounced.insert(delivery.names[former]);
                    }
                    defects.push(defect);
                }
            }
        }
        for (id, goals) in ids {
            self.declare(delivery, id, goals);
        }
        let own = delivery.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == head.source);
        let departed = own.filter(|(id, bundle)| {
            bundle.spec.is_declared && !head.goals.lists(&bundle.spec.name) && !unannounced.contains(id)
        });
        for id in Vec::from_iter(departed.map(|(id, _)| *id)) {
            let bundle = delivery.bundle_mut(id);
            bundle.wanted = Pairs::default();
            bundle.edit_spec(|spec| (spec.is_declared, spec.edition) = (false, spec.edition + 1));
        }
        for id in
            head.goals.unrendered_keeps.iter().filter_map(|name| delivery.names.get(name).copied()).collect::<Vec<_>>()
        {
            delivery.bundle_mut(id).edit_spec(|spec| spec.unrendered_keep = self.commit);
        }
        (defects, unannounced)
    }

    fn identify(
        &self,
        delivery: &mut Delivery,
        name: &str,
        goals: &Desired,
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
        // The successor of a bundle whose removal has begun is a new bundle.
        let mut departing = gone.values().filter(|former| former.spec.is_declared);
        if renamed.is_none()
            && let Some(former) = departing.find(|former| share_objects(self.library, &former.wanted, &goals.wanted))
        {
            return Err(Defect::Renamed { bundle: name.into(), former: former.spec.name.clone() });
        }
        if let Some(user) = delivery.names.get(name).filter(|user| ![known, renamed].contains(&Some(**user)))
            && delivery.bundles[user].entries.contains_key(name)
        {
            return Err(Defect::NameInUse { bundle: name.into(), renamed: delivery.bundles[user].spec.name.clone() });
        }
        if let Some(id) = renamed {
            rename(delivery, id, name, known);
            return Ok(id);
        }
        Ok(known.unwrap_or_else(|| delivery.add_bundle(name)))
    }

    fn declare(&self, delivery: &mut Delivery, id: BundleId, desired: &Desired) {
        // A stage whose upstream is defective from its first commit on must not pass for a first stage.
        let upstream = desired.promoted_from.as_ref();
        let promoted_from =
            upstream.map(|name| delivery.names.get(name).copied().unwrap_or_else(|| delivery.add_bundle(name)));
        let bundle = delivery.bundle_mut(id);
        let is_rerendered = is_rerendered(bundle, desired);
        bundle.edit_spec(|spec| {
            let has_foreign_edit = spec.foreign_inputs.is_some() && spec.foreign_inputs != desired.inputs.foreign;
            spec.edition += u64::from(desired.inputs.is_edited || has_foreign_edit || !spec.is_declared);
            spec.foreign_inputs = desired.inputs.foreign;
            spec.is_declared = true;
            spec.is_rerendered = is_rerendered;
            spec.promoted_from = promoted_from;
            spec.application.clone_from(&desired.application);
            spec.policy_name.clone_from(&desired.policy_name);
            spec.policy = Arc::clone(&desired.policy);
            spec.guard = desired.guard.clone();
            spec.depends_on.clone_from(&desired.depends_on);
            spec.overrides.clone_from(&desired.overrides);
            spec.keeps_stuck_pods = desired.keeps_stuck_pods;
            spec.path.clone_from(&desired.path);
            spec.chart.clone_from(&desired.chart);
            spec.other_charts.clone_from(&desired.other_charts);
            spec.has_late_checks = desired.has_late_checks;
        });
        let before = std::mem::replace(&mut bundle.wanted, desired.wanted.clone());
        let changed = bundle.wanted.differences(&before);
        self.follow_goal(delivery, id, &changed);
    }

    fn follow_goal(&self, delivery: &mut Delivery, id: BundleId, changed: &Clusters) {
        let bundle = Arc::clone(&delivery.bundles[&id]);
        let (Some(home), false) = (bundle.spec.home, changed.is_empty()) else { return };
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
