//! Gives the bundles the goals of a published commit.
//!
//! | the commit | the bundle |
//! |---|---|
//! | changes `web` | gets the staged goal; `rollouts::supersede` starts or queues its rollout |
//! | changes `web-prod`, a later stage | gets a candidate for promotion |
//! | adds a cluster | gets the goal that it had, amended by the staged parts |
//! | no longer declares `mailer` | gets an empty goal, and is dropped once no cluster has it |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::feature::Feature;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::backfill::GoalId;
use crate::state::command::{BundleHead, GoalPart, Publish};
use crate::state::delivery::DeliveryHandler;
use crate::state::sources::staging::AcceptedPublish;
use crate::state::{Bundle, Column, Delivery, Refused, Staged};

impl Bundle {
    /// The goal of the last publish; `None` if it is unknown, as after a hub recovery.
    #[must_use]
    pub fn published_goal(&self) -> Option<&Column<u32>> {
        match self.stage.as_deref().filter(|stage| stage.from.is_some()) {
            _ if !self.declared => None,
            Some(stage) => Some(&stage.latest()?.goal),
            None => (!self.stale).then(|| self.wanted().0),
        }
    }
}

impl Delivery {
    /// Records each cluster's variant in the bundle's newest release.
    pub(super) fn list_goal_in_release(&self, bundle: &mut Bundle) {
        if let Some(release) = bundle.releases.back_mut() {
            let targeted: RoaringBitmap = bundle.goal.keys().copied().collect();
            release.clusters.values_mut().for_each(|clusters| clusters.0 -= &targeted);
            for (cluster, pair) in &bundle.goal {
                let Some(pair) = self.pairs.pair(*pair) else { continue };
                release.variants.insert(pair.variant);
                release.clusters.entry(pair.variant).or_default().0.insert(*cluster);
            }
        }
    }
}

impl DeliveryHandler<'_> {
    pub(in crate::state) fn publish(&mut self, publish: &Publish, accepted: &AcceptedPublish) -> Result<(), Refused> {
        let AcceptedPublish { staged, is_rewritten } = accepted;
        let before = self.delivery.bundles.clone();
        self.publish_goals(publish, staged, *is_rewritten)?;
        self.withdraw_removed_commits(&publish.source, &publish.push.removed);
        for head in staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles) {
            before.get(&head.bundle).into_iter().for_each(|before| self.follow_relabels(head, before));
            if head.is_settings_only {
                self.store_settings(head);
                continue;
            }
            self.record_behind(&head.bundle, before.get(&head.bundle).map(|bundle| &**bundle), &publish.commit);
        }
        Ok(())
    }

    fn store_settings(&mut self, head: &BundleHead) {
        let Some(bundle) = self.delivery.bundles.get_mut(&head.bundle).map(Arc::make_mut) else { return };
        bundle.depends_on.clone_from(&head.depends_on);
        bundle.keeps_stuck_pods = head.keeps_stuck_pods;
        self.record_overrides(&head.bundle, &head.overrides, None);
    }

    fn publish_goals(&mut self, publish: &Publish, staged: &Staged, is_rewritten: bool) -> Result<(), Refused> {
        let listed = || staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles);
        let all = || listed().filter(|head| !head.is_settings_only);
        let heads = || all().filter(|head| head.sets_goal());
        let kept = all().map(|head| Ok((&head.bundle, (head, self.kept_goal(head)?))));
        let (kept, mut stages): (BTreeMap<_, _>, BTreeMap<_, _>) =
            kept.collect::<Result<Vec<_>, Refused>>()?.into_iter().partition(|(_, (head, _))| head.sets_goal());
        let gone = || staged.heads.iter().flat_map(|part| &part.gone).chain(&publish.gone);
        let names = || heads().map(|head| &head.bundle).chain(gone());
        staged.parts.iter().for_each(|part| self.welcome_back(part));
        let heads_before: Vec<_> = all()
            .map(|head| self.delivery.bundles.get(&head.bundle).map(|bundle| bundle.latest_goal().clone()))
            .collect();
        let withdrawn: Vec<_> = all().map(|head| self.delivery.withdrawn_before_rename(head)).collect();
        all().for_each(|head| self.inherit_history(head, &publish.commit));
        let before: Vec<_> = names().map(|name| self.delivery.bundles.get(name).map(Arc::clone)).collect();
        kept.into_values().for_each(|(head, goal)| self.begin_goal(head, goal, &publish.commit));
        gone().for_each(|name| self.undeclare(name, &publish.commit));
        // A cluster's removal may have started after the goals were computed.
        let staying = self
            .membership
            .clusters()
            .values()
            .filter(|known| known.leaving.is_none())
            .map(|known| known.number)
            .collect();
        for part in &staged.parts {
            match stages.get_mut(&part.bundle) {
                Some((_, goal)) => self.read_part(part, &staying, goal)?,
                None => self.add_goals(part, &staying)?,
            }
        }
        for (head, before) in heads().zip(&before).filter(|(head, _)| head.amends_without.is_some()) {
            if before.as_ref().is_none_or(|before| before.release != head.release) {
                let mut bundle = self.delivery.bundle_or_new(&head.bundle);
                self.delivery.list_goal_in_release(&mut bundle);
                self.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
            }
        }
        heads().filter(|head| !head.chart.is_empty()).for_each(|head| self.record_charts(head));
        for ((head, clusters), before) in all().zip(&withdrawn).zip(&heads_before) {
            let candidate = stages.get(&head.bundle).map(|(_, goal)| goal);
            self.reject_renamed(&head.bundle, clusters, candidate);
            self.record_head(head, before.as_ref(), candidate, &publish.commit);
            if let Some(before) = before.as_ref().filter(|_| head.is_rerendering) {
                self.follow_rendering(&head.bundle, before, candidate, &publish.commit);
            }
        }
        let rerendered = BTreeSet::from_iter(heads().filter(|head| head.is_rerendering).map(|head| &head.bundle));
        for (name, before) in names().zip(&before) {
            self.handle_new_goal(name, before.as_deref(), &publish.commit, rerendered.contains(name));
            if is_rewritten {
                self.withdraw_force_pushed(name);
            }
            self.tidy_bundle(name);
        }
        self.publish_stages(publish, &Vec::from_iter(stages.into_values()), is_rewritten);
        self.replace_outdated_rollouts(&publish.source);
        self.forget_lost();
        self.sweep();
        Ok(())
    }

    fn undeclare(&mut self, name: &str, commit: &str) {
        let mut bundle = self.delivery.bundle_or_new(name);
        bundle.declared = false;
        bundle.stage = None;
        bundle.stale = false;
        bundle.goal.clear();
        bundle.record_release(Digest::default(), commit, self.header.at_unix_millis());
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
    }

    /// `candidate` is the goal of a later stage.
    fn record_head(
        &mut self,
        head: &BundleHead,
        before: Option<&Column<u32>>,
        candidate: Option<&Column<u32>>,
        commit: &str,
    ) {
        if head.is_held {
            return;
        }
        let goal = candidate.or_else(|| Some(&self.delivery.bundles.get(&head.bundle)?.goal));
        let changed_by = (goal != before).then_some(commit);
        self.record_overrides(&head.bundle, &head.overrides, changed_by);
        let Some(before) = before else { return };
        let mut bundle = self.delivery.bundle_or_new(&head.bundle);
        let now = candidate.unwrap_or(&bundle.goal).clone();
        self.record_change(&head.bundle, &mut bundle, [before, &now], commit, &head.image_policies);
        self.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
    }

    /// The goal that a bundle's staged parts are added to.
    fn kept_goal(&self, head: &BundleHead) -> Result<Column<u32>, Refused> {
        let Some(removed) = &head.amends_without else { return Ok(Column::new()) };
        let goal = self.delivery.bundles.get(&head.bundle).and_then(|bundle| bundle.published_goal());
        let mut goal = goal.cloned().ok_or_else(|| {
            Refused::Invalid(format!("bundle {} has no goal to amend; the commit will be published again", head.bundle))
        })?;
        for cluster in &removed.0 {
            goal.remove(&cluster);
        }
        Ok(goal)
    }

    /// Resets a bundle's goal to `kept`, which the staged parts then fill in.
    fn begin_goal(&mut self, head: &BundleHead, kept: Column<u32>, commit: &str) {
        let mut bundle = self.delivery.bundle_or_new(&head.bundle);
        bundle.goal = kept;
        bundle.declared = true;
        bundle.set_role(head);
        bundle.has_late_checks |= head.has_late_checks;
        bundle.stale = false;
        bundle.path.clone_from(&head.path);
        bundle.goal_guard = head.guard.clone();
        bundle.policy.clone_from(&head.policy);
        bundle.site_dependencies.clone_from(&head.site_dependencies);
        bundle.depends_on.clone_from(&head.depends_on);
        bundle.keeps_stuck_pods = head.keeps_stuck_pods;
        if bundle.releases.is_empty() {
            bundle.guard = head.guard.clone();
        }
        bundle.record_release(head.release, commit, self.header.at_unix_millis());
        self.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
    }

    fn read_part(&mut self, part: &GoalPart, staying: &RoaringBitmap, goal: &mut Column<u32>) -> Result<(), Refused> {
        let pairs: Vec<u32> = part.pairs.iter().map(|pair| self.delivery.pairs.intern(*pair)).collect();
        // The bodies of a pair are stored before it is published, so it is no longer lost.
        for pair in &part.pairs {
            self.delivery.lost.remove(pair);
        }
        for (cluster, index) in &part.clusters {
            let pair = usize::try_from(*index).ok().and_then(|index| pairs.get(index));
            let pair = pair.ok_or_else(|| {
                Refused::Invalid(format!("the goal of bundle {} refers to unknown pair {index}", part.bundle))
            })?;
            if staying.contains(*cluster) {
                goal.insert(*cluster, *pair);
            }
        }
        Ok(())
    }

    fn add_goals(&mut self, part: &GoalPart, staying: &RoaringBitmap) -> Result<(), Refused> {
        let mut bundle = self.delivery.bundle_or_new(&part.bundle);
        self.read_part(part, staying, &mut bundle.goal)?;
        if let Some(release) = bundle.releases.back_mut() {
            release.variants.extend(part.pairs.iter().map(|pair| pair.variant));
            // The same release can be published again for a different set of clusters.
            let listed: RoaringBitmap = part.clusters.iter().map(|(cluster, _)| *cluster).collect();
            release.clusters.values_mut().for_each(|clusters| clusters.0 -= &listed);
            for (cluster, index) in &part.clusters {
                let pair = usize::try_from(*index).ok().and_then(|index| part.pairs.get(index));
                let variant = pair.map(|pair| pair.variant).unwrap_or_default();
                release.clusters.entry(variant).or_default().0.insert(*cluster);
            }
        }
        self.delivery.bundles.insert(part.bundle.clone(), Arc::new(bundle));
        Ok(())
    }

    /// Gives new clusters the last completed revision that is still in the branch, if there is one.
    fn withdraw_removed_commits(&mut self, source: &str, commits: &BTreeSet<String>) {
        let is_own = |name: &str| !commits.is_empty() && name.split('/').next() == Some(source);
        for (name, known) in self.delivery.bundles.clone().iter().filter(|(name, _)| is_own(name)) {
            let removed = known.revisions.completed().take_while(|revision| commits.contains(&revision.commit));
            let removed = Vec::from_iter(removed.map(|revision| revision.id));
            let is_replaced =
                |cluster: u32| known.proven.contains_key(&cluster) && known.latest_goal().contains_key(&cluster);
            if removed.is_empty() || !known.proven.changed_keys(known.latest_goal()).any(is_replaced) {
                continue;
            }
            let mut bundle = Bundle::clone(known);
            removed.into_iter().for_each(|id| bundle.unmark_completed(id));
            let kept = bundle.revisions.completed().next().map(|revision| GoalId::Revision(revision.id));
            let pairs = kept.map(|id| self.delivery.retained_pairs(&bundle, id)).unwrap_or_default();
            bundle.proven =
                pairs.into_iter().map(|(cluster, pair)| (cluster, self.delivery.pairs.intern(pair))).collect();
            // An observer would apply the removed commit when it stops observing, so it gets the proven one too.
            let has_removed =
                |cluster: &u32| bundle.assigned.get(cluster) == known.proven.get(cluster) && !bundle.has_goal(*cluster);
            let observers = known.assigned.keys().copied().filter(|cluster| self.membership.is_observing(*cluster));
            bundle.missed.0 = observers.filter(has_removed).collect();
            self.delivery.update_exemptions(&mut bundle);
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        }
    }

    /// Keeps the goals from before a force-push from reaching more clusters. Call it once the bundle has the new one.
    pub(super) fn withdraw_force_pushed(&mut self, name: &str) {
        let Some(known) = self.delivery.bundles.get(name).filter(|_| self.header.supports(Feature::Guarantees)) else {
            return;
        };
        let mut bundle = Bundle::clone(known);
        bundle.missed.0 -= known.proven.changed_keys(known.latest_goal()).collect::<RoaringBitmap>();
        if bundle.promoted_from().is_some() {
            bundle.mark_force_pushed();
        } else if !bundle.is_rolling_back() {
            self.start_queued(&mut bundle);
        }
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
    }
}
