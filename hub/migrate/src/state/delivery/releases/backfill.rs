//! Adds a newcomer to the goals that were computed without it. From level 10.
//!
//! A *newcomer* is a cluster that Git's head targets and that has no assignment of the bundle: it has joined, was
//! relabelled, or got its first values. The head may be unproven, and the peers' pairs have their values and passwords. So
//! the leader computes the earlier commits for it:
//!
//! | goal of a later stage | commit | peer | newcomer after the publish | after the backfill |
//! |---|---|---|---|---|
//! | proven | A | `web:1`, id 7 | | `web:1`, id 8 |
//! | in force, awaiting approval | B | `web:2`, id 7 | | `web:2`, id 8 |
//! | newest candidate | C | `web:3`, id 7 | `web:3`, id 8 | the same |
//!
//! **Invariant:** a backfill only fills gaps. It changes no content, assigns nothing and starts no rollout.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::revived;
use crate::state::delivery::releases::promotion::advance::is_force_pushed;
use crate::state::delivery::releases::rename::inherited_rollout;
use crate::state::delivery::restores::passed_release;
use crate::state::delivery::rollouts::approvals::{has_unapproved_proof, update_exemptions};
use crate::state::delivery::rollouts::rollback::is_pinned_to_unproven;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Revision};

/// The proven revision, and the default target of a rollback from it. Each costs a rendering.
const COMPLETED_MAX: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum GoalId {
    Revision(Digest),
    Candidate(u64),
    /// The last completed commit of a bundle that clusters run, and that the hub has no revision of. From level 12.
    Revived,
    /// The release that a recovered hub knows only from receipts, for the clusters that have run it. From level 12.
    Passed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RetainedGoal {
    pub id: GoalId,
    pub commit: String,
    /// Whether a newcomer installs it first, or gets it from the running rollout.
    pub is_required: bool,
}

/// The pairs that one bundle lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BackfillRequest {
    pub bundle: String,
    /// Each newcomer's pair at the head.
    pub clusters: BTreeMap<u32, Pair>,
    pub goals: Vec<RetainedGoal>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Backfill {
    pub bundle: String,
    pub goals: Vec<GoalId>,
    pub newcomers: Vec<Newcomer>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Newcomer {
    pub cluster: ClusterId,
    /// Its pair at the head. If that has changed, so may have the values that `pairs` were computed with.
    pub latest: Pair,
    /// In the order of [`Backfill::goals`]; `None` where the commit has no content for it.
    pub pairs: Vec<Option<Pair>>,
}

/// The record of one goal in the clusters that it has.
pub(in crate::state::delivery) struct Standing {
    pub(in crate::state::delivery) id: GoalId,
    pub(in crate::state::delivery) is_proven: bool,
    /// Whether it was rejected in every cluster that it changes, as by an abort.
    pub(in crate::state::delivery) is_rejected: bool,
    pub(in crate::state::delivery) chart: Option<String>,
}

/// Oldest first.
pub(in crate::state::delivery) fn backfilled_revisions(bundle: &Bundle) -> impl Iterator<Item = &Revision> {
    let completed = bundle.past.revisions.completed().take(COMPLETED_MAX);
    let needed = completed.chain(bundle.current_revision()).chain(bundle.past.revisions.newest());
    let needed = Vec::from_iter(needed.map(|revision| revision.id));
    bundle.past.revisions.iter().filter(move |revision| needed.contains(&revision.id) && !revision.commit.is_empty())
}

impl Delivery {
    pub(in crate::state::delivery) fn lacks(&self, goal: &Column<PairId>, cluster: ClusterId) -> bool {
        self.pair_of(goal.get(&cluster).copied()).is_none_or(|pair| pair.is_withheld())
    }

    /// The content of a goal, by cluster; empty if it is no longer retained.
    pub(crate) fn retained_pairs(&self, bundle: &Bundle, id: GoalId) -> BTreeMap<u32, Pair> {
        match id {
            GoalId::Revived => bundle
                .assigned()
                .keys()
                .filter_map(|cluster| Some((*cluster, self.assigned(bundle, *cluster)?)))
                .collect(),
            // For the values that charts have generated.
            GoalId::Passed => {
                let latest = bundle.goals.latest_goal().iter();
                let pairs = latest.filter_map(|(cluster, pair)| Some((*cluster, self.pairs.pair(*pair)?)));
                pairs.filter(|(_, pair)| !pair.is_withheld() && !self.lost.contains_key(pair)).collect()
            }
            GoalId::Revision(id) => {
                self.goal_at(bundle, &id).into_iter().flatten().map(|(cluster, (pair, _))| (cluster, pair)).collect()
            }
            GoalId::Candidate(number) => {
                let content = bundle.goals.stage.as_ref().and_then(|stage| stage.get(number)?.content.as_ref());
                let goal = content.into_iter().flat_map(|content| &content.goal);
                let pairs = goal.filter_map(|(cluster, pair)| Some((*cluster, self.pairs.pair(*pair)?)));
                pairs.filter(|(_, pair)| !pair.is_withheld()).collect()
            }
        }
    }

    pub(in crate::state::delivery) fn standing(&self, bundle: &Bundle, id: GoalId) -> Standing {
        let mut has_proof = false;
        let mut rejections = Vec::new();
        let pairs = self.retained_pairs(bundle, id);
        // A renamed bundle has inherited proofs before it has assignments.
        let is_peer = |cluster: &ClusterId| {
            bundle.assignments.pairs.contains_key(cluster) || bundle.proofs.proven.contains_key(cluster)
        };
        for (cluster, pair) in pairs.iter().filter(|(cluster, _)| is_peer(cluster)) {
            let mut rejected = bundle.proofs.rejected_in.range((*cluster, PairId::MIN)..=(*cluster, PairId::MAX));
            let is_rejected = rejected.any(|(_, number)| self.pairs.pair(*number) == Some(*pair));
            if !is_rejected && self.pair_of(bundle.proofs.proven.get(cluster).copied()) == Some(*pair) {
                has_proof = true;
            } else {
                rejections.push(is_rejected);
            }
        }
        let is_last_completed =
            bundle.past.revisions.completed().next().is_some_and(|last| GoalId::Revision(last.id) == id);
        let charts: std::collections::BTreeSet<_> =
            pairs.values().filter_map(|pair| bundle.past.charts.get(&pair.variant)).collect();
        Standing {
            id,
            is_proven: is_last_completed && has_proof,
            is_rejected: !is_last_completed && !rejections.is_empty() && !rejections.contains(&false),
            // With several, the chart of a new variant is unknown.
            chart: charts.first().filter(|_| charts.len() == 1).map(|chart| (*chart).clone()),
        }
    }
}

/// `own` has the cluster's interned pairs.
fn fill_goals(
    delivery: &Delivery,
    bundle: &mut Bundle,
    cluster: ClusterId,
    standings: &[Standing],
    own: &BTreeMap<GoalId, PairId>,
) {
    let fill = |goal: &mut Column<PairId>, pair: Option<PairId>| {
        let missing = pair.filter(|_| delivery.lacks(goal, cluster));
        goal.extend(missing.map(|pair| (cluster, pair)));
    };
    let in_revision = |revision: Option<&Revision>| own.get(&GoalId::Revision(revision?.id)).copied();
    let proven = standings.iter().find(|goal| goal.is_proven).and_then(|goal| own.get(&goal.id)).copied();
    let proven = proven.filter(|_| !has_unapproved_proof(bundle));
    if !bundle.assignments.pairs.contains_key(&cluster) {
        fill(&mut bundle.proofs.proven, proven);
    }
    // A rollback passes every gate, and its revision may never have completed. Nor has the commit of a rename.
    let is_unproven = bundle.goals.pinned.is_none() && bundle.is_rolling_back()
        || is_pinned_to_unproven(bundle)
        || bundle.has_only_inherited_content();
    let is_offered = !is_unproven && !is_force_pushed(bundle);
    // A goal that lacked the cluster would remove the bundle, so each one at least keeps the content before it.
    let current = in_revision(bundle.current_revision()).filter(|_| is_offered).or(proven);
    // What a bundle has proven may be from after the transfer that it follows back.
    let is_completed = |revision: &&Revision| bundle.past.revisions.completed().any(|done| done.id == revision.id);
    let is_later = |revision: &&Revision| bundle.current_revision().is_none_or(|current| current.id != revision.id);
    let before_rollback = bundle.past.revisions.iter().rev().skip_while(is_later).find(is_completed);
    let followed = bundle.followed_rollback().map(|_| in_revision(before_rollback));
    let newest = in_revision(bundle.past.revisions.newest()).or(current);
    let completed = in_revision(bundle.past.revisions.completed().next());
    fill(&mut bundle.goals.in_force, followed.unwrap_or(current));
    if let Some(queued) = &mut bundle.goals.queued {
        fill(&mut Arc::make_mut(queued).goal, newest);
    }
    for candidate in bundle.goals.stage.iter_mut().flat_map(|stage| &mut Arc::make_mut(stage).candidates) {
        if let Some(content) = &mut candidate.content {
            fill(&mut Arc::make_mut(content).goal, own.get(&GoalId::Candidate(candidate.number)).copied());
        }
    }
    let rejected = standings.iter().filter(|goal| goal.is_rejected).filter_map(|goal| own.get(&goal.id));
    rejected.filter(|pair| Some(**pair) != completed).for_each(|pair| bundle.proofs.reject_in(cluster, *pair));
}

/// Call it after [`Delivery::fill_goals`]. Revisions are stored relative to the goal from Git, so it reads them in `before`.
pub(in crate::state::delivery) fn fill_revisions(
    delivery: &Delivery,
    bundle: &mut Bundle,
    before: &Bundle,
    cluster: ClusterId,
    own: &BTreeMap<GoalId, PairId>,
) {
    let mut contents = delivery.contents_of(before, cluster);
    let newest = before.past.revisions.newest().map(|newest| newest.id);
    let mut previous: Option<(Pair, &str)> = None;
    for (revision, content) in before.past.revisions.iter().zip(&mut contents) {
        let number = match Some(revision.id) == newest {
            true => bundle.goals.wanted().0.get(&cluster),
            false => own.get(&GoalId::Revision(revision.id)),
        };
        if content.is_none_or(|(pair, _)| pair.is_withheld())
            && let Some(pair) = delivery.pair_of(number.copied())
        {
            *content = previous.filter(|(earlier, _)| *earlier == pair).or(Some((pair, &revision.commit)));
        }
        previous = *content;
    }
    Arc::make_mut(&mut bundle.past.revisions).set_contents(cluster, &contents);
}

impl DeliveryView<'_> {
    fn accepts_backfill(&self, bundle: &Bundle) -> bool {
        !bundle.goals.stale || self.has_confirmed_backup(bundle)
    }
}

/// Leaves out what has become outdated since the request, which then comes again.
pub(in crate::state::delivery) fn backfill(handler: &mut DeliveryHandler<'_>, command: &Backfill) {
    if command.goals == [GoalId::Passed] {
        return passed_release::backfill(handler.delivery, command);
    }
    if command.goals == [GoalId::Revived] {
        return revived::backfill(handler, command);
    }
    let Some(before) =
        handler.delivery.bundles.get(&command.bundle).filter(|bundle| handler.view().accepts_backfill(bundle)).cloned()
    else {
        return;
    };
    if !backfilled_revisions(&before).all(|revision| command.goals.contains(&GoalId::Revision(revision.id))) {
        return;
    }
    let standings = Vec::from_iter(command.goals.iter().map(|id| handler.delivery.standing(&before, *id)));
    let mut bundle = Bundle::clone(&before);
    for Newcomer { cluster, latest, pairs } in &command.newcomers {
        if handler.delivery.pair_of(before.goals.latest_goal().get(cluster).copied()) != Some(*latest) {
            continue;
        }
        let mut own = BTreeMap::new();
        for (standing, pair) in standings.iter().zip(pairs) {
            let Some(pair) = *pair else { continue };
            own.insert(standing.id, handler.delivery.pairs.intern(pair));
            handler.delivery.lost.remove(&pair);
            if let Some(chart) = &standing.chart {
                bundle.past.charts.entry(pair.variant).or_insert_with(|| chart.clone());
            }
        }
        fill_goals(handler.delivery, &mut bundle, *cluster, &standings, &own);
        fill_revisions(handler.delivery, &mut bundle, &before, *cluster, &own);
    }
    if bundle.goals.in_force != before.goals.in_force {
        if bundle.rollout.is_none() && bundle.has_only_inherited_content() {
            bundle.rollout = inherited_rollout(handler, &bundle);
        }
        let goal = handler.delivery.goal_digest(&bundle);
        bundle.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).goal = goal);
    }
    update_exemptions(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(command.bundle.clone(), Arc::new(bundle));
}
