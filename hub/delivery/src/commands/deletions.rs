//! Lists the deletions that wait for a person, and approves them.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::removals::Limit;
use hub_releases::Moment;
use hub_releases::facts::{Cluster, ContentId, Site, places};
use hub_releases::obstacles::Direction;
use proto_model::Digest;
use proto_model::{Identity, Permit};

use super::verbs::Refusal;
use crate::circumstances::Circumstances;
use crate::facts::{BundleId, Consent, Delivery, Home, Status};
use crate::library::Library;
use crate::moves::{Doubt, Scene, State, Step};
use crate::plan::Answers;

/// The objects that an approval would delete in one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldDeletion {
    pub cluster: Cluster,
    pub objects: Vec<Identity>,
    pub limits: Vec<Limit>,
    pub doubt: Option<Doubt>,
    /// The content to which the cluster would move. `None` for objects that a rollback has left.
    pub content: Option<ContentId>,
}

/// Identifies what a person has reviewed.
#[must_use]
pub fn held_digest(held: &[HeldDeletion]) -> Digest {
    let keys = Vec::from_iter(held.iter().map(|held| (held.cluster, held.content, &held.objects)));
    // Serializing plain data to memory cannot fail.
    Digest::of(&serde_json::to_vec(&keys).unwrap_or_default())
}

impl Delivery {
    /// Once the guard holds a release in one wave, it lists all clusters of the stage, so that one approval is enough.
    #[must_use]
    pub fn held_deletions(&self, library: Library<'_>, now: &Circumstances, bundle: &str) -> Vec<HeldDeletion> {
        let Some(&id) = self.names.get(bundle) else { return Vec::new() };
        let scene = Scene { delivery: self, now, library };
        let moves = self.bundles[&id].spec.home.map(|home| self.held_moves(scene, id, home)).unwrap_or_default();
        // An approval of a move must delete nothing else.
        if !moves.is_empty() {
            return moves;
        }
        let mut left = scene.leftovers(id);
        left.extend(self.strays(library, now, id).into_iter().map(|(cluster, objects)| leftover(cluster, objects)));
        left.sort_by_key(|held| held.cluster);
        left
    }

    fn held_moves(&self, scene: Scene<'_>, id: BundleId, home: Home) -> Vec<HeldDeletion> {
        let answers = Answers::new(scene);
        hub_releases::plan(&mut self.rules.clone(), Moment { now: scene.now.now_secs, obstacles: &answers });
        let app = self.app(home.app);
        let mut steps = Vec::from_iter(scene.due(app.id).iter().flat_map(|cluster| scene.steps(app, cluster, None)));
        scene.guard(app, &mut steps);
        for (_, direction, version) in answers.guarded.take().into_iter().filter(|(own, ..)| *own == app.id) {
            let ahead = app.deployments.runs.select(|running| running.release >= version.release);
            let all = app.deployments.stage.get(&home.stage) & self.rules.sites.get(&Site::Managed);
            let among = if direction == Direction::Forward { all - ahead } else { all & ahead };
            // A cluster that has changed stages loses this bundle with a release of its new one.
            let moved = places::within(
                &app.deployments.stage.all(),
                &(self.bundles[&id].assigned() - places::clusters_of(app.deployments.stage.get(&home.stage))),
            );
            steps.extend(scene.assumed_steps(
                app,
                (direction, version),
                &((among | moved) - app.unknown(version.content)),
            ));
        }
        let held = BTreeMap::from_iter(steps.into_iter().filter(|step| step.bundle == id).filter_map(held));
        held.into_values().collect()
    }

    /// `shown` is what the person has reviewed. Raise the generations of the changed clusters afterwards.
    pub fn approve_deletions(
        &mut self,
        library: Library<'_>,
        now: &Circumstances,
        bundle: &str,
        shown: &[HeldDeletion],
    ) -> Result<(), Refusal> {
        let id = *self.names.get(bundle).ok_or_else(|| Refusal::NoBundle(bundle.to_owned()))?;
        let key = |held: &HeldDeletion| (held.cluster, held.content, held.objects.clone());
        if shown.is_empty() || !self.held_deletions(library, now, bundle).iter().map(key).eq(shown.iter().map(key)) {
            return Err(Refusal::DeletionsChanged);
        }
        for HeldDeletion { cluster, objects, content, .. } in shown {
            let own = self.bundle_mut(id);
            if let Some(content) = content {
                own.approved.put(&Consent::new(*content, objects), *cluster, true);
            } else if let Some(name) = own.running(*cluster).map(|(name, _)| name.clone()) {
                let entries = &mut own.entries[&name];
                let mut permit = entries.permit(*cluster);
                if entries.has_pruned(*cluster) {
                    permit = Permit { revert: permit.revert, keep: permit.keep, ..Permit::default() };
                }
                objects.iter().for_each(|object| permit.stop_keeping(object));
                permit.deletions += objects.len() as u64;
                permit.protected.extend(objects.iter().map(|object| object.kind.clone()));
                permit.confirmed = true;
                entries.issue(*cluster, permit, now.next_generation(*cluster));
            } else {
                self.remove_stray(now, id, *cluster, objects);
            }
        }
        Ok(())
    }
}

fn leftover(cluster: Cluster, objects: Vec<Identity>) -> HeldDeletion {
    HeldDeletion { cluster, objects, limits: Vec::new(), doubt: None, content: None }
}

fn held(step: Step) -> Option<((Cluster, ContentId), HeldDeletion)> {
    let State::Held(limits) = step.state else { return None };
    let (cluster, content) = (step.cluster, step.version.content);
    let objects = step.removals.objects.clone();
    Some(((cluster, content), HeldDeletion { cluster, objects, limits, doubt: step.doubt, content: Some(content) }))
}

impl Scene<'_> {
    /// The objects that rollbacks have left, unless another bundle or an open release is to get them.
    fn leftovers(self, id: BundleId) -> Vec<HeldDeletion> {
        let bundle = &self.delivery.bundles[&id];
        let held = self.now.frozen(&bundle.spec.name) | self.suspended(bundle) | bundle.unassigned.all();
        let clusters = (bundle.with_status(Status::KeptObjects) & &self.now.managed) - held;
        let is_coming = bundle.spec.home.is_some_and(|home| {
            let newest = self.delivery.app(home.app).releases.last();
            newest.is_some_and(|newest| newest.is_open(home.stage) && !newest.has_finished(home.stage))
        });
        let leftovers = clusters.iter().filter(|_| !self.now.awaits_resume).filter_map(|cluster| {
            let permit = bundle.running(cluster)?.1.permit(cluster);
            let mut objects =
                BTreeSet::from_iter(Permit::kept_objects(&permit.keep).filter(|object| !permit.orphans(object)));
            for (other_id, other) in &self.delivery.bundles {
                let lists = [self.wanted(other, cluster), self.assigned(other, cluster)];
                let is_protected =
                    |object: &Identity| *other_id != id || is_coming || bundle.taken_over.contains_key(object);
                objects.retain(|object| {
                    !is_protected(object) || lists.iter().flatten().all(|list| !list.objects.contains_key(object))
                });
            }
            let objects = Vec::from_iter(objects.into_iter().cloned());
            (!objects.is_empty()).then(|| leftover(cluster, objects))
        });
        leftovers.collect()
    }
}
