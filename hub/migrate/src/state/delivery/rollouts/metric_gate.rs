//! The replicated verdict of a wave's metric gates. The leader measures, and logs only the changes.
//!
//! **Invariant:** a gated wave ends only after a good measurement at the end of its soak, or by an operator's decision.
//! Time without data does not count towards the soak.

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::MetricGate;
use hub_desired::waves::WaveGroup;
use proto_model::failure::Failure;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::track_record::record_failures;
use crate::state::delivery::rollouts::shared_commits::share_failure;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::rollout::{Rollout, State, Step};
use crate::state::{Bundle, FAILED_NAMED_MAX, GateBreach, StoredFailure};

/// The latest verdict on all gates of the current group. Times are fleet time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum GateVerdict {
    Passed {
        at_millis: u64,
    },
    NoData {
        since_millis: u64,
        reason: String,
    },
    Failed {
        reason: String,
    },
    /// For a group that has passed: a gate is out of bounds, or none is any more. From level 11.
    Later(Option<GateBreach>),
}

/// A verdict, and the wave that it is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GateResult {
    pub bundle: String,
    pub rollout: u64,
    pub group: WaveGroup,
    pub verdict: GateVerdict,
}

/// Ignores a result that arrives after its wave has ended or stopped.
pub(in crate::state::delivery) fn record_gate_result(handler: &mut DeliveryHandler<'_>, result: &GateResult) {
    if let GateVerdict::Later(breach) = &result.verdict {
        return record_later_result(handler, result, breach.as_ref());
    }
    let Some(known) = handler.delivery.bundles.get(&result.bundle) else { return };
    let is_current = |rollout: &&Rollout| {
        rollout.number == result.rollout
            && rollout.current.as_ref() == Some(&result.group)
            && !rollout.active_gates().is_empty()
    };
    let Some(mut rollout) = known.rollout.as_deref().filter(is_current).cloned() else { return };
    let mut bundle = (**known).clone();
    let now = handler.header.clock_millis();
    if let Some(GateVerdict::NoData { since_millis, .. }) = &rollout.gate {
        rollout.soak_start += now.saturating_sub(rollout.soak_start.max(*since_millis));
    }
    rollout.gate = Some(match result.verdict.clone() {
        GateVerdict::NoData { reason, .. } => GateVerdict::NoData { since_millis: now, reason },
        other => other,
    });
    if let GateVerdict::Failed { reason } = &result.verdict {
        // Failing the measured clusters makes retry, resume and rollback work as after any other failure.
        let clusters = bundle.gated_clusters(&rollout, &rollout.members);
        let room = FAILED_NAMED_MAX.saturating_sub(rollout.failure_causes.len());
        rollout.failed_status.extend(clusters.iter().map(|cluster| (cluster, bundle.reports.observed_status(cluster))));
        let cause = StoredFailure::from(Failure::MetricGate { reason: reason.clone() });
        rollout.failure_causes.extend(clusters.iter().take(room).map(|cluster| (cluster, cause.clone())));
        record_failures(&mut bundle, &clusters);
        rollout.apply_step(&Step::Fail(Bits(clusters)), now);
        rollout.apply_step(&Step::Stop(result.group.clone()), now);
    }
    let failed = known.rollout.as_ref().map(|before| &rollout.failed.0 - &before.failed.0).unwrap_or_default();
    bundle.rollout = Some(Arc::new(rollout));
    share_failure(handler, &result.bundle, &mut bundle, &failed);
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(result.bundle.clone(), Arc::new(bundle));
}

fn record_later_result(handler: &mut DeliveryHandler<'_>, result: &GateResult, breach: Option<&GateBreach>) {
    let mut bundle = handler.delivery.bundle_or_new(&result.bundle);
    let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.number == result.rollout) else { return };
    for passed in Arc::make_mut(rollout).passed_gates.iter_mut().filter(|passed| passed.group == result.group) {
        passed.breach = breach.cloned();
    }
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(result.bundle.clone(), Arc::new(bundle));
}

impl Bundle {
    /// The members that a group's gates measure: updated, and neither skipped nor failed. A cluster from
    /// which the bundle was removed has nothing to measure.
    pub(crate) fn gated_clusters(&self, rollout: &Rollout, members: &Bits) -> RoaringBitmap {
        let updated = ((&members.0 & &rollout.moved.0) - &rollout.skipped.0) - &rollout.failed.0;
        updated.iter().filter(|cluster| self.assignments.pairs.contains_key(cluster)).collect()
    }
}

/// Applies Git's edits of existing gates to the current rollout. Unlike the rest of the policy they cannot wait for
/// the next one, because a mistyped query holds this one.
pub(in crate::state::delivery) fn update_metric_gates(bundle: &mut Bundle) {
    let Some(wanted) = bundle.goals.wanted().2.cloned() else { return };
    let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.policy.has_metric_gates()) else { return };
    let rollout = Arc::make_mut(rollout);
    let before = rollout.active_gates().to_vec();
    for (index, wave) in rollout.policy.waves.iter_mut().enumerate().filter(|(_, wave)| !wave.metrics.is_empty()) {
        let same = match wave.name {
            Some(_) => wanted.waves.iter().find(|other| other.name == wave.name),
            None => wanted.waves.get(index),
        };
        if let Some(same) = same {
            wave.metrics.clone_from(&same.metrics);
        }
    }
    if wanted.prometheus.is_some() {
        rollout.policy.prometheus.clone_from(&wanted.prometheus);
    }
    if rollout.active_gates() != before && matches!(rollout.gate, Some(GateVerdict::Passed { .. })) {
        rollout.gate = None;
    }
}

impl Rollout {
    /// The gates that the current group must still satisfy. None are left once an operator has expedited the rollout, or
    /// resumed it after a gate failed.
    pub(crate) fn active_gates(&self) -> &[MetricGate] {
        let applies = self.state == State::Running && !self.skips_gates() && self.gate_failure().is_none();
        let wave = self.current.as_ref().filter(|_| applies).and_then(|at| self.policy.waves.get(at.wave as usize));
        wave.map(|wave| &wave.metrics[..]).unwrap_or_default()
    }

    /// The fleet time at which the current group's soak ends, if its clusters stay healthy and its gates have data.
    pub(crate) fn soak_end(&self) -> u64 {
        let wave = self.current.as_ref().and_then(|at| self.policy.waves.get(at.wave as usize));
        self.soak_start + wave.map_or(0, |wave| wave.soak_secs() * 1_000)
    }

    /// Why the gates hold the current group, if they lack data.
    pub(crate) fn gate_without_data(&self) -> Option<&str> {
        match &self.gate {
            Some(GateVerdict::NoData { reason, .. }) if !self.active_gates().is_empty() => Some(reason),
            _ => None,
        }
    }

    /// Why a gate failed the current group, if one did.
    pub(crate) fn gate_failure(&self) -> Option<&str> {
        match &self.gate {
            Some(GateVerdict::Failed { reason }) => Some(reason),
            _ => None,
        }
    }
}
