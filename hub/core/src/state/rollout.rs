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

use imbl::OrdMap;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

pub use crate::state::stored_text::wave_title as title;

use crate::source::catalog::spec::{Approval, RolloutPolicySpec};
use crate::state::command::{Bits, Seen};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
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
    /// A copy of the policy. Edits take effect with the next rollout.
    pub policy: RolloutPolicySpec,
    /// `None` before the first wave and after the last.
    pub at: Option<Place>,
    /// The clusters of the current group.
    pub members: Bits,
    /// The clusters of earlier groups.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub passed: Bits,
    /// The fleet time at which a cluster of the current group last became healthy.
    pub well_since: u64,
    /// The fleet time since which each updated cluster of the current group has been healthy.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub well: OrdMap<u32, u64>,
    /// A rollback goes through the waves in reverse and ignores soaks, windows, budgets and approvals.
    pub is_back: bool,
    /// The interned pair that each updated cluster had before.
    pub before: OrdMap<u32, Option<u32>>,
    /// Clusters that have been assigned the goal.
    pub moved: Bits,
    /// Updated clusters that are not healthy, with the fleet time at which their deadline started.
    pub late: OrdMap<u32, u64>,
    /// Unhealthy clusters that wait for a dependency. Their deadline does not run.
    pub waiting: Bits,
    /// Clusters that missed the deadline or cannot apply the goal. They stay failed until an operator retries them.
    pub failed: Bits,
    /// Failures that an operator accepted by resuming. They no longer count against the failure budget.
    pub forgiven: Bits,
    /// Retried clusters. They get a full deadline, whatever they reported before.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub retried: Bits,
    /// Clusters that were offline or suspended when their wave ran. They catch up later.
    pub aside: Bits,
    /// Clusters that an operator excluded from this rollout.
    pub skipped: Bits,
    /// Approvals, by wave index.
    pub approved: BTreeMap<u32, Said>,
    pub state: State,
    /// Set if an operator lifted soaks, windows and failure budgets.
    pub expedited: Option<Said>,
    /// The status of each failed cluster at the time it failed.
    pub failed_as: OrdMap<u32, Seen>,
    /// Their status messages, for up to `FAILED_NAMED_MAX` clusters.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub failed_words: OrdMap<u32, String>,
    /// When each group started, in Unix milliseconds. For display only.
    pub entered: Vec<(Place, u64)>,
    /// When each of those groups ended, in Unix milliseconds; 0 if unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<u64>,
    /// 0 until all waves are done.
    pub ended_unix_millis: u64,
    /// The wall-clock time of the entry being applied.
    pub at_unix_millis: u64,
}

/// One group of a wave. A wave without `groupBy` has a single, unnamed group. Groups roll out in the order of `Ord`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// Index in the policy. The index after the last wave holds the clusters that match no wave.
    pub wave: u32,
    /// Value of the wave's `groupBy` label; empty for clusters without that label.
    pub group: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    #[default]
    Running,
    /// This group exceeded its failure budget.
    Failed(Place),
    Paused(Said),
    Aborted(Said),
    /// All waves are done. Clusters that were offline or joined later still catch up.
    Done,
}

/// The operator behind an action, and their reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Said {
    pub who: String,
    pub why: String,
}

/// One state change of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// The next group starts, with these clusters.
    Enter(Place, Bits),
    /// The membership of the current group changed.
    Members(Bits),
    /// These updated clusters became unhealthy or went offline.
    Late(Bits),
    Well(Bits),
    /// These clusters wait for a dependency.
    Waits(Bits),
    /// These clusters no longer wait for a dependency, so their deadline restarts.
    Goes(Bits),
    Fail(Bits),
    /// These clusters are offline or suspended during their wave.
    Aside(Bits),
    /// These deferred clusters are available again.
    Heard(Bits),
    /// This group exceeded its failure budget.
    Stop(Place),
    End,
}

impl Rollout {
    #[must_use]
    pub fn new(number: u64, goal: Digest, release: Digest, policy: RolloutPolicySpec) -> Self {
        Self {
            number,
            goal,
            release,
            commit: String::new(),
            policy,
            at: None,
            members: Bits::default(),
            passed: Bits::default(),
            well_since: 0,
            well: OrdMap::new(),
            is_back: false,
            before: OrdMap::new(),
            moved: Bits::default(),
            late: OrdMap::new(),
            waiting: Bits::default(),
            failed: Bits::default(),
            forgiven: Bits::default(),
            retried: Bits::default(),
            aside: Bits::default(),
            skipped: Bits::default(),
            approved: BTreeMap::new(),
            state: State::Running,
            expedited: None,
            failed_as: OrdMap::new(),
            failed_words: OrdMap::new(),
            entered: Vec::new(),
            left: Vec::new(),
            ended_unix_millis: 0,
            at_unix_millis: 0,
        }
    }

    /// Records that clusters were assigned the goal, and starts their deadlines.
    pub fn give(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        let is_first = self.moved.0.is_disjoint(&self.members.0) && !self.members.0.is_disjoint(clusters);
        if let Some((_, began)) = self.entered.last_mut().filter(|_| is_first) {
            // A group starts with its first assignment, not while it waits for an approval or a window.
            *began = self.at_unix_millis;
        }
        self.moved.0 |= clusters;
        self.aside.0 -= clusters;
        self.late.extend(clusters.iter().map(|cluster| (cluster, now_millis)));
    }

    pub fn hear(&mut self, cluster: u32, is_healthy: bool, now_millis: u64) {
        if !self.moved.contains(cluster) {
            return;
        }
        if !is_healthy {
            if !self.late.contains_key(&cluster) {
                self.late.insert(cluster, now_millis);
                self.well.remove(&cluster);
            }
        } else if self.late.remove(&cluster).is_some() {
            self.waiting.0.remove(cluster);
            self.retried.0.remove(cluster);
            if self.members.contains(cluster) {
                self.well_since = now_millis;
                self.well.insert(cluster, now_millis);
            }
        }
    }

    /// Restarts all soaks and deadlines, after a period in which the clusters were not observed.
    pub fn count_anew(&mut self, now_millis: u64) {
        self.well_since = now_millis;
        self.well = self.well.keys().map(|cluster| (*cluster, now_millis)).collect();
        self.late = self.late.keys().map(|cluster| (*cluster, now_millis)).collect();
    }

    pub fn take(&mut self, step: &Step, now_millis: u64) {
        match step {
            Step::Enter(group, members) => {
                if let Some(last) = self.entered.len().checked_sub(1) {
                    self.left.resize(last, 0);
                    self.left.push(self.at_unix_millis);
                }
                self.entered.push((group.clone(), self.at_unix_millis));
                self.at = Some(group.clone());
                self.passed.0 |= &self.members.0;
                self.members = members.clone();
                self.well_since = now_millis;
                self.well.clear();
            }
            Step::Members(members) => {
                // A cluster that changes groups soaks as long as the others in its new group.
                let arrived = (&members.0 - &self.members.0) & &self.moved.0;
                if !arrived.is_empty() {
                    self.well_since = now_millis;
                }
                let healthy = arrived.iter().filter(|cluster| !self.late.contains_key(cluster));
                let healthy: Vec<(u32, u64)> = healthy.map(|cluster| (cluster, now_millis)).collect();
                self.well.extend(healthy);
                self.members = members.clone();
            }
            Step::Late(clusters) => clusters.0.iter().for_each(|cluster| self.hear(cluster, false, now_millis)),
            Step::Well(clusters) => clusters.0.iter().for_each(|cluster| self.hear(cluster, true, now_millis)),
            Step::Waits(clusters) => self.waiting.0 |= &clusters.0,
            Step::Goes(clusters) => {
                self.waiting.0 -= &clusters.0;
                let unhealthy = clusters.0.iter().filter(|cluster| self.late.contains_key(cluster));
                let unhealthy: Vec<u32> = unhealthy.collect();
                self.late.extend(unhealthy.into_iter().map(|cluster| (cluster, now_millis)));
            }
            Step::Fail(clusters) => {
                self.failed.0 |= &clusters.0;
                self.retried.0 -= &clusters.0;
            }
            Step::Aside(clusters) => self.aside.0 |= &clusters.0,
            Step::Heard(clusters) => self.aside.0 -= &clusters.0,
            Step::Stop(group) => self.state = State::Failed(group.clone()),
            Step::End => {
                self.state = State::Done;
                self.ended_unix_millis = self.at_unix_millis;
                self.at = None;
                self.members = Bits::default();
                self.well.clear();
            }
        }
    }

    /// Whether the rollout has completed this group.
    #[must_use]
    pub fn has_passed(&self, group: &Place) -> bool {
        let is_behind = |at: &Place| if self.is_back { group > at } else { group < at };
        self.state == State::Done || self.at.as_ref().is_some_and(is_behind)
    }

    /// Whether soaks, windows and failure budgets are ignored.
    #[must_use]
    pub fn is_hasty(&self) -> bool {
        self.is_back || self.expedited.is_some()
    }

    /// Whether this group requires an approval that has not been given.
    #[must_use]
    pub fn waits_for_word(&self, group: &Place) -> bool {
        let wave = self.policy.waves.get(group.wave as usize);
        let is_required = wave.is_some_and(|wave| wave.approval == Approval::Required) && !self.is_back;
        is_required && !self.approved.contains_key(&group.wave)
    }

    /// The number of clusters that occupy a concurrency slot: updated, not healthy yet, and neither failed nor skipped.
    #[must_use]
    pub fn under_way(&self) -> u64 {
        let counts = |cluster: &&u32| !self.failed.contains(**cluster) && !self.skipped.contains(**cluster);
        self.late.keys().filter(counts).count() as u64
    }
}
