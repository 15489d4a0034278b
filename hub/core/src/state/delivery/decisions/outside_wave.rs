//! Applies the rule of `target` to the clusters whose wave has not begun: new, replaced, returning and relabelled ones.
//!
//! Example: release 1 has completed. Release 2 has passed the shops, and was waiting for the data centre's approval when
//! release 3 replaced it. That is in the lab now.
//!
//! | cluster | gets |
//! |---|---|
//! | a new shop, or one that was offline during release 2 | 2 |
//! | a shop that release 2 cut off, and that was replaced | 1 |
//! | a new data centre | 1 |

use std::collections::BTreeMap;

use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::{Approval, RolloutPolicySpec};
use hub_desired::waves::{GroupMembers, Preferences, WaveGroup, WaveIndex, title};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::standing::Standings;
use super::target::is_ruled_out;
use crate::state::delivery::DeliveryView;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Revision, RolloutRecord};

/// A revision that has passed some waves, and was replaced before it completed.
pub(in crate::state::delivery) struct PartlyPassed<'a> {
    pub(in crate::state::delivery) revision: &'a Revision,
    rollout: &'a RolloutRecord,
}

impl<'a> PartlyPassed<'a> {
    /// `None` unless the revision's last rollout was replaced after its first wave.
    pub(super) fn of(bundle: &'a Bundle, standings: &Standings, revision: &'a Revision) -> Option<Self> {
        let is_own = |record: &&RolloutRecord| record.revision == Some(revision.id) && !record.is_rollback;
        let rollout = bundle.past.rollouts.iter().rfind(is_own)?;
        (rollout.state != State::Done && standings.is_offered(&revision.id)).then_some(Self { revision, rollout })
    }

    /// The clusters that have come to the bundle since, and that are in a wave which it has passed.
    pub(super) fn passed_newcomers(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> RoaringBitmap {
        let Some(policy) = bundle.rollout.as_ref().map(|rollout| &rollout.policy) else { return RoaringBitmap::new() };
        let began = self.rollout.waves.first().map_or(u64::MAX, |wave| wave.began_unix_millis);
        let mut walk = view.delivery.walk_revisions(bundle);
        walk.step_back_to(&self.revision.id);
        let clusters = bundle.assigned().key_set() | bundle.goals.wanted().0.key_set();
        let known = || clusters.iter().filter_map(|cluster| view.membership.by_number(cluster));
        let newcomers = known().filter(|(_, one)| one.since_unix_millis > began || !walk.has_cluster(one.number));
        let newcomers = newcomers.map(|(_, one)| one.number).collect::<RoaringBitmap>() - &self.rollout.reached.0;
        if newcomers.is_empty() {
            return newcomers;
        }
        let mut index = WaveIndex::default();
        known().for_each(|(name, one)| index.insert(one.number, name, &one.labels()));
        // A wave with `take` chose its clusters without them.
        let preferences = Preferences { deferred: newcomers.clone(), ..Preferences::default() };
        let is_chosen =
            |group: &WaveGroup| policy.waves.get(group.wave as usize).is_some_and(|wave| wave.take.is_some());
        let groups = index.groups(policy, &clusters, &preferences).into_iter();
        let passed = groups.filter(|(group, members)| !is_chosen(group) && self.has_passed(policy, group, members));
        passed.fold(RoaringBitmap::new(), |all, (_, members)| all | members) & newcomers
    }

    /// Whether it has passed a group's clusters, with the approvals that the policy asks for now.
    fn has_passed(&self, policy: &RolloutPolicySpec, group: &WaveGroup, members: &RoaringBitmap) -> bool {
        let ended = self.rollout.waves.split_last().map(|(_, ended)| ended).unwrap_or_default();
        let Some(own) = ended.iter().position(|wave| wave.title == title(policy, group)) else { return false };
        let passed = || ended.iter().take(own + 1);
        let has_approval = |approval: &Approval| match approval.approvers() {
            Some(required) => passed().any(|wave| wave.approvers.len() >= required.count as usize),
            None => *approval == Approval::None || passed().any(|wave| wave.approved.is_some()),
        };
        let mut gates = policy.waves.iter().take(group.wave as usize + 1);
        !self.rollout.reached.0.is_disjoint(members) && gates.all(|wave| has_approval(&wave.approval))
    }
}

/// Such a bundle's releases must fit those of other bundles, so only a completed one counts.
fn is_linked(bundle: &Bundle) -> bool {
    let declared = &bundle.declaration;
    !declared.depends_on.is_empty()
        || !declared.site_dependencies.is_empty()
        || !bundle.past.transfers.is_empty()
        || bundle.goals.promoted_from().is_some()
}

/// Those since the last completed revision that are not withdrawn, newest first.
pub(in crate::state::delivery) fn partly_passed<'a>(
    view: &DeliveryView<'_>,
    bundle: &'a Bundle,
) -> Vec<PartlyPassed<'a>> {
    let was_replaced = bundle.past.rollouts.iter().any(|record| record.state != State::Done && record.waves.len() > 1);
    if !was_replaced || is_linked(bundle) || bundle.goals.stale || bundle.is_rolling_back() {
        return Vec::new();
    }
    let (standings, revisions) = (Standings::of(view, bundle), &bundle.past.revisions);
    let id_of = |revision: Option<&Revision>| revision.map(|revision| revision.id);
    let (current, completed) = (id_of(bundle.current_revision()), id_of(revisions.completed().next()));
    let since_completed = revisions.iter().rev().take_while(|revision| Some(revision.id) != completed);
    let earlier = since_completed.skip_while(|revision| Some(revision.id) != current).skip(1);
    let is_in_git = |one: &PartlyPassed<'_>| {
        !one.revision.is_force_pushed && bundle.past.changes.was_taken_back(&one.revision.commit) != Some(true)
    };
    earlier.filter_map(|revision| PartlyPassed::of(bundle, &standings, revision)).filter(is_in_git).collect()
}

impl DeliveryView<'_> {
    /// Leaves out the clusters that have their target, have none, or still wait for its backfill.
    pub(in crate::state) fn targets_outside_wave(
        &self,
        bundle: &Bundle,
        groups: &GroupMembers,
        clusters: &RoaringBitmap,
    ) -> BTreeMap<ClusterId, Pair> {
        let Some(rollout) = bundle.rollout.as_ref().filter(|_| !clusters.is_empty()) else { return BTreeMap::new() };
        let new: RoaringBitmap = clusters.iter().filter(|cluster| !bundle.assigned().contains_key(cluster)).collect();
        let renamed = |cluster: ClusterId| {
            Some((cluster, self.delivery.pair_of(bundle.past.before_rename.get(&cluster).copied())?))
        };
        let installs = if bundle.proofs.proven.is_empty() {
            BTreeMap::from_iter(new.iter().filter_map(renamed))
        } else {
            BTreeMap::from_iter(self.delivery.first_installs(bundle, &new))
        };
        let passed = partly_passed(self, bundle);
        let mut targets = BTreeMap::new();
        for (group, members) in groups.iter().filter(|(_, members)| !members.is_disjoint(clusters)) {
            let cleared = Vec::from_iter(passed.iter().filter(|one| one.has_passed(&rollout.policy, group, members)));
            for cluster in members & clusters {
                let target = match self.delivery.assigned(bundle, cluster) {
                    Some(assigned) => self.catch_up(bundle, &passed, cluster, assigned),
                    None => self.first_install(bundle, &cleared, cluster, installs.get(&cluster).copied()),
                };
                targets.extend(target.map(|pair| (cluster, pair)));
            }
        }
        targets
    }

    /// `proven` is the cluster's content of the last completed revision, if it may have that.
    fn first_install(
        &self,
        bundle: &Bundle,
        cleared: &[&PartlyPassed<'_>],
        cluster: ClusterId,
        proven: Option<Pair>,
    ) -> Option<Pair> {
        let is_good = |pair: &Pair| !is_ruled_out(self.delivery, bundle, cluster, *pair);
        for one in cleared {
            match self.content(bundle, &one.revision.id, cluster) {
                None if !bundle.proofs.proven.contains_key(&cluster) => return None,
                Some(pair) if is_good(&pair) => return Some(pair),
                _ => {}
            }
        }
        if proven.is_some_and(|pair| is_good(&pair)) || !bundle.proofs.track_record.was_replaced_after_revert(cluster) {
            return proven.filter(is_good);
        }
        let standings = Standings::of(self, bundle);
        let completed = bundle.past.revisions.completed().filter(|revision| standings.offers(&revision.id, cluster));
        completed.filter_map(|revision| self.content(bundle, &revision.id, cluster)).find(is_good)
    }

    /// Never anything older than `assigned`.
    fn catch_up(
        &self,
        bundle: &Bundle,
        passed: &[PartlyPassed<'_>],
        cluster: ClusterId,
        assigned: Pair,
    ) -> Option<Pair> {
        let is_good = |pair: &Pair| !is_ruled_out(self.delivery, bundle, cluster, *pair);
        let reached = passed.iter().filter(|one| one.rollout.reached.contains(cluster));
        let contents = reached.filter_map(|one| self.content(bundle, &one.revision.id, cluster));
        let proven = self.delivery.pair_of(bundle.proofs.proven.get(&cluster).copied());
        contents.chain(proven).take_while(|pair| *pair != assigned).find(is_good)
    }

    /// A cluster's content in a revision.
    pub(in crate::state::delivery) fn content(&self, bundle: &Bundle, id: &Digest, cluster: ClusterId) -> Option<Pair> {
        let mut contents = bundle.past.revisions.iter().zip(self.delivery.contents_of(bundle, cluster));
        let (pair, _) = contents.find(|(revision, _)| revision.id == *id)?.1?;
        (!pair.is_withheld()).then_some(pair)
    }
}
