//! Which approvals a rollout needs, and for which clusters.
//!
//! An approval gates its wave and all later ones, whoever is in it. With the waves
//! `[canary (approval), rest]`:
//!
//! | commit | result |
//! |---|---|
//! | a new image for a region without a canary | waits for the approval of `canary` |
//! | a new image, and the only canary loses its label | `rest` waits for the approval of `canary` |
//! | a new store, which gets what its peers run | the store is *exempt*, so the approval is *waived* |
//! | the targets widen from a lab to the first clusters behind the approval | they wait for it, although the lab has proven the release |
//!
//! A wave with `approval: {count: 2}` is approved with the second of two different signed-in people. Until then it is as
//! unapproved as any other, so every route that an approval gates is gated by the count too.

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{Approval, Approvers};
use hub_desired::waves::WaveGroup;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::{Subject, SubjectKind};
use crate::state::delivery::releases::peers::installing_goal;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Delivery, results};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApprovalScope {
    /// Clusters for which the goal is nothing new: they install or catch up with the proven revision, or leave for
    /// another stage. They need no approval, and prove nothing.
    pub exempt: Bits,
    /// Whether no cluster of the current group or a later one needs the missing approval.
    pub is_waived: bool,
    /// Whether an operator asked for the commit after Git had reverted it.
    pub ignores_revert: bool,
}

impl Rollout {
    /// In a rollout from before 0.3.0, an approval gates only its own wave.
    fn first_gating_wave(&self, wave: u32) -> u32 {
        if self.approval_scope.is_stored() { 0 } else { wave }
    }

    /// The first wave whose approval the clusters of a group lack.
    #[must_use]
    pub fn missing_approval(&self, group: &WaveGroup) -> Option<u32> {
        (self.first_gating_wave(group.wave)..=group.wave).find(|index| {
            let wave = self.policy.waves.get(*index as usize);
            let is_required = wave.is_some_and(|wave| wave.approval != Approval::None) && !self.is_rollback;
            is_required && !self.approved.contains_key(index)
        })
    }

    /// Whether any wave lacks its approval, also one without clusters.
    pub(in crate::state::delivery) fn lacks_approval(&self) -> bool {
        let wave = u32::try_from(self.policy.waves.len()).unwrap_or_default();
        self.missing_approval(&WaveGroup { wave, group: String::new() }).is_some()
    }

    /// Whether the rollout stops at this group until an operator approves.
    #[must_use]
    pub fn needs_approval(&self, group: &WaveGroup) -> bool {
        !self.approval_scope.is_waived && self.missing_approval(group).is_some()
    }

    /// Whether the current group waits for approval.
    #[must_use]
    pub fn is_awaiting_approval(&self) -> bool {
        // A group whose clusters have left waits for `rollout skip`, and the next one then asks for its approval.
        let lacks_clusters = !self.turns.awaited.is_empty();
        !lacks_clusters && self.current.as_ref().is_some_and(|group| self.needs_approval(group))
    }

    /// Those of `clusters` that are not exempt.
    pub fn without_exempt(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        clusters - &self.approval_scope.exempt.0
    }

    /// The people who must approve a wave, if its policy asks for any.
    #[must_use]
    pub fn required_approvers(&self, wave: u32) -> Option<&Approvers> {
        self.policy.waves.get(wave as usize)?.approval.approvers()
    }

    /// The wave whose approval an operator gives by approving `wave`. One that has been reached may be waiting for the
    /// approval of an empty wave before it.
    fn awaited_by(&self, wave: u32) -> Option<u32> {
        let is_reached = self.state == State::Done || self.current.as_ref().is_some_and(|group| wave <= group.wave);
        self.missing_approval(&WaveGroup { wave, group: String::new() }).filter(|_| is_reached)
    }

    /// Records an approval by someone in `groups`. Returns a result if the wave still lacks those of other people.
    pub(in crate::state::delivery) fn approve(
        &mut self,
        name: &str,
        wave: u32,
        by: Attribution,
        groups: &[String],
    ) -> Result<Option<String>, String> {
        let (index, position) = (self.awaited_by(wave).unwrap_or(wave), wave + 1);
        let Some(required) = self.required_approvers(index).cloned() else {
            self.approved.insert(index, by);
            return Ok(None);
        };
        let (subject, needs) = (Subject::from_actor(&by.actor), format!("wave {position} of {name} needs {required}"));
        if subject.kind != SubjectKind::User {
            return Err(format!(
                "{needs} to approve, and {subject} is no user; sign in with `drover login` or in the console"
            ));
        }
        if !required.admits(groups) {
            return Err(format!(
                "{needs} to approve, and {subject} is in no such group; `drover whoami` lists your groups"
            ));
        }
        if self.approved.contains_key(&index) {
            return Ok(None);
        }
        let given = self.approvers.entry(index).or_default();
        // Some providers return an address as the user typed it.
        if given.iter().any(|earlier| earlier.actor.eq_ignore_ascii_case(&by.actor)) {
            return Err(format!("{needs} to approve, and {subject} already has; ask someone else to approve"));
        }
        given.push(by.clone());
        if given.len() < required.count as usize {
            return Ok(Some(results::approval_recorded(name, position, given.len(), required.count)));
        }
        self.approved.insert(index, by);
        Ok(None)
    }

    /// The wave whose approval to show for a wave: its own, or that of an empty wave just before it.
    fn approved_wave(&self, wave: u32) -> Option<u32> {
        let earlier = self.entered.iter().map(|(group, _)| group.wave).filter(|earlier| *earlier < wave).max();
        let has_begun = self.entered.iter().any(|(group, _)| group.wave == wave);
        let first = if has_begun { earlier.map_or(0, |earlier| earlier + 1) } else { wave };
        self.approved.range(first.max(self.first_gating_wave(wave))..=wave).next_back().map(|(index, _)| *index)
    }

    pub fn approval_of(&self, wave: u32) -> Option<&Attribution> {
        self.approved.get(&self.approved_wave(wave)?)
    }

    /// The people that a wave needs, and those who have approved it so far.
    #[must_use]
    pub fn approvers_of(&self, wave: u32) -> Option<(&Approvers, &[Attribution])> {
        let index = self.awaited_by(wave).or_else(|| self.approved_wave(wave)).unwrap_or(wave);
        let required = self.required_approvers(index).filter(|_| !self.is_rollback)?;
        Some((required, self.approvers.get(&index).map_or(&[], Vec::as_slice)))
    }
}

impl Bundle {
    /// The groups that its running and its next rollout accept approvals from.
    pub fn approver_groups(&self) -> impl Iterator<Item = &String> {
        let policies =
            self.rollout.iter().map(|rollout| &rollout.policy).chain(self.goals.wanted().2.map(|policy| &**policy));
        policies.flat_map(|policy| policy.approvers()).flat_map(|approvers| approvers.groups.iter().flatten())
    }

    /// Whether a new cluster gets, or has got, an earlier revision first, because the goal is still being rolled out.
    pub(crate) fn starts_with_proven(&self, cluster: ClusterId) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            let is_exempt = rollout.approval_scope.exempt.contains(cluster);
            let is_pending = rollout.state != State::Done && !rollout.is_rollback && !is_exempt;
            is_pending
                && !self.proofs.proven.is_empty()
                && !has_unapproved_proof(self)
                && self.goals.in_force.contains_key(&cluster)
        })
    }
}

/// Notes the approvals with which a revision completes. Call it before `mark_completed`. `rollout` is `None` if the
/// revision needed none, because it changes no cluster.
pub(super) fn record_approvals(bundle: &mut Bundle, id: Digest, rollout: Option<&Rollout>) {
    let brings_content = |rollout: &&Rollout| {
        // A cluster that has joined without its values is deferred, but has nothing to approve.
        let is_joining =
            |cluster: &ClusterId| rollout.approval_scope.is_waived && !bundle.assignments.pairs.contains_key(cluster);
        let deferred: RoaringBitmap = rollout.deferred.0.iter().filter(|cluster| !is_joining(cluster)).collect();
        let skipped: RoaringBitmap = rollout.skipped.0.iter().filter(|cluster| !bundle.has_goal(*cluster)).collect();
        let reached = &rollout.moved.0 | deferred | skipped;
        !rollout.without_exempt(&reached).is_empty() || !rollout.approved.is_empty()
    };
    let last = bundle
        .past
        .revisions
        .completed()
        .next()
        .and_then(|last| bundle.past.revisions.unapproved.get(&last.id).cloned());
    let (unapproved, by_people) = match rollout.filter(brings_content) {
        None => (last, bundle.past.revisions.is_approved_by_people),
        Some(rollout) => {
            let needs_people = rollout.policy.approvers().next().is_some();
            // A waiver means that clusters behind the approval exist, and run what they ran before.
            let is_unapproved = rollout.lacks_approval() && (needs_people || !rollout.approval_scope.is_waived);
            (
                is_unapproved.then(|| Bits(bundle.goals.in_force.keys().copied().collect())),
                needs_people && !is_unapproved,
            )
        }
    };
    let revisions = Arc::make_mut(&mut bundle.past.revisions);
    revisions.is_approved_by_people = by_people;
    match unapproved {
        Some(clusters) => revisions.unapproved.insert(id, clusters),
        None => revisions.unapproved.remove(&id),
    };
}

/// Whether the proven revision lacks an approval that the policy asks for. A new cluster then waits for its wave, because
/// it could otherwise get, past that approval, what only a lab has run.
pub(in crate::state::delivery) fn has_unapproved_proof(bundle: &Bundle) -> bool {
    let Some(policy) = bundle.goals.wanted().2 else { return false };
    let is_unapproved = bundle
        .past
        .revisions
        .completed()
        .next()
        .is_some_and(|last| bundle.past.revisions.unapproved.contains_key(&last.id));
    is_unapproved && policy.waves.iter().any(|wave| wave.approval != Approval::None)
        || policy.approvers().next().is_some() && !bundle.past.revisions.is_approved_by_people
}

/// Call it after the goal or the proven revision of a bundle has changed.
pub(in crate::state::delivery) fn update_exemptions(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback) else { return };
    let scope = &rollout.approval_scope;
    let off_goal = bundle.goals.in_force.changed_set(&bundle.assignments.pairs);
    let mut exempt = &scope.exempt.0 - &off_goal;
    let new = off_goal.iter().filter(|cluster| !bundle.assignments.pairs.contains_key(cluster)).collect();
    exempt |= installing_goal(delivery, bundle, &new);
    // A finished rollout has made its own goal the proven one.
    let behind = if rollout.state == State::Done { &scope.exempt.0 } else { &bundle.proofs.missed.0 };
    let is_proven = |cluster: &ClusterId| {
        bundle.proofs.proven.get(cluster).is_some_and(|pair| bundle.goals.in_force.get(cluster) == Some(pair))
    };
    exempt.extend((&off_goal & behind).iter().filter(is_proven));
    exempt |= &off_goal & &bundle.goals.other_stages.0;
    if exempt != scope.exempt.0 {
        let mut rollout = rollout.clone();
        rollout.approval_scope.edit(|scope| scope.exempt = Bits(exempt));
        bundle.rollout = Some(Arc::new(rollout));
    }
}

/// Call it when a rollout ends. The removal of a bundle that Git no longer has is then cleared for every cluster, whichever
/// wave a label puts it into later. The deletion guard still applies.
pub(in crate::state::delivery) fn exempt_remaining_removals(bundle: &mut Bundle) {
    let is_removal = !bundle.declaration.declared && bundle.goal().is_empty();
    if let Some(rollout) = bundle.rollout.as_mut().filter(|_| is_removal) {
        let passed = bundle.assignments.pairs.key_set() - &rollout.skipped.0;
        Arc::make_mut(rollout).approval_scope.edit(|scope| scope.exempt.0 |= passed);
    }
}
