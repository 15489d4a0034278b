//! The recent commits that changed a bundle at the head: who made each, and whether a later one took it back.
//!
//! | commit | goal | made by | fingerprint | reverted |
//! |---|---|---|---|---|
//! | A | `web:1`, `proxy:1` | a person | 0 | |
//! | B | `web:2`, `proxy:1` | the ImagePolicy `web` | 7 | |
//! | C | `web:2`, `proxy:2` | the ImagePolicy `proxy` | 4 | yes, by D |
//! | D | `web:2`, `proxy:1` | a person | 7 | |

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use imbl::ordmap::DiffItem;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::changed_content::{ChangedContent, ClusterChange};
use crate::limits::RELEASES_KEPT;
use crate::state::delivery::rollouts::turns::expire_approval_at_head;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::sources::Sources;
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId};

/// It decides what is stored.
const CHANGES_MAX: usize = 50;
/// A change of more clusters counts as one of all. The same holds for this number.
const LISTED_CLUSTERS_MAX: usize = 100;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GoalChanges {
    source: String,
    /// Oldest first.
    list: Vec<GoalChange>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GoalChange {
    commit: String,
    /// Empty unless the hub made it.
    image_policies: BTreeSet<String>,
    /// The sum of all changes so far. It is equal for equal goals, whichever clusters have come or gone in between.
    fingerprint: u64,
    is_reverted: bool,
    /// Whether that commit did not edit the bundle: the hub rendered it differently, or a new cluster got its values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_incidental: bool,
    /// Whether a force-push has removed that commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_force_pushed: bool,
    /// The clusters that it changed, if those are only a few of all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    only: Option<Bits>,
    /// Dropped once revisions have the same, or after [`RELEASES_KEPT`] more changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<Arc<ChangedContent>>,
    /// The clusters that still lacked it at the next change. Only without waves, where no rollout records who was reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    passed_over: Option<Bits>,
}

/// What is left of a change.
pub(super) enum ChangeRecord<'a> {
    Content(&'a ChangedContent),
    /// A revision of this commit may have the content.
    Commit(&'a str),
    /// It stands for all changes that have left the list.
    Forgotten,
}

/// A commit that changed two bundles.
pub(in crate::state::delivery) struct SharedChange<'a> {
    pub(in crate::state::delivery) commit: &'a str,
    /// Its index in the changes of each.
    pub(in crate::state::delivery) own: usize,
    pub(in crate::state::delivery) other: usize,
    pub(in crate::state::delivery) is_reverted_in_other: bool,
    only: [Option<&'a Bits>; 2],
}

impl SharedChange<'_> {
    pub(in crate::state::delivery) fn reaches(&self, cluster: ClusterId) -> bool {
        self.only.iter().flatten().all(|only| only.contains(cluster))
    }

    pub(in crate::state::delivery) fn within(&self, clusters: RoaringBitmap) -> RoaringBitmap {
        self.only.iter().flatten().fold(clusters, |clusters, only| clusters & &only.0)
    }
}

impl GoalChanges {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    #[must_use]
    pub fn last_commit(&self) -> Option<&str> {
        Some(&self.list.last()?.commit)
    }

    /// Whether a later commit took this one's change back; `None` if it did not change the bundle.
    #[must_use]
    pub fn was_taken_back(&self, commit: &str) -> Option<bool> {
        Some(self.list.iter().rfind(|change| change.commit == commit)?.is_reverted)
    }

    /// Whether this commit changed the bundle, and a force-push has removed it.
    #[must_use]
    pub fn was_force_pushed(&self, commit: &str) -> bool {
        self.list.iter().rfind(|change| change.commit == commit).is_some_and(|change| change.is_force_pushed)
    }

    pub(super) fn mark_force_pushed(&mut self, commits: &BTreeSet<String>) {
        self.list.iter_mut().for_each(|change| change.is_force_pushed |= commits.contains(&change.commit));
    }

    /// The first later commit that returned to this one's goal, as the revert of its revert does.
    #[must_use]
    pub fn reapplied_by(&self, commit: &str) -> Option<&str> {
        let mut changes = self.list.iter().skip_while(|change| change.commit != commit);
        let own = changes.next().filter(|own| !own.is_reverted)?;
        Some(&changes.find(|later| later.fingerprint == own.fingerprint)?.commit)
    }

    #[must_use]
    pub fn content(&self, commit: &str) -> Option<&ChangedContent> {
        self.list.iter().rfind(|change| change.commit == commit)?.content.as_deref()
    }

    /// The later commits that clusters were assigned without ever having had this one, as after a freeze.
    #[must_use]
    pub fn assigned_instead(&self, commit: &str) -> Vec<(&str, RoaringBitmap)> {
        let passed_over = |change: &GoalChange| change.passed_over.clone().unwrap_or_default().0;
        let mut changes = self.list.iter().skip_while(|change| change.commit != commit);
        let mut waiting = changes.next().map(passed_over).unwrap_or_default();
        let mut found = Vec::new();
        for later in changes {
            let assigned = &waiting - passed_over(later);
            waiting -= &assigned;
            found.extend((!assigned.is_empty()).then_some((&*later.commit, assigned)));
        }
        found
    }

    /// The changes that may affect a cluster, newest first.
    pub(super) fn records_for(&self, cluster: ClusterId) -> impl Iterator<Item = ChangeRecord<'_>> {
        let changes = self.list.iter().rev().filter(move |change| {
            !change.commit.is_empty() && change.only.as_ref().is_none_or(|only| only.contains(cluster))
        });
        let is_truncated = self.list.first().is_some_and(|oldest| !oldest.commit.is_empty());
        changes
            .map(|change| change.content.as_deref().map_or(ChangeRecord::Commit(&change.commit), ChangeRecord::Content))
            .chain(is_truncated.then_some(ChangeRecord::Forgotten))
    }

    pub(in crate::state::delivery) fn contents(&self) -> impl Iterator<Item = &ChangedContent> {
        self.list.iter().filter_map(|change| change.content.as_deref())
    }

    pub(in crate::state::delivery) fn drop_lost(&mut self, missing: &BTreeSet<Digest>) {
        for change in &mut self.list {
            change.content.take_if(|content| content.needs_any(missing));
        }
    }

    /// `retained` are the commits whose revisions outlast the next change.
    fn drop_needless_content(&mut self, retained: &BTreeSet<&str>) {
        let first_kept = self.list.len().saturating_sub(RELEASES_KEPT);
        let mut follows_revision = false;
        for (index, change) in self.list.iter_mut().enumerate() {
            let has_revision = change.commit.is_empty() || retained.contains(&*change.commit);
            change.content.take_if(|_| index < first_kept || has_revision && follows_revision);
            follows_revision = has_revision;
        }
    }

    /// The change before the last, if `head` made the last and so took it back.
    pub(super) fn commit_reverted_by(&self, head: &str) -> Option<&str> {
        let [before, last] = self.list.last_chunk()?;
        (before.is_reverted && last.commit == head).then_some(&before.commit)
    }

    /// The number of changes up to a commit.
    pub(in crate::state::delivery) fn position(&self, sources: &Sources, commit: &str) -> usize {
        self.list.iter().filter(|change| sources.commit_order(&self.source, &change.commit, commit).is_le()).count()
    }

    /// The index of the last change that a commit includes. The source may have forgotten that commit.
    pub(in crate::state::delivery) fn index_at(&self, sources: &Sources, commit: &str) -> usize {
        let own = self.list.iter().rposition(|change| change.commit == commit);
        own.unwrap_or_else(|| self.position(sources, commit).saturating_sub(1))
    }

    /// The last commit that edited the bundle, up to `commit`; empty if that is the bundle's first content.
    pub(in crate::state::delivery) fn commit_at(&self, sources: &Sources, commit: &str) -> &str {
        let included = self.list.get(..=self.index_at(sources, commit)).unwrap_or_default();
        included.iter().rfind(|change| !change.is_incidental).map_or("", |change| &change.commit)
    }

    /// Call it after [`record_change`], if that commit has not edited the bundle.
    pub(super) fn mark_as_incidental(&mut self) {
        if let Some(last) = self.list.last_mut() {
            last.is_incidental = true;
        }
    }

    /// Whether a change that still stands affects a cluster.
    pub(in crate::state::delivery) fn reaches(&self, index: usize, cluster: ClusterId) -> bool {
        let change = self.list.get(index).filter(|change| !change.is_reverted);
        change.is_some_and(|change| change.only.as_ref().is_none_or(|only| only.contains(cluster)))
    }

    /// Oldest first, without those that the head has taken back in either bundle.
    pub(in crate::state::delivery) fn shared_with<'a>(
        &'a self,
        others: &'a Self,
    ) -> impl Iterator<Item = SharedChange<'a>> {
        self.ever_shared_with(others).filter(|shared| !shared.is_reverted_in_other)
    }

    /// Also those that the head has taken back only in the other bundle.
    pub(in crate::state::delivery) fn ever_shared_with<'a>(
        &'a self,
        others: &'a Self,
    ) -> impl DoubleEndedIterator<Item = SharedChange<'a>> {
        self.list.iter().enumerate().filter_map(|(own, change)| {
            let (other, same) = others.list.iter().enumerate().rfind(|(_, same)| same.commit == change.commit)?;
            let edits_both = !change.commit.is_empty() && !change.is_incidental && !same.is_incidental;
            let stands = edits_both && !change.is_reverted;
            let only = [change.only.as_ref(), same.only.as_ref()];
            stands.then_some(SharedChange {
                commit: &change.commit,
                own,
                other,
                is_reverted_in_other: same.is_reverted,
                only,
            })
        })
    }

    /// Whether the goal at one index lacks the change at another. It does not lack the revert of a change that it never had.
    pub(in crate::state::delivery) fn lacks(&self, index: usize, change: usize) -> bool {
        let fingerprint = |index: usize| self.list.get(index).map(|change| change.fingerprint);
        index < change && fingerprint(index) != fingerprint(change)
    }

    /// Those of `clusters` for which the goal at `commit` has a change that the goal at `earlier` lacks.
    pub(super) fn lacking(
        &self,
        sources: &Sources,
        earlier: &str,
        commit: &str,
        clusters: RoaringBitmap,
    ) -> RoaringBitmap {
        let (from, to) = (self.index_at(sources, earlier), self.index_at(sources, commit));
        let changes = self.list.get(from + 1..=to).filter(|_| self.lacks(from, to)).unwrap_or_default();
        changes.iter().fold(RoaringBitmap::new(), |all, change| match &change.only {
            Some(only) => all | (&clusters & &only.0),
            None => all | &clusters,
        })
    }

    fn between<'a>(
        &'a self,
        sources: &'a Sources,
        after: &'a str,
        until: &'a str,
    ) -> impl Iterator<Item = &'a GoalChange> {
        let is_after =
            move |change: &GoalChange, commit| sources.commit_order(&self.source, &change.commit, commit).is_gt();
        self.list.iter().filter(move |change| is_after(change, after) && !is_after(change, until))
    }

    /// The ImagePolicies that changed the bundle in a range of commits; `None` if anything else did too.
    pub(in crate::state::delivery) fn image_policies_between(
        &self,
        sources: &Sources,
        after: &str,
        until: &str,
    ) -> Option<BTreeSet<String>> {
        let is_by_hub = self.between(sources, after, until).all(|change| !change.image_policies.is_empty());
        is_by_hub.then(|| self.all_image_policies_between(sources, after, until))
    }

    pub(in crate::state::delivery) fn all_image_policies_between(
        &self,
        sources: &Sources,
        after: &str,
        until: &str,
    ) -> BTreeSet<String> {
        self.between(sources, after, until).flat_map(|change| &change.image_policies).cloned().collect()
    }

    /// Whether the head has returned to a goal from before this commit's.
    fn is_reverted(&self, sources: &Sources, commit: &str) -> bool {
        let is_included = |change: &&GoalChange| sources.commit_order(&self.source, &change.commit, commit).is_le();
        self.list.iter().any(|change| change.is_reverted)
            && self.list.iter().rfind(is_included).is_some_and(|change| change.is_reverted)
    }

    /// A commit can change the goal several times, as its renderings arrive.
    fn add(
        &mut self,
        commit: &str,
        image_policies: &BTreeSet<String>,
        changes: &[ClusterChange],
        mut only: Option<Bits>,
    ) {
        let fingerprint = self.list.last().map_or(0, |last| last.fingerprint);
        let fingerprint = changes.iter().map(fingerprint_step).fold(fingerprint, u64::wrapping_add);
        let mut content = ChangedContent::of(changes);
        let mut repeated = self.list.pop_if(|last| last.commit == commit);
        if let Some(first) = &mut repeated {
            content = Arc::unwrap_or_clone(first.content.take().unwrap_or_default()).followed_by(content);
            only = only.zip(first.only.as_ref()).map(|(now, first)| Bits(now.0 | &first.0));
            only.take_if(|only| only.0.len() > LISTED_CLUSTERS_MAX as u64);
        }
        let is_incidental = repeated.as_ref().is_some_and(|first| first.is_incidental);
        let image_policies = repeated.map_or_else(|| image_policies.clone(), |first| first.image_policies);
        if let Some(same) = self.list.iter().rposition(|earlier| earlier.fingerprint == fingerprint) {
            for (index, change) in self.list.iter_mut().enumerate().skip(same) {
                change.is_reverted = index > same;
            }
        }
        self.list.push(GoalChange {
            commit: commit.into(),
            image_policies,
            fingerprint,
            is_reverted: false,
            is_incidental,
            is_force_pushed: false,
            only,
            content: Some(Arc::new(content)),
            passed_over: None,
        });
        self.list.drain(..self.list.len().saturating_sub(CHANGES_MAX));
    }
}

fn fingerprint_step(change: &ClusterChange) -> u64 {
    let word = |digest: Digest| digest.0.first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
    let hash = |pair: Pair| word(pair.variant).wrapping_mul(word(pair.variables) | 1);
    hash(change.after).wrapping_sub(hash(change.before)).wrapping_mul(2 * u64::from(change.cluster) + 1)
}

/// Only of the clusters that are in both goals.
fn cluster_changes(delivery: &Delivery, before: &Column<PairId>, now: &Column<PairId>) -> Vec<ClusterChange> {
    let changes = before.diff(now).filter_map(|change| {
        let DiffItem::Update { old: (cluster, old), new: (_, new) } = change else { return None };
        Some(ClusterChange { cluster: *cluster, before: delivery.pairs.pair(*old)?, after: delivery.pairs.pair(*new)? })
    });
    changes.collect()
}

impl DeliveryView<'_> {
    pub(in crate::state) fn is_goal_reverted(&self, bundle: &Bundle) -> bool {
        bundle
            .current_revision()
            .is_some_and(|revision| bundle.past.changes.is_reverted(self.sources, &revision.commit))
    }
}

/// Records that the head changes a bundle's goal from `before` to `now`. Call it before that goal can start.
pub(in crate::state::delivery) fn record_change(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    [before, now]: [&Column<PairId>; 2],
    commit: &str,
    image_policies: &BTreeSet<String>,
) {
    let updates = cluster_changes(handler.delivery, before, now);
    if updates.is_empty() {
        return;
    }
    let changes = Arc::make_mut(&mut bundle.past.changes);
    if changes.is_empty() {
        name.split('/').next().unwrap_or_default().clone_into(&mut changes.source);
        changes.list.push(GoalChange::default());
    }
    if let Some(last) = changes.list.last_mut().filter(|last| last.commit != commit && bundle.rollout.is_none()) {
        let behind = before
            .changed_keys(&bundle.assignments.pairs)
            .filter(|cluster| bundle.assignments.pairs.contains_key(cluster));
        last.passed_over = Some(Bits(behind.collect())).filter(|clusters| !clusters.is_empty());
    }
    let changed: RoaringBitmap = before.changed_keys(now).take(LISTED_CLUSTERS_MAX + 1).collect();
    let is_few = changed.len() < now.len().min(LISTED_CLUSTERS_MAX + 1) as u64;
    changes.add(commit, image_policies, &updates, is_few.then_some(Bits(changed)));
    let archived =
        bundle.past.rollouts.iter().filter_map(|record| bundle.past.revisions.get(record.revision.as_ref()?));
    let retained = archived.chain(bundle.past.revisions.completed()).map(|revision| &*revision.commit);
    changes.drop_needless_content(&retained.filter(|retained| *retained != commit).collect());
    expire_approval_at_head(bundle);
    // A cluster that has missed a release does not catch up with one that the head has taken back.
    let is_reverted = bundle
        .past
        .revisions
        .completed()
        .next()
        .is_some_and(|last| bundle.past.changes.is_reverted(handler.sources, &last.commit));
    let is_behind = |cluster: &ClusterId| !is_reverted && now.get(cluster) != bundle.assignments.pairs.get(cluster);
    bundle.proofs.missed.0 = bundle.proofs.missed.0.iter().filter(is_behind).collect();
}
