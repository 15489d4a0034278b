//! The deletion guard: holds the steps that delete too much, until a person approves them.
//!
//! A rollback is never held for an object. It leaves that in place, and a person can approve its deletion later.

use std::sync::Arc;

use hub_desired::removals::{BundleGuard, Limit, UnapprovedMove, fleet_allowance};
use hub_desired::source::catalog::Guard;
use hub_releases::facts::{Application, Cluster, Union};
use proto_model::verdict::KEPT_OBJECTS_MAX;

use super::scene::Scene;
use super::steps::{State, Step};
use crate::facts::{Bundle, Consent};

impl Scene<'_> {
    /// The steps count together towards the limits for emptied clusters and for the fleet.
    pub(crate) fn guard(self, app: &Application, steps: &mut [Step]) {
        let is_checked = |step: &Step| {
            matches!(step.state, State::Free | State::Postponed)
                && !step.removals.is_empty()
                && self.consent(step).is_none()
        };
        let fleet =
            self.fleet_limit(steps.iter().filter(|step| is_checked(step)).map(|step| step.removals.counted).sum());
        for (id, bundle) in self.delivery.members(app.id) {
            let own = Vec::from_iter(steps.iter_mut().filter(|step| step.bundle == id && is_checked(step)));
            if own.is_empty() {
                continue;
            }
            // A commit that loosens the guard cannot use that itself.
            let finished = app.last_finished(bundle.spec.stage()).map(|number| app.releases[number].version());
            let earlier = &self.delivery.spec_in(app.id, finished.unwrap_or_default(), id).guard;
            let recently_emptied = bundle.emptied.select(|hour| *hour > self.now.guard_window.after).len();
            let emptied = recently_emptied + own.iter().filter(|step| step.removals.empties).count() as u64;
            let clusters = bundle.assigned().len();
            for step in own {
                let recently_emptied = emptied - u64::from(step.removals.empties);
                let guard = BundleGuard {
                    own: earlier,
                    hub: &bundle.spec.guard,
                    clusters,
                    recently_emptied,
                    is_rolling_back: step.is_back,
                };
                self.check(step, guard, fleet.as_ref());
            }
        }
    }

    /// The approval that covers the step's deletions.
    pub(crate) fn consent(self, step: &Step) -> Option<Consent> {
        let approved = &self.delivery.bundles[&step.bundle].approved;
        if approved.is_empty() {
            return None;
        }
        let exact = Consent::new(step.version.content, &step.removals.objects);
        [exact, Consent { objects: None, ..exact }]
            .into_iter()
            .find(|consent| approved.get(consent).contains(step.cluster))
    }

    fn check(self, step: &mut Step, guard: BundleGuard<'_>, fleet: Option<&Limit>) {
        let original = Arc::clone(&step.removals);
        let can_spare = step.is_back && step.to.is_some() && !original.empties;
        for spares_all in [false, true] {
            if can_spare && self.exceeded(step, guard, fleet).is_some() {
                let protects = |object: &_, guard: &Guard| original.protects(object, guard);
                let sparing =
                    original.sparing(|object| spares_all || protects(object, guard.own) || protects(object, guard.hub));
                let running = self.delivery.bundles[&step.bundle].running(step.cluster);
                let kept =
                    running.map_or(0, |(_, entries)| entries.permit(step.cluster).keep.len()) + step.transfers.len();
                step.removals = if sparing.spared.len() + kept <= KEPT_OBJECTS_MAX {
                    Arc::new(sparing)
                } else {
                    Arc::clone(&original)
                };
            }
        }
        if let Some(limits) = self.exceeded(step, guard, fleet) {
            step.state = State::Held(limits);
        }
    }

    /// `None` if the step may go ahead. It can be held by its doubt alone.
    fn exceeded(self, step: &Step, guard: BundleGuard<'_>, fleet: Option<&Limit>) -> Option<Vec<Limit>> {
        let recently_deleted = self.recently_deleted(&self.delivery.bundles[&step.bundle], Some(step.cluster));
        let moves = [UnapprovedMove { cluster: step.cluster, removals: &step.removals, recently_deleted }];
        let mut limits = Vec::from_iter(guard.exceeded(&moves).flat_map(|(_, limits)| limits));
        // The release that a rollback restores ran without the bundle, so no mistake in Git is behind that.
        limits.retain(|limit| !(step.is_back && matches!(limit, Limit::EmptiedClusters { .. })));
        if step.removals.counted > 0 {
            limits.extend(fleet.cloned());
        }
        (!limits.is_empty() || step.doubt.is_some() && step.removals.may_delete_wanted()).then_some(limits)
    }

    /// In one cluster, or in all.
    fn recently_deleted(self, bundle: &Bundle, cluster: Option<Cluster>) -> u64 {
        let recent = bundle.deleted.iter().filter(|((hour, _), _)| *hour > self.now.guard_window.after);
        recent
            .map(|((_, count), clusters)| {
                count * cluster.map_or(clusters.len(), |cluster| clusters.contains(cluster).into())
            })
            .sum()
    }

    fn fleet_limit(self, now: u64) -> Option<Limit> {
        if now == 0 {
            return None;
        }
        let bundles = || self.delivery.bundles.values();
        let earlier = bundles().map(|bundle| self.recently_deleted(bundle, None)).sum();
        let clusters = bundles().map(|bundle| bundle.assigned()).union();
        let variants = bundles()
            .flat_map(|bundle| bundle.entries.values())
            .flat_map(|entries| entries.released.variants(&clusters));
        let objects = variants
            .filter_map(|(variant, own)| Some(self.library.variant(&variant)?.meta.objects.len() as u64 * own.len()));
        let allowed = fleet_allowance(&self.now.guard, objects.sum(), clusters.len());
        (earlier + now > allowed).then_some(Limit::FleetObjects { allowed, now, earlier })
    }
}
