//! The history of a bundle's releases and rollouts.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::waves::title;
use proto_model::failure::Failure;
use proto_model::{Digest, Report};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::command::Observed;
use crate::state::delivery::releases::commit_results::record_finished;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Delivery};

/// The maximum number of failed clusters named in a record; the rest are only counted.
pub const FAILED_NAMED_MAX: usize = 50;

/// A release that is or was the bundle's goal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub release: Digest,
    /// The first commit that produced it.
    pub commit: String,
    pub variants: BTreeSet<Digest>,
    /// The target clusters of each variant.
    #[serde(default)]
    pub clusters: BTreeMap<Digest, Bits>,
    /// The variants with which clusters took objects over from other bundles while this was the newest release.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "took")]
    pub took_over: BTreeMap<Digest, Bits>,
    pub at_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RolloutRecord {
    pub number: u64,
    pub release: Digest,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    #[serde(rename = "is_back")]
    pub is_rollback: bool,
    /// The state in which it ended or was superseded.
    pub state: State,
    /// 0 while it is in progress.
    pub ended_unix_millis: u64,
    /// The waves that started, in order.
    pub waves: Vec<WaveRecord>,
    /// The number of clusters that it updated.
    pub moved: u64,
    pub failed: Vec<FailedCluster>,
    /// The number of failed clusters not listed in `failed`.
    pub failed_more: u64,
    /// The id of the revision that it deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Digest>,
    /// The number of clusters that a rollback did not restore.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub unrestored: u64,
    /// The clusters that an unfinished rollout updated, or whose wave it passed.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub reached: Bits,
    /// As in [`Rollout`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<Attribution>,
    /// As in [`Rollout`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
}

/// How a rollout has ended. A rollback that follows it has a record of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending<'a> {
    Completed,
    Failed,
    Aborted(&'a Attribution),
    /// A newer release has replaced it, on request or by itself.
    Superseded(Option<&'a Attribution>),
    /// It never started, because its release is withdrawn.
    Refused,
}

impl RolloutRecord {
    /// `None` while it is in progress.
    #[must_use]
    pub fn ending(&self) -> Option<Ending<'_>> {
        match &self.state {
            State::Done => Some(Ending::Completed),
            State::Failed(_) => Some(Ending::Failed),
            State::Aborted(by) if self.is_superseded => Some(Ending::Superseded(Some(by))),
            State::Aborted(_) if self.state.is_refused() => Some(Ending::Refused),
            State::Aborted(by) => Some(Ending::Aborted(by)),
            State::Running | State::Paused(_) => (self.ended_unix_millis > 0).then_some(Ending::Superseded(None)),
        }
    }
}

/// A failed cluster: its name, last status and cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailedCluster(pub String, pub Observed, #[serde(default)] pub Option<Arc<Failure>>);

impl FailedCluster {
    /// The stored cause, or else the status.
    #[must_use]
    pub fn cause(&self) -> Cow<'_, Failure> {
        let Observed(sync, health, _) = self.1;
        self.2.as_deref().map_or(Cow::Owned(Failure::Reported { sync, health, problem: None }), Cow::Borrowed)
    }

    /// The cause as one sentence.
    #[must_use]
    pub fn reason(&self) -> String {
        self.cause().to_string()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaveRecord {
    /// The wave's name, with its group.
    pub title: String,
    pub began_unix_millis: u64,
    /// When the next wave was entered or the rollout ended; 0 if not yet or unknown.
    #[serde(default)]
    pub ended_unix_millis: u64,
    pub approved: Option<Attribution>,
    /// The people who approved it, if it needed signed-in ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<Attribution>,
}

/// The release digest of the bundle's current goal.
pub(in crate::state::delivery) fn release_of(delivery: &Delivery, bundle: &Bundle) -> Digest {
    hub_desired::goal::release_digest(&delivery.pairs.variants(bundle.goals.in_force.values().copied()))
}

impl DeliveryView<'_> {
    pub(in crate::state) fn rollout_record(
        &self,
        bundle: &Bundle,
        rollout: &Rollout,
        ended_unix_millis: u64,
    ) -> RolloutRecord {
        let last = rollout.entered.len().saturating_sub(1);
        let wave = |(at, (group, began)): (usize, &(hub_desired::waves::WaveGroup, u64))| WaveRecord {
            title: title(&rollout.policy, group),
            began_unix_millis: *began,
            ended_unix_millis: if at == last { ended_unix_millis } else { rollout.left.get(at).copied().unwrap_or(0) },
            approved: rollout.approval_of(group.wave).cloned(),
            approvers: rollout.approvers_of(group.wave).map(|(_, given)| given.to_vec()).unwrap_or_default(),
        };
        let named = rollout.failed.0.iter().take(FAILED_NAMED_MAX).filter_map(|cluster| {
            let (name, _) = self.membership.by_number(cluster)?;
            let status =
                rollout.failed_status.get(&cluster).copied().unwrap_or_else(|| bundle.reports.observed_status(cluster));
            let cause = rollout.failure_causes.get(&cluster).cloned();
            Some(FailedCluster(name.to_owned(), status, cause))
        });
        RolloutRecord {
            number: rollout.number,
            release: rollout.release,
            commit: rollout.commit.clone(),
            is_rollback: rollout.is_rollback,
            state: rollout.state.clone(),
            ended_unix_millis,
            waves: rollout.entered.iter().enumerate().map(wave).collect(),
            moved: rollout.moved.0.len(),
            failed: named.collect(),
            failed_more: rollout.failed.0.len().saturating_sub(FAILED_NAMED_MAX as u64),
            revision: rollout.revision,
            unrestored: if rollout.is_rollback { super::rollback::not_rolled_back(bundle).len() } else { 0 },
            reached: reached(rollout),
            requested_by: rollout.requested_by.clone(),
            is_superseded: rollout.is_superseded,
        }
    }

    /// The bundle's earlier rollouts and its current one, oldest first.
    pub(in crate::state) fn rollout_records(&self, bundle: &Bundle) -> Vec<RolloutRecord> {
        let current = bundle.rollout.iter().map(|one| self.rollout_record(bundle, one, one.ended_unix_millis));
        bundle.past.rollouts.iter().cloned().chain(current).collect()
    }
}

/// Adds the bundle's rollout to its history, before another one replaces it.
pub(in crate::state::delivery) fn archive_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.clone().filter(|last| !last.entered.is_empty()) else { return };
    let ended = if last.ended_unix_millis > 0 { last.ended_unix_millis } else { handler.header.at_unix_millis() };
    record_finished(handler, bundle, &last);
    bundle.past.rollouts.push_back(handler.view().rollout_record(bundle, &last, ended));
    while bundle.past.rollouts.len() > limits::RELEASES_KEPT {
        bundle.past.rollouts.pop_front();
    }
}

/// The value of [`RolloutRecord::reached`].
fn reached(rollout: &Rollout) -> Bits {
    if rollout.state == State::Done || rollout.is_rollback {
        return Bits::default();
    }
    let is_tested = !rollout.without_exempt(&rollout.moved.0).is_disjoint(&rollout.passed.0);
    Bits(if is_tested { &rollout.moved.0 | &rollout.passed.0 } else { rollout.moved.0.clone() })
}

impl Delivery {
    /// A bundle's status in a cluster, with the first problem from its last report, or from that of a dependent which it has
    /// broken.
    pub fn reported_failure(
        &self,
        name: &str,
        bundle: &Bundle,
        cluster: ClusterId,
        report_of: impl Fn(&str) -> Option<Arc<Report>>,
    ) -> Failure {
        match bundle.harmed_dependent(cluster).and_then(|other| self.bundles.get_key_value(other)) {
            Some((other, dependent)) => Failure::InDependent {
                bundle: other.clone(),
                cause: Box::new(dependent.reports.failure(cluster, report_of(other).as_deref())),
            },
            None => bundle.reports.failure(cluster, report_of(name).as_deref()),
        }
    }
}

/// Adds a release unless it is the current one. Removing a bundle adds the empty release.
pub(in crate::state::delivery) fn record_release(
    bundle: &mut Bundle,
    release: Digest,
    commit: &str,
    at_unix_millis: u64,
) {
    if bundle.past.release == release {
        return;
    }
    bundle.past.release = release;
    bundle.past.releases.push_back(Release {
        release,
        commit: commit.into(),
        variants: BTreeSet::new(),
        clusters: BTreeMap::new(),
        took_over: BTreeMap::new(),
        at_unix_millis,
    });
    let is_rolling_back = bundle.is_rolling_back();
    while bundle.past.releases.len() > limits::RELEASES_KEPT {
        let Some(oldest) = bundle.past.releases.pop_front() else { return };
        let is_kept = |variant: &Digest| bundle.past.releases.iter().any(|release| release.variants.contains(variant));
        bundle.proofs.rejected.retain(|variant| !oldest.variants.contains(variant) || is_kept(variant));
        // Carry transfers forward, so that the guard keeps holding a rollback's deletions however many commits
        // follow.
        for (variant, clusters) in oldest.took_over.into_iter().filter(|_| is_rolling_back) {
            clusters.0.iter().for_each(|cluster| bundle.past.record_takeover(variant, cluster));
        }
    }
}
