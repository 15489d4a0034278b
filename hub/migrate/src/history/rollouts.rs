//! Derives rollout events by comparing two states of a bundle.

use hub_desired::waves::{WaveGroup, title};
use proto_model::problem_parts::join;

use super::{Event, EventKind, source_of};
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, Ending, FailedCluster, Fleet, not_rolled_back, stored_text};

/// `fleet` is the state that contains `new`.
pub(super) fn events(fleet: &Fleet, name: &str, old: Option<&Bundle>, new: Option<&Bundle>) -> Vec<Event> {
    let mut log = EventList { fleet, bundle: name, events: Vec::new() };
    let previous = old.and_then(|bundle| bundle.rollout.as_deref());
    let current = new.and_then(|bundle| Some((bundle, bundle.rollout.as_deref()?)));
    let continued = previous.filter(|previous| current.is_some_and(|(_, current)| current.number == previous.number));
    if let (Some(previous), None) = (previous, continued) {
        log.replaced(previous, current);
    }
    if let Some((bundle, rollout)) = current {
        if continued.is_none() && !rollout.state.is_refused() {
            let by = bundle.goals.pinned().as_ref().map(|(_, by)| by).filter(|_| rollout.is_rollback);
            log.push(rollout, "started", by);
        }
        log.progressed(bundle, continued, rollout);
    }
    log.events
}

struct EventList<'a> {
    fleet: &'a Fleet,
    bundle: &'a str,
    events: Vec<Event>,
}

impl EventList<'_> {
    fn event(&self, rollout: &Rollout, text: &str, by: Option<&Attribution>) -> Event {
        let noun = if rollout.is_rollback { "Rollback" } else { "Rollout" };
        Event {
            kind: EventKind::Rollout,
            message: format!("{noun} {} {text}", rollout.number),
            source: source_of(self.bundle).into(),
            commit: rollout.commit.clone(),
            bundles: vec![self.bundle.into()],
            actor: by.map_or(stored_text::HUB, |by| &by.actor).into(),
            reason: by.map(|by| by.reason.clone()).unwrap_or_default(),
            ..Event::default()
        }
    }

    fn push(&mut self, rollout: &Rollout, text: &str, by: Option<&Attribution>) {
        self.events.push(self.event(rollout, text, by));
    }

    /// The entry may have ended the rollout before it replaced it. Its final state is then only in the bundle's history.
    fn replaced(&mut self, rollout: &Rollout, next: Option<(&Bundle, &Rollout)>) {
        let record =
            next.and_then(|(bundle, _)| bundle.past.rollouts().back()).filter(|one| one.number == rollout.number);
        if let Some(record) = record {
            self.clusters_failed(Some(rollout), rollout, &record.failed);
            match record.ending() {
                Some(Ending::Superseded(Some(by))) if rollout.is_in_progress() => {
                    self.push(rollout, "was superseded", Some(by));
                }
                _ => self.state_changed(rollout, &rollout.state, &record.state, record.unrestored),
            }
        }
        let is_over = matches!(record.map_or(&rollout.state, |one| &one.state), State::Done | State::Aborted(_));
        match next {
            Some((bundle, next)) if next.is_rollback && !rollout.is_rollback => {
                self.push(rollout, "is being rolled back", bundle.goals.pinned().as_ref().map(|(_, by)| by));
            }
            _ if is_over => {}
            Some(_) => self.push(rollout, "was superseded", None),
            None => self.push(rollout, "ended because the bundle or its rollout policy was removed", None),
        }
    }

    fn progressed(&mut self, bundle: &Bundle, old: Option<&Rollout>, new: &Rollout) {
        if old.is_some_and(|old| old.commit != new.commit) {
            self.push(new, "continues with a newer commit", None);
        }
        for (index, by) in &new.approved {
            if old.is_none_or(|old| !old.approved.contains_key(index)) {
                let group = WaveGroup { wave: *index, group: String::new() };
                self.push(new, &format!("was approved for {}", wave_name(new, &group)), Some(by));
            }
        }
        if let Some(group) = &new.current {
            let same_wave = old.filter(|old| old.current == new.current);
            // A wave is entered before its approval and its maintenance window, but starts with its first assignment.
            let has_started = |rollout: &Rollout| !rollout.moved.0.is_disjoint(&rollout.members.0);
            if new.is_awaiting_approval() && !same_wave.is_some_and(Rollout::is_awaiting_approval) {
                self.push(new, &format!("is waiting for approval of {}", wave_name(new, group)), None);
            }
            if has_started(new) && !same_wave.is_some_and(has_started) {
                self.push(new, &format!("started {}", wave_name(new, group)), None);
            }
        }
        if let Some(reason) = new.gate_without_data().filter(|_| old.and_then(Rollout::gate_without_data).is_none()) {
            self.push(new, &format!("is held because {reason}"), None);
        }
        if old.map_or(!new.failed.is_empty(), |old| !new.failed.0.is_subset(&old.failed.0)) {
            let failed = self.fleet.rollout_record(bundle, new, 0).failed;
            self.clusters_failed(old, new, &failed);
        }
        let unrestored = if new.is_rollback { not_rolled_back(bundle).len() } else { 0 };
        self.state_changed(new, old.map_or(&State::Running, |old| &old.state), &new.state, unrestored);
    }

    fn clusters_failed(&mut self, old: Option<&Rollout>, rollout: &Rollout, failed: &[FailedCluster]) {
        for cluster in failed {
            let number = self.fleet.clusters().get(&cluster.0).map(|known| known.number);
            if !old.zip(number).is_some_and(|(old, number)| old.failed.contains(number)) {
                let event = self.event(rollout, "failed", None);
                let message = match cluster.cause().cause_first() {
                    Some((cause, rest)) => {
                        join("; ", &[&format!("{cause} ({})", cluster.0), &format!("{} there", event.message), &rest])
                    }
                    None => format!("{} in cluster {}: {}", event.message, cluster.0, cluster.reason()),
                };
                self.events.push(Event { message, cluster: cluster.0.clone(), ..event });
            }
        }
    }

    fn state_changed(&mut self, rollout: &Rollout, old: &State, new: &State, unrestored: u64) {
        match new {
            _ if old == new => {}
            State::Running => self.push(rollout, "resumed", None),
            State::Failed(group) => self.push(rollout, &format!("failed in {}", wave_name(rollout, group)), None),
            State::Paused(by) => self.push(rollout, "was paused", Some(by)),
            State::Aborted(_) if new.is_refused() => {
                self.push(rollout, "does not start, because its release is withdrawn", None);
            }
            State::Aborted(by) => self.push(rollout, "was aborted", Some(by)),
            State::Done if unrestored > 0 => {
                self.push(rollout, &format!("finished its waves; clusters not rolled back: {unrestored}"), None);
            }
            State::Done => self.push(rollout, "finished", None),
        }
    }
}

fn wave_name(rollout: &Rollout, group: &WaveGroup) -> String {
    let is_named = rollout.policy.waves.get(group.wave as usize).is_some_and(|wave| wave.name.is_some());
    let title = title(&rollout.policy, group);
    if is_named { format!("wave \"{title}\"") } else { title }
}
