//! Rollouts as people see them: wave by wave, in numbers, with the clusters that are in trouble.

use std::sync::Arc;

use proto_model::{Digest, time};
use roaring::RoaringBitmap;

use super::Memory;
use super::rollout_holds::Turns;
use crate::planner::rollout::{self, Sight, Stand};
use crate::state::rollout::{Place, Rollout, Said, State, title};
use crate::state::{Bundle, Fleet, Past};

/// Clusters in trouble that are named in each wave; the rest are counted.
const NAMED_MAX: usize = 20;

/// The rollout of a bundle, and what belongs to it.
#[derive(Clone, Debug, PartialEq)]
pub struct RolloutView {
    /// Full name of the bundle.
    pub bundle: String,
    /// The rollout itself.
    pub rollout: Arc<Rollout>,
    /// Clusters that should have what it brings.
    pub clusters: u64,
    /// Those of them that have it, and are Applied and Healthy on it.
    pub well: u64,
    /// Its waves, group by group, in their order.
    pub waves: Vec<WaveView>,
    /// Whether something newer waits for its end.
    pub has_next: bool,
    /// The release at which somebody holds the bundle, and who.
    pub pinned: Option<(Digest, Said)>,
    /// Whether the hub cannot tell silence from its own trouble.
    pub is_impaired: bool,
    /// The rollouts before it, newest last.
    pub past: Vec<Past>,
}

/// One wave, or one group of it.
#[derive(Clone, Debug, PartialEq)]
pub struct WaveView {
    /// As people know it.
    pub title: String,
    /// Its number, as an approval names it.
    pub wave: u32,
    /// How far it is.
    pub stand: Stand,
    /// How long it soaks yet, in milliseconds; 0 where it does not.
    pub soaks_millis: u64,
    /// How many clusters may be under way at a time.
    pub slots: u64,
    /// Its clusters.
    pub clusters: u64,
    /// Those that have the goal, and are Applied and Healthy on it.
    pub well: u64,
    /// Those that have it, and are not.
    pub under_way: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that are not heard.
    pub silent: u64,
    /// Those that wait for their maintenance window.
    pub shut: u64,
    /// Those that the deletion guard holds.
    pub held: u64,
    /// When it began, in milliseconds since 1970; 0: not yet.
    pub began_unix_millis: u64,
    /// Who agreed to it.
    pub approved: Option<Said>,
    /// Its clusters in trouble, at most twenty.
    pub troubles: Vec<Trouble>,
    /// Those beyond.
    pub troubles_more: u64,
}

/// A cluster that failed, or is not well on what it was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// Its name.
    pub cluster: String,
    /// Whether it failed.
    pub has_failed: bool,
    /// Whether it has not got it, is not heard, and holds its wave up.
    pub is_awaited: bool,
    /// What its spoke says, or that it says nothing.
    pub message: String,
}

/// The rollouts of all bundles that have one, or of those named.
#[must_use]
pub fn rollouts(fleet: &Fleet, memory: &impl Memory, only: &[String]) -> Vec<RolloutView> {
    let turns = Turns::new(fleet, memory.around());
    let wanted = fleet.bundles.iter().filter(|(name, _)| only.is_empty() || only.contains(name));
    wanted
        .filter_map(|(name, bundle)| {
            let rollout = bundle.rollout.as_ref()?;
            Some(Desk { fleet, memory, turns: &turns, name, bundle, rollout }.view())
        })
        .collect()
}

struct Desk<'a, M> {
    fleet: &'a Fleet,
    memory: &'a M,
    turns: &'a Turns<'a>,
    name: &'a str,
    bundle: &'a Bundle,
    rollout: &'a Arc<Rollout>,
}

impl<M: Memory> Desk<'_, M> {
    fn view(&self) -> RolloutView {
        let (bundle, rollout) = (self.bundle, self.rollout);
        let places = self.turns.places(self.name, bundle, rollout);
        let around = self.turns.around();
        let all = || places.values().flatten();
        let off: RoaringBitmap = all().filter(|at| !bundle.has_goal(*at)).collect();
        let has_it: RoaringBitmap = all().collect::<RoaringBitmap>() - &off;
        let is_well = |at: &u32| self.fleet.by_number(*at).is_some_and(|(_, known)| self.fleet.is_well(bundle, known));
        let settled: RoaringBitmap = has_it.iter().filter(is_well).collect();
        let well = settled - &around.heard.away;
        let none = RoaringBitmap::new();
        let shut = if rollout.is_hasty() { none.clone() } else { around.shut(&rollout.policy, &places) };
        let sight = Sight {
            places: &places,
            off: &off,
            held: &bundle.held.keys().copied().collect(),
            left_alone: &none,
            suspended: &none,
            away: &around.heard.away,
            silent: &around.heard.silent,
            unjoined: &around.heard.unjoined,
            well: &well,
            broken: &none,
            blocked: &none,
            shut: &shut,
            now_millis: around.now_millis,
            is_impaired: around.heard.is_impaired,
        };
        RolloutView {
            bundle: self.name.to_owned(),
            rollout: Arc::clone(rollout),
            clusters: all().count() as u64,
            well: well.len(),
            waves: places.keys().map(|place| self.wave(place, &sight)).collect(),
            has_next: bundle.next.is_some(),
            pinned: bundle.pinned.clone(),
            is_impaired: around.heard.is_impaired,
            past: bundle.past.iter().cloned().collect(),
        }
    }

    fn wave(&self, place: &Place, sight: &Sight<'_>) -> WaveView {
        let rollout = self.rollout;
        let members = sight.places.get(place).cloned().unwrap_or_default();
        let (stand, slots) = rollout::stand(rollout, sight, place);
        let well = &members & sight.well;
        let under_way = (&members & &rollout.moved.0) - sight.off - &well;
        let failed = &members & &rollout.failed.0;
        let awaited = rollout::awaited(rollout, sight, place) - &failed;
        let mut troubles: Vec<u32> = (&(&under_way | &failed) | &awaited).iter().collect();
        // Those that failed first: they are what somebody looks for.
        troubles.sort_by_key(|cluster| (!failed.contains(*cluster), !awaited.contains(*cluster), *cluster));
        let began = rollout.entered.iter().rev().find(|(entered, _)| entered == place);
        WaveView {
            title: title(&rollout.policy, place),
            wave: place.wave,
            stand,
            soaks_millis: if let Stand::Soaks(until) = stand { until.saturating_sub(sight.now_millis) } else { 0 },
            slots,
            clusters: members.len(),
            well: well.len(),
            under_way: (&under_way - &failed).len(),
            failed: failed.len(),
            silent: members.intersection_len(sight.silent),
            shut: if stand == Stand::UnderWay {
                ((&members & sight.off) & ((sight.shut - sight.silent) - sight.held)).len()
            } else {
                0
            },
            held: (&members & sight.off).intersection_len(sight.held),
            began_unix_millis: began.map_or(0, |(_, at)| *at),
            approved: rollout.approved.get(&place.wave).cloned(),
            troubles: troubles.iter().take(NAMED_MAX).filter_map(|at| self.trouble(*at, &awaited, sight)).collect(),
            troubles_more: troubles.len().saturating_sub(NAMED_MAX) as u64,
        }
    }

    fn trouble(&self, cluster: u32, awaited: &RoaringBitmap, sight: &Sight<'_>) -> Option<Trouble> {
        let (name, _) = self.fleet.by_number(cluster)?;
        Some(Trouble {
            cluster: name.to_owned(),
            has_failed: self.rollout.failed.contains(cluster),
            is_awaited: awaited.contains(cluster),
            message: self.words(name, cluster, sight),
        })
    }

    /// What is wrong in a cluster, in its spoke's words where it has any.
    fn words(&self, name: &str, cluster: u32, sight: &Sight<'_>) -> String {
        if sight.away.contains(cluster) {
            return "its spoke is not heard".into();
        }
        if self.rollout.failed.contains(cluster) && sight.off.contains(cluster) {
            return "its spoke was not heard when its turn came".into();
        }
        // Who has the goal already is told of in its spoke's words.
        let suspension = self.fleet.suspension(name, self.name).filter(|_| sight.off.contains(cluster));
        if let Some((_, one)) = suspension {
            return format!("it is suspended until {}", time::utc(one.until_unix_millis));
        }
        if self.bundle.is_settled(cluster) {
            return "it is well again".into();
        }
        self.bundle.in_words(cluster, self.memory.report(name, self.name).as_deref())
    }
}

/// How a rollout ended, in one word: one that was under way when another took its place was superseded.
#[must_use]
pub fn last_word(state: &State) -> &'static str {
    if *state == State::Running { "superseded" } else { word(state) }
}

/// The state of a rollout in one word.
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
