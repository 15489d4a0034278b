//! Discards the approvals of someone who has been revoked, unless clusters have already been updated on them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::Bundle;
use crate::state::command::{Subject, SubjectKind};
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Attribution, Rollout, State};

impl DeliveryHandler<'_> {
    /// Returns the bundles that have lost an approval.
    pub(in crate::state) fn discard_approvals_of(&mut self, subject: &Subject) -> Vec<String> {
        let mut changed = Vec::new();
        for (name, mut bundle) in self.delivery.bundles.clone() {
            let Some(rollout) = bundle.rollout.as_ref().and_then(|rollout| without_approvals_of(rollout, subject))
            else {
                continue;
            };
            if rollout.state == State::Done {
                let waiting =
                    rollout.without_exempt(&bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).collect());
                if waiting.is_empty() {
                    continue;
                }
                withdraw_clearance(Arc::make_mut(&mut bundle), rollout.revision, &waiting);
            }
            Arc::make_mut(&mut bundle).rollout = Some(Arc::new(rollout));
            self.delivery.bundles.insert(name.clone(), bundle);
            changed.push(name);
        }
        changed
    }
}

/// These clusters, and new ones, would otherwise get a finished release as the last proven one, or by a rollback.
fn withdraw_clearance(bundle: &mut Bundle, revision: Option<Digest>, waiting: &RoaringBitmap) {
    bundle.proofs.missed.0 -= waiting;
    let cleared = bundle.goals.in_force.keys().copied().collect::<RoaringBitmap>() - waiting;
    Arc::make_mut(&mut bundle.past.revisions).unapproved.extend(revision.map(|id| (id, Bits(cleared))));
}

impl Rollout {
    /// Call it as the current group ends, which it also does if all its clusters are offline or suspended.
    pub(super) fn record_use_of_approvals(&mut self) {
        let Some(wave) = self.current.as_ref().filter(|_| !self.is_rollback).map(|group| group.wave) else { return };
        let has_updated = has_updated_current_group(self);
        self.turns.edit(|turns| {
            turns.first_idle_wave = if has_updated { Some(wave + 1) } else { turns.first_idle_wave.or(Some(wave)) };
        });
    }
}

fn has_updated_current_group(rollout: &Rollout) -> bool {
    !rollout.without_exempt(&(&rollout.members.0 & &rollout.moved.0)).is_empty()
}

/// `None` if there is nothing to discard.
fn without_approvals_of(rollout: &Rollout, subject: &Subject) -> Option<Rollout> {
    let actor = subject.actor();
    // As in `approve`, the spellings of an address are one person.
    let is_revoked = |by: &Attribution| match subject.kind {
        SubjectKind::User => by.actor.eq_ignore_ascii_case(&actor),
        _ => by.actor == actor,
    };
    let counted = rollout.approvers.iter().flat_map(|(wave, given)| given.iter().map(move |by| (wave, by)));
    let own = counted.chain(&rollout.approved).filter(|(_, by)| is_revoked(by));
    let waves: BTreeSet<u32> = own.map(|(wave, _)| *wave).filter(|wave| !has_used_approval(rollout, *wave)).collect();
    let mut next = (!waves.is_empty()).then(|| rollout.clone())?;
    for wave in waves {
        next.approved.remove(&wave);
        next.approvers.entry(wave).or_default().retain(|by| !is_revoked(by));
    }
    next.approvers.retain(|_, given| !given.is_empty());
    Some(next)
}

/// An approval also gates later waves, so that of an empty wave is used only when one of those updates a cluster.
fn has_used_approval(rollout: &Rollout, wave: u32) -> bool {
    let by_ended_group = match rollout.turns.first_idle_wave {
        Some(idle) => wave < idle,
        // No group has ended since the hub was upgraded to 0.4.0 or later.
        None => rollout.current.as_ref().map_or(rollout.state == State::Done, |current| {
            rollout.entered.iter().any(|(group, _)| group != current && group.wave >= wave)
        }),
    };
    let by_current_group = rollout.current.as_ref().is_some_and(|group| group.wave >= wave);
    rollout.approved.contains_key(&wave) && (by_ended_group || by_current_group && has_updated_current_group(rollout))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use hub_desired::waves::WaveGroup;

    use super::*;

    fn by(name: &str) -> Attribution {
        Attribution { actor: format!("user:{name}"), reason: String::new() }
    }

    fn revoke_ann(rollout: &Rollout) -> Option<Rollout> {
        without_approvals_of(rollout, &Subject::new(SubjectKind::User, "ann"))
    }

    #[test]
    fn only_approvals_that_have_updated_a_cluster_stay() {
        let group = |wave| WaveGroup { wave, group: String::new() };
        // Wave 1 is empty, and wave 2 waits for its window.
        let mut rollout = Rollout {
            approved: (0..4).map(|wave| (wave, by("ann"))).collect(),
            entered: vec![(group(0), 0), (group(2), 0)],
            current: Some(group(2)),
            ..Rollout::default()
        };
        rollout.members.0.insert(7);
        assert_eq!(Vec::from_iter(revoke_ann(&rollout).unwrap().approved.into_keys()), [0]);
        rollout.moved.0.insert(7);
        assert_eq!(Vec::from_iter(revoke_ann(&rollout).unwrap().approved.into_keys()), [0, 1, 2]);
        assert_eq!(revoke_ann(&Rollout { state: State::Done, current: None, ..rollout }), None);
    }

    #[test]
    fn a_complete_count_reopens_and_keeps_the_other_people() {
        let approvers = [(0, vec![by("Ann"), by("bob")]), (1, vec![by("ann")])].into();
        let next = revoke_ann(&Rollout { approvers, approved: [(0, by("bob"))].into(), ..Rollout::default() }).unwrap();
        assert!(next.approved.is_empty());
        assert_eq!(next.approvers, [(0, vec![by("bob")])].into());
    }
}
