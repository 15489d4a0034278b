//! Records which bundles a release has failed with, and starts it again when one of them has a fix.
//!
//! One commit changes `db` and `web`, which depends on it:
//!
//! | in the canary | a fix for `web` restarts `db` | a fix for `db` restarts `web` |
//! |---|---|---|
//! | `web` fails, and `db` works | yes | yes, because either part may be at fault |
//! | both fail | no | yes |
//!
//! The broken `web` can fail `db` again before its fix has come through its waves. The arrival of that fix restarts `db` too.
//!
//! **Invariant:** a record is about one commit of its bundle, and a restart uses it up.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Bits;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::delivery::links::is_same_source;
use crate::state::delivery::rollouts::actions::clear_rejected;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JointFailure {
    /// The commit of the rollout that failed.
    pub(in crate::state::delivery) commit: String,
    /// By bundle name.
    pub(in crate::state::delivery) parts: BTreeMap<String, OtherPart>,
}

/// Another bundle's side of the failure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::state::delivery) struct OtherPart {
    /// The commit that it was rolling out. A later change is its fix.
    pub(in crate::state::delivery) commit: String,
    /// Whether its rollout has failed clusters too, so that its retry counts as a fix.
    pub(in crate::state::delivery) has_failed: bool,
    /// The failed clusters that its rollout had yet to update. Their update counts as a fix.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub(in crate::state::delivery) outdated: Bits,
}

impl OtherPart {
    fn of(bundle: &Bundle) -> Self {
        Self {
            commit: bundle.current_revision().map(|revision| revision.commit.clone()).unwrap_or_default(),
            has_failed: bundle.rollout.as_ref().is_some_and(|rollout| !rollout.failed.is_empty()),
            outdated: Bits::default(),
        }
    }
}

/// Call it when `failed` clusters of a bundle's rollout have just failed, and its dependencies' parts with them.
/// `failed_parts` has those clusters, by dependency.
pub(super) fn record_joint_failures(
    handler: &mut DeliveryHandler<'_>,
    (name, bundle): (&str, &mut Bundle),
    failed: &RoaringBitmap,
    failed_parts: &BTreeMap<String, RoaringBitmap>,
) {
    let view = handler.view();
    let is_shared = |other_name: &str, other: &Bundle, cluster: ClusterId| {
        is_same_source(name, other_name) && view.is_one_change([&*bundle, other], cluster)
    };
    let mut parts = BTreeMap::new();
    let mut harmed = RoaringBitmap::new();
    for cluster in failed {
        let dependent = bundle.harmed_dependent(cluster).and_then(|other| view.delivery.bundles.get_key_value(other));
        if let Some((other_name, other)) = dependent.filter(|(other_name, other)| is_shared(other_name, other, cluster))
        {
            let part = parts.entry(other_name.clone()).or_insert_with(|| OtherPart::of(other));
            if other.is_soaking() && !other.has_goal(cluster) {
                part.outdated.0.insert(cluster);
            }
            harmed.insert(cluster);
        }
    }
    let earlier = earlier_parts(bundle, failed).filter(|_| harmed == *failed);
    parts = earlier.map(|earlier| earlier.into_iter().chain(parts).collect()).unwrap_or_default();
    for (other_name, other) in view.delivery.dependencies(bundle) {
        let Some(cluster) = (failed - &harmed).iter().find(|cluster| is_shared(other_name, other, *cluster)) else {
            continue;
        };
        if other.is_soaking() {
            parts.insert(other_name.to_owned(), OtherPart::of(other));
        } else if other.is_rolling_back() && !other.has_goal(cluster) {
            // It has failed a moment earlier.
            let commit = view.delivery.assigned_commit(other, cluster).unwrap_or_default().to_owned();
            parts.insert(other_name.to_owned(), OtherPart { commit, has_failed: true, outdated: Bits::default() });
        }
    }
    set_parts(bundle, parts);

    for (other_name, clusters) in failed_parts {
        let mut other = handler.delivery.bundle_or_new(other_name);
        let has_own_fault = !(other.reports.failing_alone() | other.reports.apply_failed()).is_disjoint(clusters);
        let mut parts = earlier_parts(&other, clusters).filter(|_| !has_own_fault);
        parts.iter_mut().for_each(|parts| parts.extend([(name.to_owned(), OtherPart::of(bundle))]));
        set_parts(&mut other, parts.unwrap_or_default());
        handler.delivery.bundles.insert(other_name.clone(), Arc::new(other));
    }
}

/// The parts that the rollout had failed with before `latest` clusters did; `None` if it had failed alone.
fn earlier_parts(bundle: &Bundle, latest: &RoaringBitmap) -> Option<BTreeMap<String, OtherPart>> {
    if bundle.rollout.as_ref()?.failed.0.is_subset(latest) {
        return Some(BTreeMap::new());
    }
    Some(bundle.proofs.joint_failure.as_ref()?.parts.clone())
}

fn set_parts(bundle: &mut Bundle, parts: BTreeMap<String, OtherPart>) {
    let commit = bundle.rollout.as_ref().map(|rollout| rollout.commit.clone()).unwrap_or_default();
    bundle.proofs.joint_failure = (!parts.is_empty()).then(|| Arc::new(JointFailure { commit, parts }));
}

impl DeliveryView<'_> {
    /// The record of the failure that keeps a bundle from its goal in Git. An operator's abort or pin is no such failure.
    pub(in crate::state::delivery) fn standing_joint_failure<'b>(
        &self,
        bundle: &'b Bundle,
    ) -> Option<&'b JointFailure> {
        let failure = bundle.proofs.joint_failure.as_deref()?;
        let rollout = bundle.rollout.as_deref()?;
        if bundle.goals.pinned.is_some() || bundle.goals.stale {
            return None;
        }
        let is_standing = if rollout.is_rollback || rollout.state.is_refused() {
            bundle.proofs.withdrawal.as_ref().is_some_and(|withdrawal| withdrawal.commit() == failure.commit)
                && self.delivery.is_rejected(bundle, bundle.goals.wanted().0)
        } else {
            matches!(rollout.state, State::Failed(_))
        };
        is_standing.then_some(failure)
    }
}

/// Does what `drover rollout retry` would.
pub(in crate::state::delivery) fn restart(bundle: &mut Bundle, now_millis: u64) {
    clear_rejected(bundle);
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| !rollout.is_rollback).map(Arc::make_mut) {
        rollout.restart_deadlines(&rollout.failed.0.clone(), now_millis);
        rollout.state = State::Running;
    }
}
