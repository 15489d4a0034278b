//! The replicated progress of a bundle's rollout through its waves.
//!
//! [`Rollout`] holds what must survive a leader change. The planner (`planner::rollout`) chooses the next [`Step`]s,
//! and [`Rollout::apply_step`] applies them identically on every replica.
//!
//! **Invariant:** a cluster counts as healthy only by a report on *this* goal, sent after the goal was assigned. A
//! missing report never counts as healthy.
//!
//! **Invariant:** soaks and deadlines use fleet time (milliseconds), which the leader writes into its entries and which
//! stops while there is no leader. Wall-clock time only opens maintenance windows.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::selector::Selector;
use hub_desired::waves::WaveGroup;
use imbl::OrdMap;
use proto_model::Digest;
use proto_model::failure::Failure;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::Observed;
use crate::state::delivery::rollouts::relapses::RELAPSE_MILLIS;
use crate::state::delivery::rollouts::soaks::UNNOTICED_OUTAGE_MILLIS;
use crate::state::{
    Application, ApprovalScope, CatchUps, ClusterId, Column, Finding, GateVerdict, PairId, PassedGates, Prepulls,
    Relapses, Since, Soaks, Turns,
};

const ABRIDGED_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rollout {
    /// Increases with each rollout of the bundle.
    pub number: u64,
    /// Digest of the goal. Approvals refer to it.
    pub goal: Digest,
    pub release: Digest,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// A copy of the policy. Edits take effect with the next rollout, except those of metric gates and
    /// those that `policies` lists.
    pub policy: RolloutPolicySpec,
    /// `None` before the first wave and after the last.
    #[serde(rename = "at")]
    pub current: Option<WaveGroup>,
    /// The clusters of the current group.
    pub members: Bits,
    /// The clusters of earlier groups.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub passed: Bits,
    /// The fleet time at which a cluster of the current group last became healthy.
    #[serde(rename = "well_since")]
    pub soak_start: u64,
    /// The fleet time since which each updated cluster of the current group has been healthy.
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    #[serde(rename = "well")]
    pub healthy_since: Column<u64>,
    /// A rollback goes through the waves in reverse and ignores soaks, windows, budgets and approvals.
    #[serde(rename = "is_back")]
    pub is_rollback: bool,
    /// The interned pair that each updated cluster had before.
    #[serde(rename = "before")]
    pub previous_pairs: Column<Option<PairId>>,
    /// Clusters that have been assigned the goal.
    pub moved: Bits,
    /// Updated clusters that are not healthy, with the fleet time at which their deadline started.
    #[serde(rename = "late")]
    pub unhealthy: Column<u64>,
    /// Unhealthy clusters that wait for a dependency. Their deadline does not run.
    #[serde(rename = "waiting")]
    pub blocked: Bits,
    /// Clusters that missed the deadline or cannot apply the goal. They stay failed until an operator retries them.
    pub failed: Bits,
    /// Failures that an operator accepted by resuming. They no longer count against the failure budget.
    #[serde(rename = "forgiven")]
    pub accepted_failures: Bits,
    /// Retried clusters. They get a full deadline, whatever they reported before.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub retried: Bits,
    /// Clusters that were offline or suspended when their wave ran. They catch up later.
    #[serde(rename = "aside")]
    pub deferred: Bits,
    /// Clusters that an operator excluded from this rollout.
    pub skipped: Bits,
    /// Approvals, by wave index.
    pub approved: BTreeMap<u32, Attribution>,
    /// The people who have approved a wave that needs several, by wave index. The last one is also in `approved`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub approvers: BTreeMap<u32, Vec<Attribution>>,
    pub state: State,
    /// Set if an operator lifted soaks, windows and failure budgets.
    pub expedited: Option<Attribution>,
    /// The status of each failed cluster at the time it failed.
    #[serde(rename = "failed_as")]
    pub failed_status: OrdMap<u32, Observed>,
    /// Why they failed, for up to `FAILED_NAMED_MAX` clusters.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    #[serde(rename = "failed_words")]
    pub failure_causes: OrdMap<u32, Arc<Failure>>,
    /// When each group started, in Unix milliseconds. For display only.
    pub entered: Vec<(WaveGroup, u64)>,
    /// When each of those groups ended, in Unix milliseconds; 0 if unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<u64>,
    /// 0 until all waves are done.
    pub ended_unix_millis: u64,
    /// The wall-clock time of the entry being applied.
    pub at_unix_millis: u64,
    /// The verdict of the current group's metric gates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<GateVerdict>,
    /// The id of the revision that it deploys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Digest>,
    #[serde(default, skip_serializing_if = "Since::is_absent")]
    pub relapses: Since<Relapses>,
    #[serde(default, skip_serializing_if = "Prepulls::is_empty")]
    pub prepulls: Prepulls,
    #[serde(default, skip_serializing_if = "Since::is_absent")]
    pub approval_scope: Since<ApprovalScope>,
    #[serde(default, skip_serializing_if = "Soaks::is_empty")]
    pub soaks: Soaks,
    /// For a rollback, the clusters that did not work when it began. Pacing has nothing to protect there.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub broken: Bits,
    #[serde(default, skip_serializing_if = "Since::is_absent")]
    pub turns: Since<Turns>,
    #[serde(default, skip_serializing_if = "Application::is_empty")]
    pub application: Application,
    /// For `cover`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_overrides: Vec<Selector>,
    /// The clusters that each wave with `cover` has updated, by wave index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub canaries: BTreeMap<u32, Bits>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passed_gates: Vec<PassedGates>,
    #[serde(default, skip_serializing_if = "CatchUps::is_empty")]
    pub catch_ups: CatchUps,
    /// For a rollback, the clusters that get newer content than they have.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub updates: Bits,
    /// For a rollback, the operator who asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<Attribution>,
    /// Whether it is in the state `Aborted` only to make way for the queued release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    #[default]
    Running,
    /// This group exceeded its failure budget, or failed a metric gate.
    Failed(WaveGroup),
    Paused(Attribution),
    Aborted(Attribution),
    /// All waves are done. Clusters that were offline or joined later still catch up.
    Done,
}

/// The operator behind an action, and their reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attribution {
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "why")]
    pub reason: String,
}

impl Attribution {
    /// A copy whose texts fit into a receipt, without control characters.
    #[must_use]
    pub fn abridged(actor: &str, reason: &str) -> Self {
        let abridge = |text: &str| text[..text.floor_char_boundary(ABRIDGED_BYTES_MAX)].replace(char::is_control, " ");
        Self { actor: abridge(actor), reason: abridge(reason) }
    }
}

/// One state change of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// The next group starts, with these clusters. That can be an earlier group, which has gained clusters.
    Enter(WaveGroup, Bits),
    /// The membership of the current group changed.
    Members(Bits),
    /// These updated clusters became unhealthy or went offline.
    #[serde(rename = "Late")]
    Unhealthy(Bits),
    #[serde(rename = "Well")]
    Healthy(Bits),
    /// These clusters wait for a dependency.
    #[serde(rename = "Waits")]
    Blocked(Bits),
    /// These clusters no longer wait for a dependency, so their deadline restarts.
    #[serde(rename = "Goes")]
    Unblocked(Bits),
    Fail(Bits),
    /// These clusters are offline or suspended during their wave.
    #[serde(rename = "Aside")]
    Defer(Bits),
    /// These deferred clusters are available again.
    #[serde(rename = "Heard")]
    Available(Bits),
    /// This group exceeded its failure budget.
    Stop(WaveGroup),
    End,
    /// Sets [`ApprovalScope::is_waived`].
    WaiveApproval(bool),
    /// These clusters disconnected during their update. Each gets a new deadline once, when it reports again.
    Disconnected(Bits),
    /// Sets [`Turns::reverted`].
    Reverted(Bits),
    /// Sets [`Turns::awaited`].
    Await(Bits),
    /// Sets [`Turns::makes_way`]. With `true`, clusters are left waiting for their windows.
    MakeWay(bool),
    /// Sets [`Turns::has_used_window`].
    UseWindow,
    /// Sets [`Application::findings`].
    Findings(Vec<Finding>),
    /// These clusters have missed the deadline of what they got outside their wave, or cannot apply it.
    Overdue(Bits),
}

impl Rollout {
    #[must_use]
    pub fn new(number: u64, goal: Digest, release: Digest, policy: RolloutPolicySpec) -> Self {
        Self { number, goal, release, policy, ..Self::default() }
    }

    /// Records that clusters were assigned the goal, and starts their deadlines.
    pub fn record_assigned(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        let is_first = self.moved.0.is_disjoint(&self.members.0) && !self.members.0.is_disjoint(clusters);
        if let Some((_, began)) = self.entered.last_mut().filter(|_| is_first) {
            // A group starts with its first assignment, not while it waits for an approval or a window.
            *began = self.at_unix_millis;
        }
        let has_cover = |wave: &u32| self.policy.waves.get(*wave as usize).is_some_and(|wave| wave.cover.is_some());
        if let Some(wave) = self.current.as_ref().map(|group| group.wave).filter(has_cover) {
            self.canaries.entry(wave).or_default().0 |= clusters & &self.members.0;
        }
        self.moved.0 |= clusters;
        self.deferred.0 -= clusters;
        self.prepulls.forget(clusters);
        if !self.catch_ups.is_empty() {
            clusters.iter().for_each(|cluster| self.catch_ups.forget(cluster));
        }
        self.relapses
            .edit(|relapses| clusters.iter().for_each(|cluster| relapses.record_crashing(cluster, false, now_millis)));
        self.start_deadlines(clusters, now_millis);
    }

    pub(super) fn start_deadlines(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        self.unhealthy.extend(clusters.iter().map(|cluster| (cluster, now_millis)));
        self.soaks.restart_deadlines(clusters);
        self.relapses.edit(|relapses| relapses.restart(clusters, now_millis));
    }

    pub fn record_health(&mut self, cluster: ClusterId, is_healthy: bool, now_millis: u64) {
        if !is_healthy {
            self.record_unhealthy(cluster, RELAPSE_MILLIS, now_millis);
        } else if self.moved.contains(cluster)
            && let Some(deadline_start) = self.unhealthy.remove(&cluster)
        {
            self.blocked.0.remove(cluster);
            self.retried.0.remove(cluster);
            let mut soak_millis = 0;
            let since = now_millis.saturating_sub(self.soaks.resume(cluster));
            if self.members.contains(cluster) {
                self.soak_start = if since == now_millis { since } else { since.max(self.soak_start) };
                self.healthy_since.insert(cluster, since);
                soak_millis = self.soak_end().saturating_sub(now_millis);
            }
            self.relapses.edit(|relapses| relapses.record_healthy(cluster, deadline_start, soak_millis, now_millis));
        }
    }

    /// `recovery_millis` is the least time that a tolerated relapse gets before the cluster fails.
    fn record_unhealthy(&mut self, cluster: ClusterId, recovery_millis: u64, now_millis: u64) {
        if !self.moved.contains(cluster) || self.unhealthy.contains_key(&cluster) {
            return;
        }
        let tolerated_start =
            now_millis.saturating_sub((self.policy.deadline.secs * 1_000).saturating_sub(recovery_millis));
        let start = self.relapses.update(|relapses| relapses.record_relapse(cluster, tolerated_start, now_millis));
        self.unhealthy.insert(cluster, start.unwrap_or(now_millis));
        self.healthy_since.remove(&cluster);
    }

    /// An outage may use a whole deadline.
    fn record_outage(&mut self, cluster: ClusterId, now_millis: u64) {
        if self.soaks.judged.contains(cluster) {
            self.interrupt(cluster, UNNOTICED_OUTAGE_MILLIS, now_millis);
        } else {
            self.record_unhealthy(cluster, u64::MAX, now_millis);
        }
    }

    /// Restarts all soaks and deadlines, after a period in which the clusters were not observed.
    pub(in crate::state::delivery) fn restart_timers(&mut self, now_millis: u64) {
        self.soaks.restart_soaks();
        self.soaks.restart_deadlines(&self.moved.0);
        self.soak_start = now_millis;
        self.healthy_since = self.healthy_since.keys().map(|cluster| (*cluster, now_millis)).collect();
        self.unhealthy = self.unhealthy.keys().map(|cluster| (*cluster, now_millis)).collect();
        self.relapses.edit(|relapses| relapses.restart(&self.moved.0, now_millis));
    }

    /// Returns to before the first wave. Clusters that have the goal keep it, and approvals stay.
    pub(in crate::state::delivery) fn return_to_first_wave(&mut self) {
        if self.state == State::Done {
            self.state = State::Running;
            self.ended_unix_millis = 0;
        }
        self.current = None;
        self.members = Bits::default();
        self.passed = Bits::default();
        self.entered.clear();
        self.left.clear();
        self.passed_gates.clear();
        self.gate = None;
        self.turns.edit(|turns| turns.first_idle_wave = None);
    }

    /// Forgets that the groups from this one on have begun. They have updated no cluster.
    fn return_to_before(&mut self, group: &WaveGroup, members: &Bits) {
        self.entered.retain(|(entered, _)| entered < group);
        self.left.truncate(self.entered.len());
        self.current = None;
        self.members = Bits::default();
        self.passed.0 -= &members.0;
    }

    fn enter(&mut self, group: &WaveGroup, members: &Bits, now_millis: u64) {
        if !self.is_rollback && self.current.as_ref().is_some_and(|current| group < current) {
            self.return_to_before(group, members);
        }
        self.record_use_of_approvals();
        self.keep_measuring_current_group();
        if let Some(last) = self.entered.len().checked_sub(1) {
            self.left.resize(last, 0);
            self.left.push(self.at_unix_millis);
        }
        self.entered.push((group.clone(), self.at_unix_millis));
        self.current = Some(group.clone());
        self.passed.0 |= &self.members.0;
        self.members = members.clone();
        self.soak_start = now_millis;
        self.healthy_since.clear();
        self.gate = None;
        self.soaks.restart_soaks();
        self.turns.edit(|turns| {
            turns.departed.0.clear();
            turns.awaited.0.clear();
        });
    }

    fn set_members(&mut self, members: &Bits, now_millis: u64) {
        let left = &self.members.0 - &members.0;
        self.turns.edit(|turns| turns.departed.0 = (&turns.departed.0 | left) - &members.0);
        // A cluster that changes groups soaks as long as the others in its new group.
        let arrived = (&members.0 - &self.members.0) & &self.moved.0;
        if !arrived.is_empty() {
            self.soak_start = now_millis;
        }
        let healthy = arrived.iter().filter(|cluster| !self.unhealthy.contains_key(cluster));
        let healthy: Vec<(u32, u64)> = healthy.map(|cluster| (cluster, now_millis)).collect();
        self.healthy_since.extend(healthy);
        self.members = members.clone();
    }

    pub fn apply_step(&mut self, step: &Step, now_millis: u64) {
        match step {
            Step::Enter(group, members) => self.enter(group, members, now_millis),
            Step::Members(members) => self.set_members(members, now_millis),
            // Reports take effect directly, so these clusters went offline.
            Step::Unhealthy(clusters) => clusters.0.iter().for_each(|cluster| self.record_outage(cluster, now_millis)),
            Step::Healthy(clusters) => {
                clusters.0.iter().for_each(|cluster| self.record_health(cluster, true, now_millis))
            }
            Step::Blocked(clusters) => self.blocked.0 |= &clusters.0,
            Step::Unblocked(clusters) => {
                self.blocked.0 -= &clusters.0;
                let unhealthy = clusters.0.iter().filter(|cluster| self.unhealthy.contains_key(cluster));
                self.start_deadlines(&unhealthy.collect(), now_millis);
            }
            Step::Fail(clusters) => {
                self.failed.0 |= &clusters.0;
                self.retried.0 -= &clusters.0;
            }
            Step::Disconnected(clusters) => self.soaks.disconnected.0 |= &clusters.0,
            Step::Reverted(clusters) => self.turns.edit(|turns| turns.reverted = clusters.clone()),
            Step::Await(clusters) => self.turns.edit(|turns| turns.awaited = clusters.clone()),
            Step::MakeWay(postpones) => self.turns.edit(|turns| {
                turns.makes_way = true;
                turns.is_postponed |= postpones;
            }),
            Step::Findings(findings) => self.set_findings(findings, now_millis),
            Step::Overdue(clusters) => self.catch_ups.record_overdue(&clusters.0),
            Step::UseWindow => self.turns.edit(|turns| turns.has_used_window = true),
            Step::Defer(clusters) => self.deferred.0 |= &clusters.0,
            Step::Available(clusters) => self.deferred.0 -= &clusters.0,
            Step::Stop(group) => self.state = State::Failed(group.clone()),
            Step::WaiveApproval(is_waived) => {
                self.approval_scope.edit(|scope| scope.is_waived = *is_waived);
            }
            Step::End => {
                self.record_use_of_approvals();
                self.state = State::Done;
                self.passed_gates.clear();
                self.ended_unix_millis = self.at_unix_millis;
                self.current = None;
                self.members = Bits::default();
                self.gate = None;
                self.healthy_since.clear();
                self.soaks.restart_deadlines(&self.moved.0);
                self.relapses.edit(|relapses| relapses.restart(&self.moved.0, now_millis));
            }
        }
    }

    /// Whether the rollout has completed this group.
    #[must_use]
    pub fn has_passed(&self, group: &WaveGroup) -> bool {
        let is_behind = |at: &WaveGroup| if self.is_rollback { group > at } else { group < at };
        self.state == State::Done || self.current.as_ref().is_some_and(is_behind)
    }

    /// Whether soaks, windows and failure budgets are ignored.
    #[must_use]
    pub fn skips_gates(&self) -> bool {
        self.is_rollback || self.expedited.is_some()
    }

    /// The number of clusters that occupy a concurrency slot: updated, not healthy yet, and neither failed nor skipped.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        // The status asks once per waiting cluster, so visit only the few exceptions.
        let exempt = (&self.failed.0 | &self.skipped.0).into_iter();
        (self.unhealthy.len() - exempt.filter(|cluster| self.unhealthy.contains_key(cluster)).count()) as u64
    }
}

/// Takes over the canaries of the rollout that this one replaces, as far as they have its goal.
pub(in crate::state::delivery) fn keep_canaries_of(rollout: &mut Rollout, last: &Rollout) {
    rollout.canaries.clone_from(&last.canaries);
    rollout.canaries.values_mut().for_each(|canaries| canaries.0 &= &rollout.moved.0);
}
