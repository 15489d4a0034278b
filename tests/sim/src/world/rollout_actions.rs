//! Simulates operator actions on rollouts: approve, pause, resume, retry, skip, supersede and roll back.

use hub_core::planner;
use hub_core::state::command::{Command, OperatorAction, RolloutAction};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};

use super::World;
use crate::counts::Event;

/// After this time, operators supersede a rollout that blocks another bundle. By then it would have ended unless it is
/// blocked too.
const SUPERSEDE_AFTER_MILLIS: u64 = 400_000;

impl World {
    /// Acts on rollouts: randomly during fault injection, and afterwards so that they all complete.
    pub(super) fn act_on_rollouts(&mut self, fleet: &Fleet) {
        self.act_on_stages(fleet);
        for (name, bundle) in fleet.bundles() {
            let Some(rollout) = bundle.rollout.as_deref() else { continue };
            let action = if self.is_injecting_faults {
                self.random_rollout_action(fleet, bundle, rollout)
            } else {
                repair_action(fleet, bundle, rollout)
            };
            let is_stalled = !self.is_injecting_faults
                && rollout.state == State::Running
                && rollout.in_flight() <= rollout.blocked.0.len();
            let early_approval = || self.suggested_approval(name).map(|wave| RolloutAction::Approve { wave });
            let is_overdue =
                self.now > SUPERSEDE_AFTER_MILLIS && rollout.state == State::Running && bundle.goals.queued().is_some();
            let supersede = || (is_overdue && self.blocks_other_bundle(name)).then_some(RolloutAction::Supersede);
            let Some(action) = action.or_else(|| is_stalled.then(early_approval).flatten()).or_else(supersede) else {
                continue;
            };
            if !self.is_injecting_faults && matches!(action, RolloutAction::Retry { .. } | RolloutAction::Resume) {
                self.remove_blocking_objects(fleet, bundle);
            }
            let event =
                if matches!(action, RolloutAction::RollBack { .. }) { Event::RolledBack } else { Event::RolloutAction };
            let goal = fleet.action_digest(bundle, &action);
            self.submit_operator_request(event, OperatorAction::Rollout { bundle: name.clone(), goal, action });
        }
    }

    /// Deletes unowned objects that would block the bundle's goal, before a retry.
    fn remove_blocking_objects(&mut self, fleet: &Fleet, bundle: &Bundle) {
        let now = self.unix_millis();
        for (cluster, pair) in bundle.goals.wanted().0 {
            let named = fleet.pair_of(Some(*pair)).and_then(|pair| self.bodies.of_pair(&pair));
            let (Some((name, _)), Some(named)) = (fleet.by_number(*cluster), named) else { continue };
            let Some(site) = self.sites.get_mut(name) else { continue };
            let foreign =
                named.keys().filter(|identity| site.state.object(identity).is_some() && !site.state.is_owned(identity));
            for identity in foreign.cloned().collect::<Vec<_>>() {
                site.state.remove(&identity, now);
                site.unlabelled.insert(identity);
            }
            self.after_change(name);
        }
    }

    /// Counts rollout steps.
    pub(super) fn count_rollout_steps(&mut self, command: &Command) {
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

    fn random_rollout_action(&mut self, fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Option<RolloutAction> {
        if bundle.goals.pinned().is_some() {
            return match self.rng.below(1_000) {
                0..=199 => Some(RolloutAction::Unpin),
                200..=219 => self.random_rollback(fleet, bundle),
                _ => None,
            };
        }
        match (&rollout.state, self.rng.below(100)) {
            (State::Running, 0..=39) => wave_awaiting_approval(rollout).map(|wave| RolloutAction::Approve { wave }),
            (State::Running, 40..=42) => Some(RolloutAction::Pause),
            (State::Running, 43..=44) => Some(RolloutAction::Abort),
            (State::Running, 45..=46) => Some(RolloutAction::Expedite),
            (State::Running, 47..=48) => {
                let names: Vec<String> = fleet.clusters().keys().cloned().collect();
                self.rng.pick(&names).map(|cluster| RolloutAction::Skip { cluster: cluster.clone() })
            }
            (State::Running, 49..=55) => bundle.goals.queued().is_some().then_some(RolloutAction::Supersede),
            // Resuming a running rollout makes silent clusters count as offline.
            (State::Running, 56) => Some(RolloutAction::Resume),
            (State::Paused(_) | State::Failed(_), 0..=29) => Some(RolloutAction::Resume),
            (State::Failed(_), 30..=49) => Some(RolloutAction::Retry { cluster: None }),
            (State::Failed(_), 50..=54) => Some(RolloutAction::Abort),
            (State::Aborted(_), 0..=19) => Some(RolloutAction::Retry { cluster: None }),
            (_, 95..=97) => self.random_rollback(fleet, bundle),
            _ => None,
        }
    }

    /// Names a commit as an operator would, or none.
    fn random_rollback(&mut self, fleet: &Fleet, bundle: &Bundle) -> Option<RolloutAction> {
        let commits: Vec<&str> = bundle.past.rollouts().iter().map(|record| &*record.commit).chain([""; 2]).collect();
        let to = fleet.find_rollback_target(bundle, self.rng.pick(&commits)?).ok()?;
        planner::check_rollback(fleet, &self.bodies.facts, bundle, &to)
            .is_ok()
            .then_some(RolloutAction::RollBack { to })
    }
}

/// The current wave, if it is waiting for approval.
fn wave_awaiting_approval(rollout: &Rollout) -> Option<u32> {
    rollout.current.as_ref().filter(|at| rollout.needs_approval(at)).map(|at| at.wave)
}

/// The action that lets a rollout complete.
fn repair_action(fleet: &Fleet, bundle: &Bundle, rollout: &Rollout) -> Option<RolloutAction> {
    if bundle.goals.pinned().is_some() {
        return Some(RolloutAction::Unpin);
    }
    // A skipped cluster with neither an assignment nor a goal needs no retry.
    let needs = |number: &u32| bundle.goal().contains_key(number) || bundle.assigned().contains_key(number);
    let mut skipped = rollout.skipped.0.iter().filter(needs);
    let skipped = skipped.find_map(|number| fleet.by_number(number));
    match &rollout.state {
        State::Running | State::Done if let Some((cluster, _)) = skipped => {
            Some(RolloutAction::Retry { cluster: Some(cluster.to_owned()) })
        }
        State::Running | State::Done
            if !rollout.is_rollback && bundle.reports.reverted().0.iter().any(|one| bundle.has_goal(one)) =>
        {
            Some(RolloutAction::Retry { cluster: None })
        }
        State::Running | State::Done if bundle.may_be_rolled_back() => Some(RolloutAction::Retry { cluster: None }),
        State::Running if let Some(cluster) = departed_cluster(fleet, rollout) => Some(RolloutAction::Skip { cluster }),
        State::Running => wave_awaiting_approval(rollout).map(|wave| RolloutAction::Approve { wave }),
        State::Paused(_) | State::Failed(_) => Some(RolloutAction::Resume),
        State::Aborted(_) => Some(RolloutAction::Retry { cluster: None }),
        State::Done if rollout.is_rollback && bundle.goals.queued().is_some() => {
            Some(RolloutAction::Retry { cluster: None })
        }
        State::Done => None,
    }
}

/// A cluster that the current wave waits for, although it has left.
fn departed_cluster(fleet: &Fleet, rollout: &Rollout) -> Option<String> {
    let turns = &rollout.turns;
    let number = (&turns.awaited.0 & &turns.departed.0).min()?;
    Some(fleet.by_number(number).map_or(&*turns.removed_name, |(name, _)| name).to_owned())
}
