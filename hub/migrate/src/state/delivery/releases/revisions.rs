//! The goals that Git has asked for, so that a rollback can restore any of them exactly. From level 9.
//!
//! A release digest covers only variants. A *revision* is a whole goal: each cluster's variant and variables. The newest
//! one is the bundle's goal from Git, and each revision stores only the way back to the one before it:
//!
//! | commit | change | stored with the revision |
//! |---|---|---|
//! | A | `web` goes to staging and prod | nothing |
//! | B | a new `tag` for staging | staging had the variables of A |
//! | C | a new manifest | both had the variant of A; staging since B, prod since A |

pub(in crate::state::delivery) mod legacy;
mod rewrite;
pub(in crate::state::delivery) mod undo;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
pub(in crate::state::delivery) use undo::Goal;
use undo::{Content, Undo};

use crate::limits;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::releases::reverted_commits::{record_reverted, record_reverted_before_transfer};
use crate::state::{Bundle, ClusterId, Column, Delivery, Grouped, PairId, Past};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revisions {
    /// Oldest first.
    list: Vec<Arc<Revision>>,
    /// The commit that last changed each cluster's goal in the newest revision.
    commits: Grouped<String>,
    /// The revisions that completed a rollout or that an operator returned to, most recent last.
    completed: Vec<Digest>,
    /// The completed revisions that lack an approval of their policy, each with the clusters that it was for. From level 10.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unapproved: BTreeMap<Digest, Bits>,
    /// Whether signed-in people approved the last rollout of new content. From level 10.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::state::delivery) is_approved_by_people: bool,
    /// Releases up to this time were recorded without revisions; 0 if there are none.
    pub(in crate::state::delivery) since_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revision {
    pub id: Digest,
    /// Empty if unknown.
    pub commit: String,
    pub release: Digest,
    undo: Undo,
    /// Whether a force-push has removed its commit. From level 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_force_pushed: bool,
}

impl Revision {
    fn new(id: Digest, commit: &str, release: Digest, undo: Undo) -> Self {
        Self { id, commit: commit.into(), release, undo, is_force_pushed: false }
    }
}

impl Revisions {
    pub(in crate::state) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Revision> {
        self.list.iter().map(|revision| &**revision)
    }

    pub(crate) fn get(&self, id: &Digest) -> Option<&Revision> {
        self.iter().find(|revision| revision.id == *id)
    }

    pub(crate) fn newest(&self) -> Option<&Revision> {
        self.iter().next_back()
    }

    pub(in crate::state::delivery) fn set_newest_release(&mut self, release: Digest) {
        self.list.last_mut().into_iter().for_each(|newest| Arc::make_mut(newest).release = release);
    }

    /// Most recent first.
    pub(crate) fn completed(&self) -> impl Iterator<Item = &Revision> {
        self.completed.iter().rev().filter_map(|id| self.get(id))
    }

    pub(in crate::state::delivery) fn variants(&self) -> impl Iterator<Item = Digest> {
        self.iter().flat_map(|revision| revision.undo.variants())
    }

    fn retain(&mut self, is_kept: impl Fn(usize, &Revision) -> bool) {
        let mut dropped: Option<Undo> = None;
        for (at, mut revision) in std::mem::take(&mut self.list).into_iter().enumerate() {
            if self.list.is_empty() && at > 0 {
                Arc::make_mut(&mut revision).undo = Undo::default();
            } else if let Some(earlier) = dropped.take() {
                Arc::make_mut(&mut revision).undo.extend(earlier);
            }
            if is_kept(at, &revision) {
                dropped = None;
                self.list.push(revision);
            } else {
                dropped = Some(Arc::unwrap_or_clone(revision).undo);
            }
        }
        self.completed.retain(|id| self.list.iter().any(|revision| revision.id == *id));
        self.unapproved.retain(|id, _| self.list.iter().any(|revision| revision.id == *id));
    }

    /// Puts a revision without clusters before the first one, and returns its id. `clusters` are those of the first.
    pub(in crate::state::delivery) fn prepend_empty(
        &mut self,
        commit: &str,
        release: Digest,
        clusters: RoaringBitmap,
    ) -> Option<Digest> {
        let first = Arc::make_mut(self.list.first_mut()?);
        first.undo.added.0 |= clusters;
        let id = Digest::of_parts([b"before".as_slice(), &first.id.0]);
        self.list.insert(0, Arc::new(Revision::new(id, commit, release, Undo::default())));
        Some(id)
    }

    /// Drops the revisions that cannot be restored without these bodies, and all before them.
    pub(in crate::state::delivery) fn drop_lost(&mut self, missing: &BTreeSet<Digest>) {
        if let Some(first) = self.list.iter().rposition(|revision| revision.undo.needs_any(missing)) {
            self.retain(|at, _| at >= first);
        }
    }
}

impl Bundle {
    /// The revision of the goal in force, which is not the newest while that is queued.
    pub(crate) fn current_revision(&self) -> Option<&Revision> {
        match &self.goals.queued {
            Some(_) => self.past.revisions.get(self.rollout.as_ref()?.revision.as_ref()?),
            None => self.past.revisions.newest(),
        }
    }

    /// The most recent revision that completed, other than the current one.
    pub(crate) fn last_completed_revision(&self) -> Option<&Revision> {
        let current = self.current_revision()?;
        self.past.revisions.completed().find(|revision| revision.id != current.id)
    }
}

/// Keeps the newest revision, the completed ones and those of retained rollouts. Others were only queued.
pub(in crate::state::delivery) fn drop_unused_revisions(bundle: &mut Bundle) {
    let mut used: BTreeSet<Digest> = bundle.past.rollouts.iter().filter_map(|record| record.revision).collect();
    used.extend(bundle.rollout.as_ref().and_then(|rollout| rollout.revision));
    used.extend(bundle.past.revisions.newest().map(|newest| newest.id));
    used.extend(&bundle.past.revisions.completed);
    bundle.past.transfers.retain(|transfer| used.contains(&transfer.revision));
    used.extend(bundle.past.transfers.iter().filter_map(|transfer| transfer.origin));
    if !bundle.past.revisions.iter().all(|revision| used.contains(&revision.id)) {
        Arc::make_mut(&mut bundle.past.revisions).retain(|_, revision| used.contains(&revision.id));
    }
}

impl Delivery {
    /// The goal of a retained revision.
    pub(in crate::state::delivery) fn goal_at<'a>(&self, bundle: &'a Bundle, id: &Digest) -> Option<Goal<'a>> {
        bundle.past.revisions.get(id)?;
        let newest = |cluster: &ClusterId| Some((*cluster, self.newest_content(bundle, *cluster)?));
        let mut goal: Goal<'a> = bundle.goals.wanted().0.keys().filter_map(newest).collect();
        for later in bundle.past.revisions.iter().rev().take_while(|revision| revision.id != *id) {
            later.undo.apply(&mut goal);
        }
        goal.retain(|_, (pair, _)| !pair.is_withheld());
        Some(goal)
    }

    fn newest_content<'a>(&self, bundle: &'a Bundle, cluster: ClusterId) -> Option<Content<'a>> {
        let pair = self.pair_of(bundle.goals.wanted().0.get(&cluster).copied())?;
        Some((pair, bundle.past.revisions.commits.get(cluster).map_or("", String::as_str)))
    }

    /// The commit that gave a cluster this pair, looking at revision `from` and earlier ones first.
    pub(in crate::state::delivery) fn commit_with<'a>(
        &self,
        bundle: &'a Bundle,
        from: Option<&'a Revision>,
        cluster: ClusterId,
        pair: Pair,
    ) -> Option<&'a str> {
        let mut content = self.newest_content(bundle, cluster);
        let mut found = None;
        let mut is_reached = false;
        let mut derived = None;
        for revision in bundle.past.revisions.iter().rev() {
            if from.is_some_and(|from| from.id == revision.id) {
                is_reached = true;
                // A cluster that joined later was given this revision's content for similar clusters.
                derived = content.is_none().then_some(&*revision.commit);
            }
            if let Some((_, commit)) = content.filter(|(known, _)| *known == pair) {
                found = Some(commit);
                if is_reached {
                    break;
                }
            }
            content = revision.undo.apply_to(cluster, content);
        }
        found.or(derived).filter(|commit| !commit.is_empty())
    }

    /// Records the commit of each of these clusters' new assignment. `from` is the revision that it was taken from.
    pub(in crate::state::delivery) fn record_commits(
        &self,
        bundle: &mut Bundle,
        from: Option<Digest>,
        clusters: &RoaringBitmap,
    ) {
        if clusters.is_empty() || bundle.past.revisions.is_empty() {
            return;
        }
        let from = from.and_then(|id| bundle.past.revisions.get(&id));
        let mut groups: BTreeMap<&str, RoaringBitmap> = BTreeMap::new();
        for cluster in clusters {
            if let Some(commit) =
                self.assigned(bundle, cluster).and_then(|pair| self.commit_with(bundle, from, cluster, pair))
            {
                groups.entry(commit).or_default().insert(cluster);
            }
        }
        let mut commits = (*bundle.assignments.commits).clone();
        commits.remove(clusters);
        groups.into_iter().for_each(|(commit, clusters)| commits.insert(commit.into(), clusters));
        bundle.assignments.commits = Arc::new(commits);
    }

    /// The commit that last changed what a cluster is assigned; `None` if that is unknown or there is no assignment.
    pub(crate) fn assigned_commit<'a>(&self, bundle: &'a Bundle, cluster: ClusterId) -> Option<&'a str> {
        let pair = self.assigned(bundle, cluster)?;
        let recorded = bundle.assignments.commits.get(cluster).map(String::as_str);
        let by_release = || bundle.past.introducing_commit(&pair.variant);
        // An assignment that a restored hub has found may be from a commit that it has never seen.
        let is_known = !pair.has_variables() && !bundle.assignments.discovered.contains(cluster);
        recorded.or_else(|| (bundle.past.revisions.is_empty() || is_known).then(by_release)?)
    }
}

/// The pair that a cluster kept while revision `id` was withheld from it, if that came from a completed revision.
pub(in crate::state::delivery) fn kept_during(
    delivery: &Delivery,
    bundle: &Bundle,
    id: &Digest,
    cluster: ClusterId,
) -> Option<Pair> {
    let mut content = delivery.newest_content(bundle, cluster);
    let mut has_reached = false;
    for revision in bundle.past.revisions.iter().rev() {
        has_reached |= revision.id == *id;
        if has_reached && !content?.0.is_withheld() {
            let has_completed = bundle.past.revisions.completed().any(|completed| completed.id == revision.id);
            return has_completed.then_some(content?.0);
        }
        content = revision.undo.apply_to(cluster, content);
    }
    None
}

/// A cluster's variant in the last revision that completed.
pub(in crate::state::delivery) fn completed_variant(
    delivery: &Delivery,
    bundle: &Bundle,
    cluster: ClusterId,
) -> Option<Digest> {
    let completed = bundle.past.revisions.completed().next()?;
    let later = bundle.past.revisions.iter().rev().take_while(|revision| revision.id != completed.id);
    let content =
        later.fold(delivery.newest_content(bundle, cluster), |content, one| one.undo.apply_to(cluster, content));
    content.filter(|(pair, _)| !pair.is_withheld()).map(|(pair, _)| pair.variant)
}

/// Records a published goal. `bundle.goal` is that goal, and `before` is the bundle before the publish.
pub(in crate::state::delivery) fn record_revision(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    before: Option<&Bundle>,
    commit: &str,
) {
    let none = Column::new();
    let earlier =
        before.filter(|before| !before.past.revisions.is_empty()).map_or(&none, |before| before.goals.wanted().0);
    let changed = earlier.changed_set(&bundle.goals.in_force);
    let pair = |goal: &Column<PairId>, cluster: ClusterId| handler.delivery.pair_of(goal.get(&cluster).copied());
    let known = |cluster: ClusterId| bundle.past.revisions.commits.get(cluster).map_or("", String::as_str);
    // A cluster that supplies its first values is joining, not changing.
    let content = |cluster: ClusterId| {
        pair(earlier, cluster)
            .filter(|pair| !pair.is_withheld() || pair.is_pending() || bundle.assignments.pairs.contains_key(&cluster))
    };
    let mut undo = Undo::of(changed.iter().map(|cluster| {
        (cluster, content(cluster).map(|pair| (pair, known(cluster))), pair(&bundle.goals.in_force, cluster))
    }));
    // A cluster that gets what others have shares their commit, whichever commit is the head when it joins.
    let added: BTreeSet<&PairId> =
        undo.added.0.iter().filter_map(|cluster| bundle.goals.in_force.get(&cluster)).collect();
    let peers = earlier.iter().filter(|(cluster, pair)| added.contains(pair) && !changed.contains(**cluster));
    let peers: BTreeMap<PairId, ClusterId> = peers.map(|(cluster, pair)| (*pair, *cluster)).collect();
    let mut commits: BTreeMap<String, RoaringBitmap> = BTreeMap::new();
    let mut own: RoaringBitmap = changed.iter().filter(|cluster| bundle.goals.in_force.contains_key(cluster)).collect();
    for cluster in &undo.added.0 {
        if let Some(peer) = bundle.goals.in_force.get(&cluster).and_then(|pair| peers.get(pair)) {
            commits.entry(known(*peer).to_owned()).or_default().insert(cluster);
            own.remove(cluster);
        }
    }
    commits.entry(commit.to_owned()).or_default().extend(own);

    let revisions = Arc::make_mut(&mut bundle.past.revisions);
    revisions.commits.remove(&changed);
    commits.into_iter().for_each(|(commit, clusters)| revisions.commits.insert(commit, clusters));
    let is_first = revisions.is_empty();
    match revisions.list.last_mut().filter(|_| undo.only_adds() && (!earlier.is_empty() || changed.is_empty())) {
        // Joining clusters would otherwise push the real changes out of the list.
        Some(newest) => {
            let newest = Arc::make_mut(newest);
            undo.extend(std::mem::take(&mut newest.undo));
            newest.undo = undo;
            newest.release = bundle.past.release;
        }
        None => {
            let last = revisions.newest().map(|newest| newest.id).unwrap_or_default();
            let id = Digest::of_parts([&last.0, commit.as_bytes(), &handler.header.revision().to_be_bytes()]);
            let undo = if is_first { Undo::default() } else { undo };
            revisions.list.push(Arc::new(Revision::new(id, commit, bundle.past.release, undo)));
        }
    }
}

/// Updates `Past::behind_since` after a publish. After a hub recovery, the commits in between are unknown.
pub(in crate::state::delivery) fn record_behind(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    before: Option<&Bundle>,
    commit: &str,
) {
    let knows_last_head = |before: &Bundle| {
        !before.goals.stale || before.goals.stage.as_ref().is_some_and(|stage| stage.latest().is_some())
    };
    let Some(before) = before.filter(|before| knows_last_head(before)) else {
        return;
    };
    let Some(bundle) = handler.delivery.bundles.get_mut(name).map(Arc::make_mut) else { return };
    let changed = before.goals.latest_goal().changed_keys(bundle.goals.latest_goal());
    let changed: RoaringBitmap = changed.filter(|cluster| before.assignments.pairs.contains_key(cluster)).collect();
    let were_behind: RoaringBitmap = before.goals.latest_goal().changed_keys(&before.assignments.pairs).collect();
    record_reverted(bundle, before, &(&changed & &were_behind), commit);
    record_reverted_before_transfer(bundle, before, commit);
    Arc::make_mut(&mut bundle.past.behind_since).insert(commit.into(), changed - were_behind);
}

impl Past {
    pub(in crate::state::delivery) fn mark_force_pushed(&mut self, commits: &BTreeSet<String>) {
        Arc::make_mut(&mut self.changes).mark_force_pushed(commits);
        if self.revisions.iter().any(|revision| commits.contains(&revision.commit)) {
            let list = &mut Arc::make_mut(&mut self.revisions).list;
            for revision in list.iter_mut().filter(|revision| commits.contains(&revision.commit)) {
                Arc::make_mut(revision).is_force_pushed = true;
            }
        }
    }

    /// Makes a revision the default target of later rollbacks.
    pub(in crate::state::delivery) fn mark_completed(&mut self, id: Digest) {
        self.unmark_completed(id);
        self.before_rename.clear();
        let completed = &mut Arc::make_mut(&mut self.revisions).completed;
        completed.push(id);
        completed.drain(..completed.len().saturating_sub(limits::RELEASES_KEPT));
    }

    pub(in crate::state::delivery) fn unmark_completed(&mut self, id: Digest) {
        Arc::make_mut(&mut self.revisions).completed.retain(|other| *other != id);
    }
}
