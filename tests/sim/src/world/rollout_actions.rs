//! Simulates operator actions on rollouts: approve, pause, resume, retry, skip, supersede and roll back.

use hub_core::planner;
use hub_core::state::command::{Command, Deed, Order};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};

use super::World;
use crate::counts::Event;

/// After this time, operators supersede a rollout that blocks another bundle. By then it would have ended unless it is
/// blocked too.
const PATIENCE_MILLIS: u64 = 400_000;

impl World {
    /// Acts on rollouts: randomly during fault injection, and afterwards so that they all complete.
    pub(super) fn steer(&mut self, fleet: &Fleet) {
        for (name, bundle) in &fleet.bundles {
            let Some(rollout) = bundle.rollout.as_deref() else { continue };
            let action =
                if self.is_rough { self.meddled(fleet, bundle, rollout) } else { mended(fleet, bundle, rollout) };
            let is_stalled =
                !self.is_rough && rollout.state == State::Running && rollout.under_way() <= rollout.waiting.0.len();
            let early_approval = || self.asked_early(name).map(|wave| Order::Approve { wave });
            let is_overdue = self.now > PATIENCE_MILLIS && rollout.state == State::Running && bundle.next.is_some();
            let supersede = || (is_overdue && self.is_in_the_way(name)).then_some(Order::Supersede);
            let Some(action) = action.or_else(|| is_stalled.then(early_approval).flatten()).or_else(supersede) else {
                continue;
            };
            if !self.is_rough && matches!(action, Order::Retry { .. } | Order::Resume) {
                self.make_way(fleet, bundle);
            }
            let event = if matches!(action, Order::RollBack { .. }) { Event::RolledBack } else { Event::RolloutAction };
            let goal = fleet.subject(bundle, &action);
            self.act(event, Deed::Rollout { bundle: name.clone(), goal, order: action });
        }
    }

    /// Deletes unowned objects that would block the bundle's goal, before a retry.
    fn make_way(&mut self, fleet: &Fleet, bundle: &Bundle) {
        let now = self.unix_millis();
        for (cluster, pair) in bundle.wanted().0 {
            let named = fleet.pair_of(Some(*pair)).and_then(|pair| self.bodies.of_pair(&pair));
            let (Some((name, _)), Some(named)) = (fleet.by_number(*cluster), named) else { continue };
            let Some(site) = self.sites.get_mut(name) else { continue };
            let foreign =
                named.keys().filter(|identity| site.state.object(identity).is_some() && !site.state.is_owned(identity));
            for identity in foreign.cloned().collect::<Vec<_>>() {
                site.state.remove(&identity, now);
                site.unmarked.insert(identity);
            }
            self.after_change(name);
        }
    }

    /// Counts rollout steps.
    pub(super) fn rolled(&mut self, command: &Command) {
        let Command::Move(moves) = command else { return };
        for step in &moves.steps {
            match step {
                Step::Enter(..) => self.counts.event(Event::WaveStarted),
                Step::End => self.counts.event(Event::RolledOut),
                Step::Stop(_) => self.counts.event(Event::RolloutFailed),
                _ => {}
            }
        }
    }

    fn meddled(&mut self, fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Option<Order> {
        if bundle.pinned.is_some() {
            return self.rng.chance(200).then_some(Order::Unpin);
        }
        match (&rollout.state, self.rng.below(100)) {
            (State::Running, 0..=39) => asked(rollout).map(|wave| Order::Approve { wave }),
            (State::Running, 40..=42) => Some(Order::Pause),
            (State::Running, 43..=44) => Some(Order::Abort),
            (State::Running, 45..=46) => Some(Order::Expedite),
            (State::Running, 47..=48) => {
                let names: Vec<String> = fleet.clusters.keys().cloned().collect();
                self.rng.pick(&names).map(|cluster| Order::Skip { cluster: cluster.clone() })
            }
            (State::Running, 49..=55) => bundle.next.is_some().then_some(Order::Supersede),
            // Resuming a running rollout makes silent clusters count as offline.
            (State::Running, 56) => Some(Order::Resume),
            (State::Paused(_) | State::Failed(_), 0..=29) => Some(Order::Resume),
            (State::Failed(_), 30..=49) => Some(Order::Retry { cluster: None }),
            (State::Failed(_), 50..=54) => Some(Order::Abort),
            (State::Aborted(_), 0..=19) => Some(Order::Retry { cluster: None }),
            (_, 95..=97) => {
                let kept: Vec<_> = bundle.releases.iter().filter(|release| !release.variants.is_empty()).collect();
                let to = self.rng.pick(&kept)?.release;
                let fits = planner::can_go_back(fleet, &self.bodies.shelf, bundle, &to);
                fits.is_ok().then_some(Order::RollBack { to })
            }
            _ => None,
        }
    }
}

/// The current wave, if it is waiting for approval.
fn asked(rollout: &Rollout) -> Option<u32> {
    rollout.at.as_ref().filter(|at| rollout.waits_for_word(at)).map(|at| at.wave)
}

/// The action that lets a rollout complete.
fn mended(fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Option<Order> {
    if bundle.pinned.is_some() {
        return Some(Order::Unpin);
    }
    // A skipped cluster with neither an assignment nor a goal needs no retry.
    let needs = |number: &u32| bundle.goal.contains_key(number) || bundle.assigned.contains_key(number);
    let mut skipped = rollout.skipped.0.iter().filter(needs);
    let skipped = skipped.find_map(|number| fleet.by_number(number));
    match &rollout.state {
        State::Running | State::Done if let Some((cluster, _)) = skipped => {
            Some(Order::Retry { cluster: Some(cluster.to_owned()) })
        }
        State::Running => asked(rollout).map(|wave| Order::Approve { wave }),
        State::Paused(_) | State::Failed(_) => Some(Order::Resume),
        State::Aborted(_) => Some(Order::Retry { cluster: None }),
        State::Done => None,
    }
}
