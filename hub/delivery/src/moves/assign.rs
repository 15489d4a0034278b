//! Gives the clusters that the rules have moved their entries and permits.
//!
//! The bundles of an application follow each other in the order of `dependsOn`. Rollbacks, and moves that hand objects
//! over, go in one delta. An update that has begun in a cluster finishes there, unless the cluster is suspended.
//!
//! Only a connected cluster gets an entry. Otherwise it could receive that much later, in a freeze or after a revert.

use std::collections::BTreeSet;

use hub_desired::source::catalog::Guard;
use hub_releases::facts::{AppId, Cluster, Clusters, Union, places};
use proto_model::annotations::Prune;
use proto_model::revert::RevertPermit;
use proto_model::verdict::KEPT_OBJECTS_MAX;
use proto_model::{Identity, Permit};

use super::scene::Scene;
use super::steps::{State, Step};
use crate::circumstances::Circumstances;
use crate::facts::{BundleId, Delivery, Entries, Status};
use crate::library::Library;

impl Delivery {
    /// Returns the clusters whose entries have changed.
    pub(crate) fn assign(&mut self, library: Library<'_>, now: &Circumstances, id: AppId) -> Clusters {
        let due = Scene { delivery: self, now, library }.due(id) & &now.online & &now.connected;
        if due.is_empty() || now.awaits_resume {
            return Clusters::new();
        }
        let before = self.clone();
        let (scene, app) = (Scene { delivery: &before, now, library }, before.app(id));
        let cohorts = scene.cohorts(app, &due);
        let mut steps = Vec::from_iter(cohorts.keys().flat_map(|cluster| scene.steps(app, *cluster, None)));
        scene.guard(app, &mut steps);
        before.records[&id].members.iter().for_each(|member| self.bundle_mut(*member).unassigned.clear(&due));
        let mut changed = Clusters::new();
        for own in steps.chunk_by(|first, second| first.cluster == second.cluster) {
            for step in own {
                let followers = &cohorts[&step.cluster];
                if scene.is_next(step, own) {
                    self.take(scene, step);
                    self.repeat(scene, step, followers);
                    changed.extend(followers.iter().chain([step.cluster]));
                } else {
                    let unassigned = &mut self.bundle_mut(step.bundle).unassigned;
                    unassigned.put(&(), step.cluster, true);
                    unassigned.add((), followers);
                }
            }
        }
        self.records[&id].starting.clear(&places::within(&app.deployments.stage.all(), &changed));
        changed
    }

    fn take(&mut self, scene: Scene<'_>, step: &Step) {
        let (cluster, own) = (step.cluster, Clusters::from([step.cluster]));
        let generation = scene.now.next_generation(cluster);
        let before = &scene.delivery.bundles[&step.bundle];
        let running = before.running(cluster);
        let permit = scene.permit(step, running.map(|(_, entries)| entries).or(before.entries.get(&before.spec.name)));
        // Under a new name, a spoke would orphan what the old one keeps, and could undo only to nothing.
        let keeps_name = step.to.is_none() || !permit.keep.is_empty() || permit.revert.is_some();
        let name = match running {
            Some((name, _)) if keeps_name => name,
            _ => &before.spec.name,
        };
        let bundle = self.bundle_mut(step.bundle);
        let mut issue = |name: &String, pair, permit: Permit| {
            let entries = bundle.entries.entry(name.clone()).or_insert_with(|| Entries::like(&before.wanted));
            entries.assign(cluster, pair);
            entries.issue(cluster, permit, generation);
        };
        match running.filter(|(former, _)| *former != name) {
            Some((former, _)) => {
                issue(former, None, permit);
                issue(name, step.to, Permit::default());
            }
            None => issue(name, step.to, permit),
        }
        // The kubelet may have collected the images by the time that a retry needs them again.
        if !bundle.pull_progress.is_empty() || !bundle.pulls.is_empty() {
            for place in places::of_cluster(cluster).filter(|place| before.pull_progress.contains_key(place)) {
                bundle.pull_progress.remove(&place);
                bundle.pulls.take(place, |(content, _)| *content == step.version.content);
            }
        }
        let hour = scene.now.guard_window.current;
        let consent = scene.consent(step);
        if let Some(consent) = &consent {
            bundle.approved.put(consent, cluster, false);
        } else if step.removals.counted > 0 {
            let earlier =
                bundle.deleted.split(&own).map(|(key, _)| *key).find(|(own, _)| *own == hour).unwrap_or((hour, 0));
            bundle.deleted.remove(&earlier, &own);
            bundle.deleted.add((hour, earlier.1 + step.removals.counted), &own);
        }
        if step.removals.empties && consent.is_none() {
            bundle.emptied.assign(hour, &own);
        }
        self.permit_former_holders(scene, step, name);
        for transfer in step.transfers.iter().filter(|transfer| !transfer.object.kind.is_shared()) {
            self.note_transfer(&transfer.object, step.bundle, transfer.owner);
        }
    }

    /// An object that is dropped before its handover has finished is deleted under the entry that still holds it.
    fn permit_former_holders(&mut self, scene: Scene<'_>, step: &Step, own_name: &String) {
        if step.removals.objects.is_empty() {
            return;
        }
        let cluster = step.cluster;
        for (id, bundle) in &scene.delivery.bundles {
            for (name, entries) in bundle.entries.iter().filter(|(name, _)| *name != own_name) {
                let is_unfinished = entries.is_sent_to(cluster) && !entries.has_pruned(cluster);
                let has_held = || match *id == step.bundle {
                    true => entries.has(cluster, Status::Removing),
                    false => scene.has_given_up(bundle, cluster, &step.removals.objects),
                };
                if is_unfinished && has_held() {
                    let entries = &mut self.bundle_mut(*id).entries[name];
                    let permit = entries.permit(cluster).and(&step.removals.permit(&bundle.spec.guard));
                    entries.issue(cluster, permit, scene.now.next_generation(cluster));
                }
            }
        }
    }

    pub(super) fn note_transfer(&mut self, object: &Identity, from: BundleId, to: BundleId) {
        let [former, owner] = [from, to].map(|id| &self.bundles[&id]);
        if former.spec.home.map(|home| home.app) != owner.spec.home.map(|home| home.app)
            && owner.taken_over.get(object) != Some(&from)
        {
            self.bundle_mut(to).taken_over.insert(object.clone(), from);
        }
    }
}

impl Scene<'_> {
    /// The clusters whose entries have yet to follow the rules, or the cluster's removal.
    pub(crate) fn due(self, id: AppId) -> Clusters {
        let bundles = self.delivery.members(id).map(|(_, bundle)| bundle);
        let mut due = bundles.clone().map(|bundle| bundle.unassigned.get(&())).union() & &self.now.managed;
        if !self.now.leaving.is_empty() {
            due |= bundles.clone().map(|bundle| bundle.assigned()).union() & &self.now.leaving;
        }
        if due.is_empty() { due } else { due - bundles.map(|bundle| self.suspended(bundle)).union() }
    }

    /// `all` are the application's steps in that cluster.
    fn is_next(self, step: &Step, all: &[Step]) -> bool {
        if step.state != State::Free || all.iter().any(Step::holds_move) {
            return false;
        }
        let is_moving = |id| all.iter().any(|other| other.bundle == id);
        let hands_over = all
            .iter()
            .flat_map(|step| &step.transfers)
            .any(|transfer| !transfer.is_awaited && is_moving(transfer.owner));
        if step.is_back || hands_over {
            return true;
        }
        // A removed bundle may still be needed until the rest is updated.
        let Some(loaded) = step.to.and_then(|to| self.library.variant(&to.variant)) else {
            return all.iter().all(|other| other.to.is_none());
        };
        let home = self.delivery.bundles[&step.bundle].spec.home;
        let dependencies = loaded.meta.depends_on.iter().filter_map(|own| self.delivery.names.get(&own.bundle));
        dependencies.filter(|id| self.delivery.bundles[*id].spec.home == home).all(|id| {
            let running = self.delivery.bundles[id].running(step.cluster);
            all.iter().all(|other| other.bundle != *id || other.to.is_none())
                && running.is_none_or(|(_, entries)| !entries.has(step.cluster, Status::Fresh))
        })
    }

    /// A spoke counts deletions against what it has, so a permit includes those that it has not carried out yet.
    fn permit(self, step: &Step, before: Option<&Entries>) -> Permit {
        let cluster = step.cluster;
        let bundle = &self.delivery.bundles[&step.bundle];
        let pending = before.filter(|entries| !entries.has_pruned(cluster)).map(|entries| entries.permit(cluster));
        let mut permit = step.removals.permit(&bundle.spec.guard).and(&pending.unwrap_or_default());
        permit.keep.extend(before.map(|entries| self.still_kept(entries, cluster)).unwrap_or_default());
        if !permit.keep.is_empty()
            && let Some(after) = step.to.and_then(|to| self.library.identities(to))
        {
            let declared =
                Vec::from_iter(permit.keep.iter().filter(|object| after.objects.contains_key(object)).cloned());
            declared.iter().for_each(|object| permit.stop_keeping(object));
        }
        permit.keep.extend(
            step.transfers.iter().filter(|transfer| transfer.is_awaited).map(|transfer| transfer.object.clone()),
        );
        // The policy that keeps them is in a release which the cluster has skipped.
        if !step.removals.kept.is_empty() && !step.removals.orphans {
            let applied = before.and_then(|entries| self.objects(entries, cluster)).unwrap_or_default();
            let unmarked = step.removals.kept.iter().filter(|object| applied.objects.get(object) != Some(&Prune::Keep));
            unmarked.take(KEPT_OBJECTS_MAX).for_each(|object| permit.orphan_object(object));
        }
        permit.revert = self.revert(step).map(Box::new);
        permit
    }

    pub(crate) fn still_kept(self, entries: &Entries, cluster: Cluster) -> BTreeSet<Identity> {
        let are_gone = entries.has_pruned(cluster) && !entries.has(cluster, Status::KeptObjects);
        if are_gone { BTreeSet::new() } else { entries.permit(cluster).keep }
    }

    /// Undoing a rollback would bring the failed release back.
    fn revert(self, step: &Step) -> Option<RevertPermit> {
        if step.to.is_none() || step.is_back {
            return None;
        }
        let bundle = &self.delivery.bundles[&step.bundle];
        let spec = self.delivery.spec_in(bundle.spec.home?.app, step.version, step.bundle);
        let after = spec.policy.revert_if_cut_off?;
        let kinds = &spec.guard.protected_kinds | &bundle.spec.guard.protected_kinds;
        let protected_kinds = &kinds - &Guard::default().protected_kinds;
        Some(RevertPermit { after_secs: after.secs, attempt: self.now.next_generation(step.cluster), protected_kinds })
    }
}
