//! Rule 9: owners come from Git's head. Finds what a move does to the objects that leave a bundle.
//!
//! | The object | Result |
//! |---|---|
//! | is in another bundle's entry, or gets there with the same move | The spoke hands it over |
//! | is in another bundle at Git's head | It stays until that bundle's release adopts it. So does a bundle that is being removed |
//! | has come from another application, and is still in this bundle at Git's head | It stays, although this is a rollback |
//! | is in no bundle | Its prune policy decides, by the releases that the cluster has skipped too |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::{Identities, Limit, Removals, SkippedReleases};
use hub_releases::facts::{Application, Cluster, Clusters, Flag, Union, Version, places};
use hub_releases::policy::Stage;
use proto_model::verdict::KEPT_OBJECTS_MAX;
use proto_model::{Health, Identity};

use super::scene::Scene;
use crate::facts::{Bundle, BundleId, Entries, Pairs, Status, is_content};

/// One bundle's part of a move, in one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) bundle: BundleId,
    pub(crate) cluster: Cluster,
    pub(crate) version: Version,
    pub(crate) is_back: bool,
    /// `None` removes the bundle.
    pub(crate) to: Option<Pair>,
    pub(crate) removals: Arc<Removals>,
    /// The objects that leave the bundle and stay in the cluster.
    pub(crate) transfers: Vec<Transfer>,
    pub(crate) doubt: Option<Doubt>,
    pub(crate) state: State,
}

#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) object: Identity,
    pub(crate) owner: BundleId,
    /// The owner has no entry with it yet.
    pub(crate) is_awaited: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Free,
    /// It needs an approval, because of these limits or a doubt.
    Held(Vec<Limit>),
    /// Another application has to move first.
    Postponed,
    /// A body is missing, so its deletions are unknown.
    Unknown,
}

/// Why objects that seem to be deleted may only have moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// A part of the source's head is defective, or not rendered yet.
    Unrendered,
    /// This bundle has no content for the cluster.
    Withheld(String),
}

/// A place of the cluster, and its version after the move.
#[derive(Clone, Copy)]
struct Leg {
    place: Cluster,
    stage: Stage,
    version: Version,
    is_back: bool,
}

impl Step {
    /// Whether the application's other bundles must wait too. A rollback goes on beside a bundle that it may not remove.
    pub(crate) fn holds_move(&self) -> bool {
        match self.state {
            State::Free | State::Postponed => false,
            State::Held(_) => !self.is_back || self.to.is_some(),
            State::Unknown => true,
        }
    }
}

/// The pair of each of an application's bundles in one cluster, after a move.
type Destination = BTreeMap<BundleId, Pair>;

impl Scene<'_> {
    /// Those of the places in which a move to the version can delete something that counts. It looks at no single cluster.
    pub(crate) fn may_lose(self, app: &Application, version: Version, among: &Clusters) -> Clusters {
        let (none, clusters) = (Pairs::default(), places::clusters_of(among));
        let losing = self.delivery.members(app.id).flat_map(|(_, bundle)| {
            let goal = bundle.goals.get(&version.content).unwrap_or(&none);
            let parts = bundle.entries.values().flat_map(|entries| entries.released.crossed(goal, &clusters));
            let risky = parts.filter(|(from, to, _)| {
                self.library.removals(*from, *to).is_none_or(|removals| {
                    removals.may_delete_wanted() || removals.is_protected(&bundle.spec.guard) || to.is_none()
                })
            });
            Vec::from_iter(risky.map(|(.., clusters)| clusters))
        });
        places::within(among, &losing.union()) | Clusters::from_iter(places::extra(among))
    }

    /// The steps from a cluster's entries to what the rules have for it, or would have if one place moved to a version.
    pub(crate) fn steps(
        self,
        app: &Application,
        cluster: Cluster,
        assumed: Option<(Cluster, Version, bool)>,
    ) -> Vec<Step> {
        let legs = self.legs(app, cluster, assumed);
        let with_goal =
            |bundle: &Bundle| legs.iter().find_map(|leg| Some((*leg, bundle.goal(leg.version.content, leg.place)?)));
        let destination: Destination =
            self.delivery.members(app.id).filter_map(|(id, bundle)| Some((id, with_goal(bundle)?.1))).collect();
        let steps = self.delivery.members(app.id).filter_map(|(id, bundle)| {
            let to = destination.get(&id).copied();
            let running = bundle.running(cluster).map(|(_, entries)| entries);
            if bundle.released(cluster) == to && running.is_none_or(|entries| !entries.has(cluster, Status::CutOff)) {
                return None;
            }
            let in_stage = || legs.iter().find(|leg| leg.stage == bundle.spec.stage()).or(legs.first()).copied();
            let (version, is_back) = with_goal(bundle)
                .map(|(leg, _)| leg)
                .or_else(in_stage)
                .map(|leg| (leg.version, leg.is_back))
                .unwrap_or_default();
            let mut step = Step {
                bundle: id,
                cluster,
                version,
                is_back,
                to,
                removals: Arc::default(),
                transfers: Vec::new(),
                doubt: None,
                state: State::Free,
            };
            let is_known = to.is_none_or(|to| is_content(&to.variant))
                && running.is_none_or(|entries| self.find_removals(app, entries, &destination, &mut step).is_some());
            if !is_known {
                step.state = State::Unknown;
            }
            Some(step)
        });
        steps.collect()
    }

    fn legs(self, app: &Application, cluster: Cluster, assumed: Option<(Cluster, Version, bool)>) -> Vec<Leg> {
        if self.now.leaving.contains(cluster) {
            return Vec::new();
        }
        let own = &app.deployments;
        let legs = own.stage.iter().filter_map(|(stage, all)| {
            let place = places::find(all, cluster)?;
            let (version, is_back) = match assumed {
                Some((moving, version, is_back)) if moving == place => (version, is_back),
                _ => (
                    own.runs.key_of(place).copied().unwrap_or_default(),
                    own.flags.get(&Flag::Returned).contains(place),
                ),
            };
            Some(Leg { place, stage: *stage, version, is_back })
        });
        legs.collect()
    }

    /// Fails while a body is missing.
    fn find_removals(
        self,
        app: &Application,
        entries: &Entries,
        destination: &Destination,
        step: &mut Step,
    ) -> Option<()> {
        let cluster = step.cluster;
        if self.now.orphaning.contains(cluster) {
            step.removals = Arc::new(Removals { orphans: true, ..Removals::default() });
            return Some(());
        }
        let from = entries.pair(cluster)?;
        if step.to.is_some()
            && self.library.removals(from.variant, step.to.map(|to| to.variant)).is_some_and(|plain| plain.is_empty())
        {
            return Some(());
        }
        let before = self.objects(entries, cluster)?;
        let after = match step.to {
            Some(to) => Some(self.library.identities(to)?),
            None => None,
        };
        let leaving = before
            .objects
            .keys()
            .filter(|object| after.as_ref().is_none_or(|after| !after.objects.contains_key(object)));
        step.transfers = self.transfers(step, Vec::from_iter(leaving), destination);
        let mut transferred = BTreeMap::<String, Vec<Identity>>::new();
        for Transfer { object, owner, .. } in &step.transfers {
            transferred.entry(self.delivery.bundles[owner].spec.name.clone()).or_default().push(object.clone());
        }
        let removals = Removals::with_transfers(&before, after.as_deref(), transferred, BTreeSet::new());
        step.removals = Arc::new(self.corrected(app, step, entries, removals));
        step.doubt = if step.removals.may_delete_wanted() { self.doubt(step) } else { None };
        if self.must_wait(step, entries, destination) {
            step.state = State::Postponed;
        }
        Some(())
    }

    fn transfers(self, step: &Step, mut leaving: Vec<&Identity>, destination: &Destination) -> Vec<Transfer> {
        let own = &self.delivery.bundles[&step.bundle];
        let is_sibling = |other: &Bundle| other.spec.home.map(|home| home.app) == own.spec.home.map(|home| home.app);
        let mut transfers = Vec::new();
        for is_awaited in [false, true] {
            for (id, other) in &self.delivery.bundles {
                let objects = match (is_awaited, is_sibling(other)) {
                    _ if leaving.is_empty() => break,
                    (false, true) => destination.get(id).and_then(|pair| self.library.identities(*pair)),
                    (false, false) => self.assigned(other, step.cluster),
                    (true, _) if self.now.leaving.contains(step.cluster) => None,
                    (true, _) => self.wanted(other, step.cluster),
                };
                let Some(objects) = objects else { continue };
                let has = |object: &mut &Identity| {
                    objects.objects.contains_key(object) && (*id != step.bundle || own.taken_over.contains_key(*object))
                };
                transfers.extend(leaving.extract_if(.., has).map(|object| Transfer {
                    object: object.clone(),
                    owner: *id,
                    is_awaited,
                }));
            }
        }
        transfers
    }

    /// Applies what is known of the cluster: its CRDs, its Jobs and the releases that it has skipped.
    fn corrected(self, app: &Application, step: &Step, entries: &Entries, mut removals: Removals) -> Removals {
        if !removals.in_other_namespace.is_empty() {
            let lists =
                Vec::from_iter(self.delivery.bundles.values().filter_map(|bundle| self.assigned(bundle, step.cluster)));
            let kinds = lists.iter().flat_map(|list| list.crds.values()).filter_map(|crd| crd.cluster_scoped_kind());
            removals = removals.without_cluster_scoped(&kinds.collect());
        }
        // A bundle is not Healthy while one of its Jobs runs.
        if entries.has_pruned(step.cluster) && entries.has(step.cluster, Status::Health(Health::Healthy)) {
            removals = removals.with_finished_jobs().unwrap_or(removals);
        }
        if !removals.objects.is_empty() {
            removals =
                removals.after_skipping(&self.skipped(app, step, entries), step.to.is_none()).unwrap_or(removals);
        }
        // In a rollback, the spoke leaves such CRDs as they are.
        if step.is_back {
            removals.dropped_fields.clear();
        }
        removals
    }

    /// The releases since the last one that has what the cluster runs.
    fn skipped(self, app: &Application, step: &Step, entries: &Entries) -> SkippedReleases {
        let bundle = &self.delivery.bundles[&step.bundle];
        let stage = app.deployments.stage.get(&bundle.spec.stage());
        // A cluster that has changed stages has skipped nothing of its former one.
        let Some(place) = places::find(stage, step.cluster) else {
            return SkippedReleases::default();
        };
        let running = entries.released.get(step.cluster);
        let mut skipped = SkippedReleases::default();
        let mut expected = app.releases.next_number();
        for release in app.releases.iter().rev() {
            skipped.has_gap |= release.number + 1 != expected;
            expected = release.number;
            match bundle.goal(release.content, place) {
                goal if goal == running => {
                    skipped.has_unrendered_keep = bundle.spec.unrendered_keep > release.commit;
                    return skipped;
                }
                Some(goal) => match self.skipped_objects(goal, running) {
                    Some(objects) => skipped.releases.push(objects),
                    None => skipped.has_gap = true,
                },
                None => {}
            }
        }
        SkippedReleases { has_gap: true, ..skipped }
    }

    /// The cluster's objects have the names that its own variables gave them.
    fn skipped_objects(self, goal: Pair, running: Option<Pair>) -> Option<Arc<Identities>> {
        self.library.identities(Pair { variant: goal.variant, ..running? }).or_else(|| self.library.identities(goal))
    }

    fn doubt(self, step: &Step) -> Option<Doubt> {
        let spec = &self.delivery.bundles[&step.bundle].spec;
        let gap = self.delivery.sources.get(spec.source()).and_then(|source| source.gap.as_ref());
        if gap.is_some_and(|gap| gap.clusters.contains(step.cluster)) {
            return Some(Doubt::Unrendered);
        }
        let mut others = self
            .delivery
            .bundles
            .values()
            .filter(|other| other.spec.source() == spec.source() && other.spec.name != spec.name);
        let withheld =
            others.find(|other| other.wanted.get(step.cluster).is_some_and(|pair| !is_content(&pair.variant)));
        withheld.map(|other| Doubt::Withheld(other.spec.name.clone()))
    }

    /// A spoke orphans what a removed bundle keeps, and stops a bundle whose dependency is gone.
    fn must_wait(self, step: &Step, entries: &Entries, destination: &Destination) -> bool {
        let awaited = step.transfers.iter().filter(|transfer| transfer.is_awaited).count();
        if step.to.is_some() {
            return awaited + entries.permit(step.cluster).keep.len() > KEPT_OBJECTS_MAX;
        }
        let bundle = &self.delivery.bundles[&step.bundle];
        let kept = entries.permit(step.cluster).keep;
        let keeps_for_others =
            self.transfers(step, kept.iter().collect(), destination).iter().any(|transfer| transfer.is_awaited);
        let is_succeeded = step.transfers.iter().any(|transfer| destination.contains_key(&transfer.owner));
        let mut others = self.delivery.bundles.iter().filter_map(|(id, other)| {
            let is_sibling = other.spec.home.map(|home| home.app) == bundle.spec.home.map(|home| home.app);
            let pair =
                if is_sibling { *destination.get(id)? } else { other.running(step.cluster)?.1.pair(step.cluster)? };
            self.library.variant(&pair.variant)
        });
        let names_it = |name: &String| self.delivery.names.get(name) == Some(&step.bundle);
        let is_needed = others.any(|other| other.meta.depends_on.iter().any(|own| names_it(&own.bundle)))
            || self.delivery.departing_dependent(step.bundle, step.cluster).is_some();
        awaited > 0 || keeps_for_others || !is_succeeded && is_needed
    }
}
