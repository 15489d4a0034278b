//! What people do to rollouts.

use hub_core::planner;
use hub_core::state::command::{Command, Deed, Order};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};

use super::World;
use crate::counts::Event;

/// From when on people end a rollout for which another bundle waits: by then it would have ended, unless it waits in turn.
const PATIENCE_MILLIS: u64 = 400_000;

impl World {
    /// Looks at the rollouts, and does something about some of them. In calm times everything is put right.
    pub(super) fn steer(&mut self, fleet: &Fleet) {
        for (name, bundle) in &fleet.bundles {
            let Some(rollout) = bundle.rollout.as_deref() else { continue };
            let order =
                if self.is_rough { self.meddled(fleet, bundle, rollout) } else { mended(fleet, bundle, rollout) };
            let stands =
                !self.is_rough && rollout.state == State::Running && rollout.under_way() <= rollout.waiting.0.len();
            let early = || self.asked_early(name).map(|wave| Order::Approve { wave });
            let is_overdue = self.now > PATIENCE_MILLIS && rollout.state == State::Running && bundle.next.is_some();
            let sooner = || (is_overdue && self.is_in_the_way(name)).then_some(Order::Supersede);
            let Some(order) = order.or_else(|| stands.then(early).flatten()).or_else(sooner) else { continue };
            if !self.is_rough && matches!(order, Order::Retry { .. } | Order::Resume) {
                self.make_way(fleet, bundle);
            }
            let event = if matches!(order, Order::RollBack { .. }) { Event::RolledBack } else { Event::Steered };
            let goal = fleet.subject(bundle, &order);
            self.act(event, Deed::Rollout { bundle: name.clone(), goal, order });
        }
    }

    /// What stands in the way of what Git wants, and is nobody's, is taken away before it is tried again.
    fn make_way(&mut self, fleet: &Fleet, bundle: &Bundle) {
        let now = self.unix_millis();
        for (cluster, pair) in bundle.wanted().0 {
            let named = fleet.pair_of(Some(*pair)).and_then(|pair| self.bodies.of_pair(&pair));
            let (Some((name, _)), Some(named)) = (fleet.by_number(*cluster), named) else { continue };
            let Some(site) = self.sites.get_mut(name) else { continue };
            let foreign = named.keys().filter(|one| site.state.object(one).is_some() && !site.state.is_owned(one));
            for identity in foreign.cloned().collect::<Vec<_>>() {
                site.state.remove(&identity, now);
                site.unmarked.insert(identity);
            }
            self.after_change(name);
        }
    }

    /// Counts how rollouts go on.
    pub(super) fn rolled(&mut self, command: &Command) {
        let Command::Move(moves) = command else { return };
        for step in &moves.steps {
            match step {
                Step::Enter(..) => self.counts.event(Event::WaveBegun),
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
            // Silence shall count for what it is.
            (State::Running, 56) => Some(Order::Resume),
            (State::Paused(_) | State::Failed(_), 0..=29) => Some(Order::Resume),
            (State::Failed(_), 30..=49) => Some(Order::Retry { cluster: None }),
            (State::Failed(_), 50..=54) => Some(Order::Abort),
            (State::Aborted(_), 0..=19) => Some(Order::Retry { cluster: None }),
            (_, 95..=97) => {
                let kept: Vec<_> = bundle.releases.iter().filter(|one| !one.variants.is_empty()).collect();
                let to = self.rng.pick(&kept)?.release;
                let fits = planner::can_go_back(fleet, &self.bodies.shelf, bundle, &to);
                fits.is_ok().then_some(Order::RollBack { to })
            }
            _ => None,
        }
    }
}

/// The wave that waits for a word, where one does.
fn asked(rollout: &Rollout) -> Option<u32> {
    rollout.at.as_ref().filter(|at| rollout.waits_for_word(at)).map(|at| at.wave)
}

/// What brings a rollout to its end.
fn mended(fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Option<Order> {
    if bundle.pinned.is_some() {
        return Some(Order::Unpin);
    }
    // Who was left out, and neither has it nor should by now, needs nothing.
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
