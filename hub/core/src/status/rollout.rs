//! Rollout progress: cluster counts per wave, and the clusters that have problems.

use std::sync::Arc;

use proto_model::{Digest, time};
use roaring::RoaringBitmap;

use super::Memory;
use super::rollout_holds::{Turns, with_readable_state};
use crate::planner::rollout::{self, Sight, Stand};
use crate::state::rollout::{Place, Rollout, Said, State, title};
use crate::state::{Bundle, Fleet, Past};

/// The maximum number of problem clusters named per wave; the rest are only counted.
const NAMED_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq)]
pub struct RolloutView {
    pub bundle: String,
    pub rollout: Arc<Rollout>,
    pub clusters: u64,
    /// The number of clusters that are Applied and Healthy on the goal.
    pub well: u64,
    /// One item per group, in rollout order.
    pub waves: Vec<WaveView>,
    pub has_next: bool,
    pub pinned: Option<(Digest, Said)>,
    /// Whether the hub itself may be the cause of disconnections.
    pub is_impaired: bool,
    /// Earlier rollouts, newest last.
    pub past: Vec<Past>,
}

/// The progress of one wave, or of one group in it. The counts are numbers of clusters.
#[derive(Clone, Debug, PartialEq)]
pub struct WaveView {
    pub title: String,
    /// Index in the policy, as used by approvals.
    pub wave: u32,
    pub stand: Stand,
    /// The remaining soak time; 0 if the wave is not soaking.
    pub soaks_millis: u64,
    /// The concurrency limit.
    pub slots: u64,
    pub clusters: u64,
    /// Applied and Healthy on the goal.
    pub well: u64,
    /// Assigned the goal, but not healthy yet.
    pub under_way: u64,
    pub failed: u64,
    pub silent: u64,
    /// Waiting for a maintenance window.
    pub shut: u64,
    /// Held by the deletion guard.
    pub held: u64,
    /// 0 if the wave has not started.
    pub began_unix_millis: u64,
    pub approved: Option<Said>,
    pub troubles: Vec<Trouble>,
    pub troubles_more: u64,
}

/// A cluster that failed, is not healthy yet, or blocks its wave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub cluster: String,
    pub has_failed: bool,
    /// Whether the wave waits for this cluster, which is unavailable and not updated yet.
    pub is_awaited: bool,
    pub message: String,
}

/// The rollouts of the bundles in `only`, or of all bundles if it is empty.
#[must_use]
pub fn rollouts(fleet: &Fleet, replica: &impl Memory, only: &[String]) -> Vec<RolloutView> {
    let holds = Turns::new(fleet, replica.around());
    let wanted = fleet.bundles.iter().filter(|(name, _)| only.is_empty() || only.contains(name));
    wanted
        .filter_map(|(name, bundle)| {
            let rollout = bundle.rollout.as_ref()?;
            Some(ViewBuilder { fleet, memory: replica, turns: &holds, name, bundle, rollout }.view())
        })
        .collect()
}

struct ViewBuilder<'a, M> {
    fleet: &'a Fleet,
    memory: &'a M,
    turns: &'a Turns<'a>,
    name: &'a str,
    bundle: &'a Bundle,
    rollout: &'a Arc<Rollout>,
}

impl<M: Memory> ViewBuilder<'_, M> {
    fn view(&self) -> RolloutView {
        let (bundle, rollout) = (self.bundle, self.rollout);
        let groups = self.turns.places(self.name, bundle, rollout);
        let inputs = self.turns.around();
        let all = || groups.values().flatten();
        let off_goal: RoaringBitmap = all().filter(|at| !bundle.has_goal(*at)).collect();
        let has_goal: RoaringBitmap = all().collect::<RoaringBitmap>() - &off_goal;
        let is_healthy =
            |at: &u32| self.fleet.by_number(*at).is_some_and(|(_, known)| self.fleet.is_well(bundle, known));
        let settled: RoaringBitmap = has_goal.iter().filter(is_healthy).collect();
        let healthy = settled - &inputs.heard.away;
        let none = RoaringBitmap::new();
        let window_closed = if rollout.is_hasty() { none.clone() } else { inputs.shut(&rollout.policy, &groups) };
        let rollout_inputs = Sight {
            places: &groups,
            off: &off_goal,
            held: &bundle.held.keys().copied().collect(),
            left_alone: &none,
            suspended: &none,
            away: &inputs.heard.away,
            silent: &inputs.heard.silent,
            unjoined: &inputs.heard.unjoined,
            well: &healthy,
            broken: &none,
            blocked: &none,
            shut: &window_closed,
            now_millis: inputs.now_millis,
            is_impaired: inputs.heard.is_impaired,
        };
        RolloutView {
            bundle: self.name.to_owned(),
            rollout: with_readable_state(bundle, rollout),
            clusters: all().count() as u64,
            well: healthy.len(),
            waves: groups.keys().map(|group| self.wave(group, &rollout_inputs)).collect(),
            has_next: bundle.next.is_some(),
            pinned: bundle.pinned.clone(),
            is_impaired: inputs.heard.is_impaired,
            past: bundle.past.iter().cloned().collect(),
        }
    }

    fn wave(&self, group: &Place, inputs: &Sight<'_>) -> WaveView {
        let rollout = self.rollout;
        let members = inputs.places.get(group).cloned().unwrap_or_default();
        let (state, slots) = rollout::stand(rollout, inputs, group);
        let healthy = &members & inputs.well;
        let in_flight = (&members & &rollout.moved.0) - inputs.off - &healthy;
        let failed = &members & &rollout.failed.0;
        let awaited = rollout::awaited(rollout, inputs, group) - &failed;
        let mut problems: Vec<u32> = (&(&in_flight | &failed) | &awaited).iter().collect();
        // List failed clusters first, because operators look for them.
        problems.sort_by_key(|cluster| (!failed.contains(*cluster), !awaited.contains(*cluster), *cluster));
        let began = rollout.entered.iter().rev().find(|(entered, _)| entered == group);
        WaveView {
            title: title(&rollout.policy, group),
            wave: group.wave,
            stand: state,
            soaks_millis: if let Stand::Soaks(until) = state { until.saturating_sub(inputs.now_millis) } else { 0 },
            slots,
            clusters: members.len(),
            well: healthy.len(),
            under_way: (&in_flight - &failed).len(),
            failed: failed.len(),
            silent: members.intersection_len(inputs.silent),
            shut: if state == Stand::UnderWay {
                ((&members & inputs.off) & ((inputs.shut - inputs.silent) - inputs.held)).len()
            } else {
                0
            },
            held: (&members & inputs.off).intersection_len(inputs.held),
            began_unix_millis: began.map_or(0, |(_, at)| *at),
            approved: rollout.approved.get(&group.wave).cloned(),
            troubles: problems.iter().take(NAMED_MAX).filter_map(|at| self.problem(*at, &awaited, inputs)).collect(),
            troubles_more: problems.len().saturating_sub(NAMED_MAX) as u64,
        }
    }

    fn problem(&self, cluster: u32, awaited: &RoaringBitmap, inputs: &Sight<'_>) -> Option<Trouble> {
        let (name, _) = self.fleet.by_number(cluster)?;
        Some(Trouble {
            cluster: name.to_owned(),
            has_failed: self.rollout.failed.contains(cluster),
            is_awaited: awaited.contains(cluster),
            message: self.problem_message(name, cluster, inputs),
        })
    }

    /// A cluster's problem, from its spoke's report if there is one.
    fn problem_message(&self, name: &str, cluster: u32, inputs: &Sight<'_>) -> String {
        if inputs.away.contains(cluster) {
            return "the spoke is not connected".into();
        }
        if self.rollout.failed.contains(cluster) && inputs.off.contains(cluster) {
            return "the spoke was offline when its wave started".into();
        }
        // For a cluster that already has the goal, the spoke's report is more useful.
        let suspension = self.fleet.suspension(name, self.name).filter(|_| inputs.off.contains(cluster));
        if let Some((_, one)) = suspension {
            return format!("suspended until {}", time::utc(one.until_unix_millis));
        }
        if self.bundle.is_settled(cluster) {
            return "healthy again".into();
        }
        self.bundle.in_words(cluster, self.memory.report(name, self.name).as_deref())
    }
}

/// The state name of a past rollout. One that was still running when it was replaced is "superseded".
#[must_use]
pub fn last_word(state: &State) -> &'static str {
    if *state == State::Running { "superseded" } else { word(state) }
}

/// The state name used in JSON output and metric labels.
#[must_use]
pub fn word(state: &State) -> &'static str {
    match state {
        State::Running => "running",
        State::Failed(_) => "failed",
        State::Paused(_) => "paused",
        State::Aborted(_) => "aborted",
        State::Done => "done",
    }
}
