//! The state of the other bundles in a rollout's clusters. From level 11.
//!
//! `planner::application` decides, and this stores its [`Finding`]s. A cluster with a finding is not passing, whatever its own
//! spoke says, so the soak, the deadline, `crashGrace` and the failure budget work as for any other verdict.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::verdict::Verdict;
use proto_model::{Health, Sync};
use roaring::{MultiOps as _, RoaringBitmap};
use serde::{Deserialize, Serialize};

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::bundle::update_crashing;
use crate::state::delivery::rollouts::catch_ups::end_catch_up;
use crate::state::delivery::rollouts::rollback::update_unrestored;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Application {
    /// By bundle, including the rollout's own. A bundle that worked everywhere has no entry.
    baselines: BTreeMap<String, Baseline>,
    /// No cluster is in two of them.
    pub findings: Vec<Finding>,
}

/// The clusters in which a bundle did not work before the release arrived or, in the others, before the rollout began.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Baseline {
    pub(crate) broken: Bits,
    /// Includes the broken ones.
    pub(crate) unready: Bits,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Finding {
    pub effect: Effect,
    /// The bundle that does not work.
    pub bundle: String,
    pub clusters: Bits,
}

/// The meaning of a bundle's trouble for a release. The first that applies to a cluster counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Effect {
    /// The release does not work while this dependency does not.
    DependencyDown,
    /// The release has stopped working, and a change of this other bundle may be the cause.
    BrokenBy(String),
    /// The release, or this commit of another bundle, may be the cause.
    TwoCommits { bundle: String, commit: String },
    /// The release has broken a dependent, and fails after `crashGrace`.
    Breaks,
    /// A watched bundle is broken, and that cannot fail the release.
    NeighbourBroken,
    /// A dependent is no longer ready, and the release fails if that lasts until its deadline.
    Disturbs,
    /// A watched bundle is not ready, and that cannot fail the release.
    NeighbourUnready,
}

impl Effect {
    /// Whether the release's deadline runs.
    pub(crate) fn counts_against_release(&self) -> bool {
        matches!(self, Self::Breaks | Self::Disturbs)
    }

    /// Whether the release itself does not work, and another bundle is the likelier cause.
    pub(crate) fn is_excuse(&self) -> bool {
        matches!(self, Self::DependencyDown | Self::BrokenBy(_))
    }

    /// Whether something is broken, and only a recovery or an operator ends the wait.
    pub(crate) fn is_unresolved(&self) -> bool {
        matches!(self, Self::TwoCommits { .. } | Self::NeighbourBroken)
    }

    pub(in crate::state::delivery) fn verdict(&self) -> Verdict {
        if *self == Self::Breaks { Verdict::Failing } else { Verdict::Pending }
    }
}

impl Application {
    pub(super) fn is_empty(&self) -> bool {
        self.baselines.is_empty() && self.findings.is_empty()
    }

    /// The reverse of [`Self::unready_in`].
    pub(in crate::state::delivery) fn recall_unready(&mut self, cluster: ClusterId, bundles: &[(String, bool)]) {
        for (name, is_broken) in bundles {
            let baseline = self.baselines.entry(name.clone()).or_default();
            baseline.unready.0.insert(cluster);
            baseline.broken.0.extend(is_broken.then_some(cluster));
        }
    }

    pub(crate) fn clusters_where(&self, is_selected: impl Fn(&Effect) -> bool) -> RoaringBitmap {
        self.findings.iter().filter(|finding| is_selected(&finding.effect)).map(|finding| &finding.clusters.0).union()
    }
}

impl Rollout {
    pub(super) fn set_findings(&mut self, findings: &[Finding], now_millis: u64) {
        let before = std::mem::replace(&mut self.application.findings, findings.to_vec());
        for finding in findings {
            let same = before.iter().filter(|old| old.effect == finding.effect).map(|old| &old.clusters.0).union();
            for cluster in (&finding.clusters.0 - same) & &self.moved.0 {
                if finding.effect == Effect::Breaks || !self.unhealthy.contains_key(&cluster) {
                    self.record_verdict(cluster, Some(finding.effect.verdict()), false, now_millis);
                }
            }
        }
    }
}

impl Bundle {
    pub(crate) fn findings(&self) -> &[Finding] {
        self.rollout.as_ref().map_or(&[], |rollout| &rollout.application.findings)
    }

    pub(crate) fn finding(&self, cluster: ClusterId) -> Option<&Finding> {
        self.findings().iter().find(|finding| finding.clusters.contains(cluster))
    }

    /// The clusters with a finding of these effects.
    pub(crate) fn with_effect(&self, is_selected: impl Fn(&Effect) -> bool) -> RoaringBitmap {
        self.rollout.as_ref().map(|rollout| rollout.application.clusters_where(is_selected)).unwrap_or_default()
    }

    /// The dependent whose report has the cause, if the release itself works in a cluster.
    pub(crate) fn harmed_dependent(&self, cluster: ClusterId) -> Option<&str> {
        let finding = self.finding(cluster).filter(|finding| finding.effect.counts_against_release())?;
        self.reports.is_passing_alone(cluster).then_some(&finding.bundle)
    }

    /// The clusters in which the bundle has worked, and now is failing or not ready for a cause other than a node or a pause.
    pub(crate) fn unready(&self) -> RoaringBitmap {
        let unhealthy = (&*self.reports.with_health(Health::Progressing) - &*self.reports.with_sync(Sync::Waiting))
            | &*self.reports.with_health(Health::Degraded);
        let unready = (unhealthy - &self.reports.verdicts().passing.0 - &self.reports.verdicts().no_evidence.0)
            | &self.reports.verdicts().failing.0;
        (unready & &self.reports.installed().0) - &self.reports.suspended().0 - &self.assignments.removing.0
    }

    /// The clusters in which the rollout waits for its release to start working.
    pub(crate) fn updating(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        let Some(rollout) = self.rollout.as_ref().filter(|_| self.is_soaking()) else { return RoaringBitmap::new() };
        let is_starting =
            |cluster: &ClusterId| rollout.unhealthy.contains_key(cluster) && !rollout.soaks.is_interrupted(*cluster);
        (clusters - &rollout.failed.0).into_iter().filter(is_starting).collect()
    }
}

/// Whether only a recovery, an operator or a fix can move the rollout on.
pub(in crate::state::delivery) fn awaits_other_bundle(bundle: &Bundle) -> bool {
    let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| rollout.state == State::Running) else {
        return false;
    };
    let waiting = bundle.with_effect(|effect| !effect.counts_against_release());
    !waiting.is_empty()
        && !(bundle.with_effect(Effect::is_unresolved) | (waiting & bundle.reports.failing_alone()))
            .is_subset(&rollout.skipped.0)
}

/// A rollout that did not finish passes its comparison on, because its harm still counts against the next release, and a
/// rollback has to end it.
pub(in crate::state::delivery) fn application_for_next_rollout(bundle: &Bundle) -> Application {
    let Some(last) = &bundle.rollout else { return Application::default() };
    let mut application = last.application.clone();
    application.findings.retain(|finding| !finding.effect.is_excuse());
    application
}

/// Passes the findings of an entry on to `crashGrace`, and to the progress of a rollback or a catch-up.
pub(in crate::state::delivery) fn follow_findings(bundle: &mut Bundle, before: &Bundle, now_millis: u64) {
    if bundle.findings() == before.findings() {
        return;
    }
    let breaks = |one: &Bundle| one.with_effect(|effect| *effect == Effect::Breaks);
    for cluster in breaks(bundle) ^ breaks(before) {
        update_crashing(bundle, cluster, now_millis);
    }
    for cluster in before.with_effect(|_| true) {
        update_unrestored(bundle, cluster);
        if bundle.is_passing(cluster) {
            end_catch_up(bundle, cluster);
        }
    }
}

/// Call it before `clusters` are assigned the goal. `known` is the bundle before the entry.
pub(in crate::state::delivery) fn record_baselines(
    handler: &DeliveryHandler<'_>,
    name: &str,
    known: &Bundle,
    rollout: &mut Arc<Rollout>,
    clusters: &RoaringBitmap,
) {
    if clusters.is_empty() {
        return;
    }
    let mut compared = handler.delivery.links().watched_by(name);
    compared.extend(handler.delivery.dependencies(known));
    compared.insert(name, known);
    // The earlier release is still suspected there, so its baseline stays.
    let suspected = known.with_effect(|_| true) | (&known.proofs.unproven.0 & known.unready());
    let is_first = rollout.moved.is_empty();
    let renewed = if is_first { &known.reports.installed().0 | clusters } else { clusters.clone() } - suspected;
    let baselines = &mut Arc::make_mut(rollout).application.baselines;
    for (other_name, other) in &compared {
        let unready = other.unready() & &renewed;
        let broken = (other.reports.failing_alone() | &*other.reports.with_health(Health::Degraded)) & &renewed;
        if !unready.is_empty() || !broken.is_empty() || baselines.contains_key(*other_name) {
            let baseline = baselines.entry((*other_name).to_owned()).or_default();
            let lasting = &unready - other.updating(&unready);
            baseline.unready.0 = (&baseline.unready.0 - &renewed) | lasting | &broken;
            baseline.broken.0 = (&baseline.broken.0 - &renewed) | broken;
        }
    }
    baselines.retain(|other, baseline| !baseline.unready.is_empty() && compared.contains_key(other.as_str()));
}
