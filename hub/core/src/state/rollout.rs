//! One bundle's clusters on their way to its goal, wave by wave.
//!
//! [`Rollout`] is what must survive the loss of a leader. [`look`] works out from it, and from what is seen of the fleet,
//! which steps come next and which clusters may be given the goal now; [`Rollout::take`] carries a step out, the same way on
//! every replica. Time is fleet time: it stands still while nobody leads.
//!
//! **Invariant:** a cluster counts by what it said of *this* goal after it was given it, and silence says nothing good.

use std::collections::BTreeMap;

use imbl::OrdMap;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

pub use crate::state::stored_text::wave_title as title;

use crate::source::catalog::spec::{Approval, RolloutPolicySpec};
use crate::state::command::{Bits, Seen};

/// The rollout of one goal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rollout {
    /// Rises by one with each rollout of the bundle.
    pub number: u64,
    /// Names the goal that it brings; approvals are about that.
    pub goal: Digest,
    /// The release that this is.
    pub release: Digest,
    /// The commit that asked for it; empty: that is not kept.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// How it goes. An edited policy counts from the next rollout on.
    pub policy: RolloutPolicySpec,
    /// Where it is; `None` before its first wave.
    pub at: Option<Place>,
    /// The clusters of that place.
    pub members: Bits,
    /// The clusters of the places before it.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub passed: Bits,
    /// Since when all that moved there are well: the last time that one of them became so. Milliseconds.
    pub well_since: u64,
    /// Since when each of them is. Milliseconds.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub well: OrdMap<u32, u64>,
    /// Whether it takes clusters back to what they had: those that went last come first, and nothing holds them up.
    pub is_back: bool,
    /// What the clusters that it moved had before, as numbers of the interner.
    pub before: OrdMap<u32, Option<u32>>,
    /// Clusters that it gave the goal.
    pub moved: Bits,
    /// Those of them that are not Healthy on it, and since when. Milliseconds.
    pub late: OrdMap<u32, u64>,
    /// Those of them that wait for another bundle in their cluster: their time does not run.
    pub waiting: Bits,
    /// Those that did not get well in time, or cannot. They count until it ends, or somebody has them tried again.
    pub failed: Bits,
    /// Of these, those that somebody has seen and went on: they spend no budget.
    pub forgiven: Bits,
    /// Those that failed and are waited for anew, whatever they said before.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub retried: Bits,
    /// Clusters that were silent when their turn came.
    pub aside: Bits,
    /// Clusters that an operator took out of it.
    pub skipped: Bits,
    /// Waves that somebody agreed to.
    pub approved: BTreeMap<u32, Said>,
    /// Whether it goes on by itself.
    pub state: State,
    /// Why soak, windows and budgets do not count.
    pub expedited: Option<Said>,
    /// What each of those that failed had said last.
    pub failed_as: OrdMap<u32, Seen>,
    /// The same in the words of their spokes, of as many as history names.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub failed_words: OrdMap<u32, String>,
    /// When each place was entered, for people: milliseconds since 1970.
    pub entered: Vec<(Place, u64)>,
    /// When each of them was left for the next one, likewise; 0: not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<u64>,
    /// When all waves were done, likewise; 0: not yet.
    pub ended_unix_millis: u64,
    /// The wall time of the entry that changes it.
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

/// Whether a rollout goes on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// It does.
    #[default]
    Running,
    /// More clusters failed in a place than its budget allows.
    Failed(Place),
    /// Somebody stopped it for a while.
    Paused(Said),
    /// Somebody ended it where it was.
    Aborted(Said),
    /// Every wave is done. Clusters that were away, or joined, still follow.
    Done,
}

/// An operator's word.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Said {
    /// Who.
    pub who: String,
    /// Why.
    pub why: String,
}

/// One change of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// The next place begins, with these clusters.
    Enter(Place, Bits),
    /// Other clusters than before belong to the place under way.
    Members(Bits),
    /// Clusters that have the goal are not Healthy on it any more, or are not heard.
    Late(Bits),
    /// Clusters that have the goal are Healthy on it again.
    Well(Bits),
    /// In these clusters it waits for another bundle.
    Waits(Bits),
    /// In these it does no more: their time begins.
    Goes(Bits),
    /// These failed.
    Fail(Bits),
    /// These are silent, and their turn has come.
    Aside(Bits),
    /// These are heard again.
    Heard(Bits),
    /// Too many failed in a place.
    Stop(Place),
    /// All waves are done.
    End,
}

impl Rollout {
    /// A rollout that has not begun its first wave.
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

    /// Clusters are given the goal at a time.
    pub fn give(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        let is_first = self.moved.0.is_disjoint(&self.members.0) && !self.members.0.is_disjoint(clusters);
        if let Some((_, began)) = self.entered.last_mut().filter(|_| is_first) {
            // However long it waited for somebody's word, or for a window.
            *began = self.at_unix_millis;
        }
        self.moved.0 |= clusters;
        self.aside.0 -= clusters;
        self.late.extend(clusters.iter().map(|cluster| (cluster, now_millis)));
    }

    /// A cluster said how it is on what it was given.
    pub fn hear(&mut self, cluster: u32, is_well: bool, now_millis: u64) {
        if !self.moved.contains(cluster) {
            return;
        }
        if !is_well {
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

    /// Who knows what happened to the clusters while nobody looked: whatever soaks does so anew, and whoever is late has as
    /// long as at first.
    pub fn count_anew(&mut self, now_millis: u64) {
        self.well_since = now_millis;
        self.well = self.well.keys().map(|cluster| (*cluster, now_millis)).collect();
        self.late = self.late.keys().map(|cluster| (*cluster, now_millis)).collect();
    }

    /// Carries a step out.
    pub fn take(&mut self, step: &Step, now_millis: u64) {
        match step {
            Step::Enter(place, members) => {
                if let Some(last) = self.entered.len().checked_sub(1) {
                    self.left.resize(last, 0);
                    self.left.push(self.at_unix_millis);
                }
                self.entered.push((place.clone(), self.at_unix_millis));
                self.at = Some(place.clone());
                self.passed.0 |= &self.members.0;
                self.members = members.clone();
                self.well_since = now_millis;
                self.well.clear();
            }
            Step::Members(members) => {
                // Whoever comes from another place soaks here as long as all others.
                let come = (&members.0 - &self.members.0) & &self.moved.0;
                if !come.is_empty() {
                    self.well_since = now_millis;
                }
                let well = come.iter().filter(|cluster| !self.late.contains_key(cluster));
                let well: Vec<(u32, u64)> = well.map(|cluster| (cluster, now_millis)).collect();
                self.well.extend(well);
                self.members = members.clone();
            }
            Step::Late(clusters) => clusters.0.iter().for_each(|cluster| self.hear(cluster, false, now_millis)),
            Step::Well(clusters) => clusters.0.iter().for_each(|cluster| self.hear(cluster, true, now_millis)),
            Step::Waits(clusters) => self.waiting.0 |= &clusters.0,
            Step::Goes(clusters) => {
                self.waiting.0 -= &clusters.0;
                let late = clusters.0.iter().filter(|cluster| self.late.contains_key(cluster));
                let late: Vec<u32> = late.collect();
                self.late.extend(late.into_iter().map(|cluster| (cluster, now_millis)));
            }
            Step::Fail(clusters) => {
                self.failed.0 |= &clusters.0;
                self.retried.0 -= &clusters.0;
            }
            Step::Aside(clusters) => self.aside.0 |= &clusters.0,
            Step::Heard(clusters) => self.aside.0 -= &clusters.0,
            Step::Stop(place) => self.state = State::Failed(place.clone()),
            Step::End => {
                self.state = State::Done;
                self.ended_unix_millis = self.at_unix_millis;
                self.at = None;
                self.members = Bits::default();
                self.well.clear();
            }
        }
    }

    /// Whether a place lies behind it: what it brings has proved itself there.
    #[must_use]
    pub fn has_passed(&self, place: &Place) -> bool {
        let is_behind = |at: &Place| if self.is_back { place > at } else { place < at };
        self.state == State::Done || self.at.as_ref().is_some_and(is_behind)
    }

    /// Whether soak, windows and budgets do not count.
    #[must_use]
    pub fn is_hasty(&self) -> bool {
        self.is_back || self.expedited.is_some()
    }

    /// Whether a place begins once somebody agrees.
    #[must_use]
    pub fn waits_for_word(&self, place: &Place) -> bool {
        let wave = self.policy.waves.get(place.wave as usize);
        let is_asked = wave.is_some_and(|wave| wave.approval == Approval::Required) && !self.is_back;
        is_asked && !self.approved.contains_key(&place.wave)
    }

    /// Clusters that take a slot: they have the goal, are not well on it, have not failed, and nobody left them out.
    #[must_use]
    pub fn under_way(&self) -> u64 {
        let counts = |cluster: &&u32| !self.failed.contains(**cluster) && !self.skipped.contains(**cluster);
        self.late.keys().filter(counts).count() as u64
    }
}
