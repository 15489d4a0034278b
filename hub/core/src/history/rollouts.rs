//! Derives rollout events by comparing two states of each stage's journal. Each bundle of the stage gets them.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_delivery::Delivery;
use hub_delivery::facts::journal::{Ending, Rollout};
use hub_delivery::facts::{Act, Actor, Home, Notes, Record};
use hub_desired::waves::wave_label;
use hub_releases::facts::{Application, Progress};
use hub_releases::rules::holds::Hold;
use proto_model::problem_parts::join;

use super::rollout_step::{Outcome, RolloutEvent, Step};
use super::{Event, EventKind, source_of};
use crate::state::{Fleet, stored_text};

pub(super) fn events(before: &Fleet, after: &Fleet) -> Vec<Event> {
    let (old, new) = (before.delivery(), after.delivery());
    let mut events = Vec::new();
    for (id, record) in &new.records {
        let (app, former) = (&new.rules.applications[*id], old.rules.applications.find(*id));
        let is_same = former.zip(old.records.get(id)).is_some_and(|(former, known)| {
            (&former.header, &former.releases) == (&app.header, &app.releases)
                && (known.rollouts.ptr_eq(&record.rollouts) && known.releases.ptr_eq(&record.releases))
        });
        if is_same {
            continue;
        }
        for (name, bundle) in BTreeMap::from_iter(new.members(*id).map(|(_, bundle)| (&bundle.spec.name, bundle))) {
            let Some(stage) = bundle.spec.home.and_then(|home| Stage::of(new, home)) else { continue };
            // A bundle that joins a stage, or is regrouped, has no news of the stage's earlier rollouts.
            let home = if former.is_some() { bundle.spec.home } else { old.named(name).and_then(|own| own.spec.home) };
            let earlier = home.and_then(|home| Stage::of(old, home));
            EventList { fleet: after, bundle: name, events: &mut events }.compare(earlier, stage);
        }
    }
    for (name, bundle) in before.bundles().filter(|_| !old.names.ptr_eq(&new.names)) {
        let stage = bundle.spec.home.filter(|_| new.named(name).is_none()).and_then(|home| Stage::of(old, home));
        // The report that ends the removal of a bundle takes its journal along.
        if let Some(last) = stage.and_then(|stage| stage.rollouts().rfind(|rollout| rollout.is_under_way())) {
            let mut list = EventList { fleet: after, bundle: name, events: &mut events };
            list.push(last, Step::Ended(Outcome::Succeeded), "finished; the bundle was removed", None);
        }
    }
    events
}

/// One stage in one state.
#[derive(Clone, Copy)]
struct Stage<'a> {
    delivery: &'a Delivery,
    app: &'a Application,
    record: &'a Record,
    index: usize,
}

impl<'a> Stage<'a> {
    fn of(delivery: &'a Delivery, Home { app, stage }: Home) -> Option<Self> {
        let (record, app) = delivery.records.get(&app).zip(delivery.rules.applications.find(app))?;
        Some(Self { delivery, app, record, index: stage })
    }

    fn rollouts(self) -> impl DoubleEndedIterator<Item = &'a Rollout> {
        self.record.rollouts_of(self.index).map(Arc::as_ref)
    }

    fn notes(self, rollout: &Rollout) -> Option<&'a Notes> {
        Some(self.record.releases.get(&rollout.release.filter(|_| !rollout.is_rollback())?)?)
    }

    fn label(self, rollout: &Rollout, wave: usize) -> String {
        let declared = self.notes(rollout).and_then(|notes| notes.of_stage(self.index).zip(notes.waves.get(wave)));
        declared.map_or_else(|| "its wave".into(), |(spec, group)| wave_label(&spec.policy, group))
    }

    fn is_paused(self) -> bool {
        self.app.header.paused.contains(&self.index)
    }

    fn decided_by(self, acts: &[Act]) -> Option<&'a Actor> {
        self.record.last_decision(self.index, acts).map(|decision| &decision.by)
    }

    /// The wave at which the rollout waits for a person.
    fn awaited_wave(self, rollout: &Rollout) -> Option<usize> {
        let release =
            self.app.releases.find(rollout.release.filter(|_| rollout.is_under_way() && !rollout.is_rollback())?)?;
        let mut waves = release.declaration.waves.iter().zip(&release.marks.waves);
        let front = waves.position(|(wave, mark)| wave.stage == self.index && mark.progress != Progress::Passed)?;
        let hold = hub_releases::clearance(&self.delivery.rules, self.app, release.number, front);
        matches!(hold, Some(Hold::Approval | Hold::Stopped)).then_some(front)
    }
}

/// A rollout, and the stage in the same state.
type Version<'a> = (Stage<'a>, &'a Rollout);

struct EventList<'a> {
    fleet: &'a Fleet,
    bundle: &'a str,
    events: &'a mut Vec<Event>,
}

impl EventList<'_> {
    fn event(&self, rollout: &Rollout, step: Step, text: &str, by: Option<&Actor>) -> Event {
        let (number, is_rollback) = (rollout.number, rollout.is_rollback());
        Event {
            kind: EventKind::Rollout,
            message: format!("{} {number} {text}", if is_rollback { "Rollback" } else { "Rollout" }),
            source: source_of(self.bundle).into(),
            commit: rollout.commit.clone(),
            bundles: vec![self.bundle.into()],
            actor: by.map_or(stored_text::HUB, |by| &by.name).into(),
            reason: by.map(|by| by.reason.clone()).unwrap_or_default(),
            rollout: Some(RolloutEvent { number, is_rollback, step }),
            ..Event::default()
        }
    }

    fn push(&mut self, rollout: &Rollout, step: Step, text: &str, by: Option<&Actor>) {
        let event = self.event(rollout, step, text, by);
        self.events.push(event);
    }

    fn compare(&mut self, earlier: Option<Stage<'_>>, stage: Stage<'_>) {
        for rollout in stage.rollouts() {
            let known = earlier
                .and_then(|earlier| Some((earlier, &**earlier.record.rollouts.get(&(earlier.index, rollout.number))?)));
            // After a regrouping, the journal can be that of another bundle.
            let known = known.filter(|(_, known)| known.started_unix_millis == rollout.started_unix_millis);
            let is_past = match known {
                Some((_, known)) => known == rollout && !rollout.is_under_way(),
                None => rollout.release.is_none() && rollout.rollback.as_ref().is_none_or(|own| own.from.is_none()),
            };
            if is_past || known.is_none() && rollout.is_idle() {
                continue;
            }
            match known {
                None => self.push(
                    rollout,
                    Step::Started,
                    "started",
                    rollout.rollback.as_ref().and_then(|own| own.by.as_ref()),
                ),
                Some((_, known)) if rollout.is_under_way() && !known.is_under_way() => {
                    self.push(rollout, Step::Resumed, "resumed", stage.decided_by(&[Act::Retry, Act::Resume]));
                }
                Some(_) => {}
            }
            if rollout.is_under_way() || known.is_none_or(|(_, known)| known.is_under_way()) {
                self.progressed(known, (stage, rollout));
            }
            self.clusters_failed(known.map(|(_, known)| known), rollout);
            if rollout.ending.as_ref() != known.and_then(|(_, known)| known.ending.as_ref()) {
                self.ended((stage, rollout));
            }
        }
    }

    fn progressed(&mut self, known: Option<Version<'_>>, (stage, rollout): Version<'_>) {
        let Some(notes) = stage.notes(rollout) else { return };
        let earlier = known.and_then(|(stage, known)| stage.notes(known));
        let declared =
            rollout.release.and_then(|number| stage.app.releases.find(number)).map(|own| &own.declaration.waves);
        for given in
            notes.approvals.iter().filter(|given| earlier.is_some_and(|notes| !notes.approvals.contains(given)))
        {
            if declared.and_then(|waves| waves.get(given.wave)).is_some_and(|wave| wave.stage == stage.index) {
                let text = format!("was approved for {}", stage.label(rollout, given.wave));
                self.push(rollout, Step::Approved, &text, Some(&given.by));
            }
        }
        if stage.is_paused() != known.is_some_and(|(stage, _)| stage.is_paused()) {
            match stage.is_paused() {
                true => self.push(rollout, Step::Paused, "was paused", stage.decided_by(&[Act::Pause])),
                false => self.push(rollout, Step::Resumed, "resumed", stage.decided_by(&[Act::Resume])),
            }
        }
        for wave in rollout.waves.iter().filter(|wave| known.is_none_or(|(_, known)| known.wave(wave.index).is_none()))
        {
            // A wave that the release does not change passes at once.
            if wave.ended_unix_millis == 0 || wave.moved > 0 {
                self.push(rollout, Step::WaveStarted, &format!("started {}", stage.label(rollout, wave.index)), None);
            }
        }
        let awaited = stage.awaited_wave(rollout);
        if let Some(wave) = awaited.filter(|_| awaited != known.and_then(|(stage, known)| stage.awaited_wave(known))) {
            let text = format!("is waiting for approval of {}", stage.label(rollout, wave));
            self.push(rollout, Step::AwaitingApproval, &text, None);
        }
        let is_new = known.is_none_or(|(_, known)| known.gate.is_none());
        if let Some(gate) = rollout.gate.as_ref().filter(|gate| is_new && !gate.is_breached) {
            self.push(rollout, Step::Held, &format!("is held because {}", gate.reason), None);
        }
    }

    fn clusters_failed(&mut self, known: Option<&Rollout>, rollout: &Rollout) {
        let own = rollout.failed.iter().filter(|failed| failed.bundle == self.bundle);
        for failed in
            Vec::from_iter(own.filter(|failed| known.is_none_or(|known| known.failure_of(failed.cluster).is_none())))
        {
            let Some(cluster) = self.fleet.names().get(&failed.cluster) else { continue };
            let event = self.event(rollout, Step::ClusterFailed, "failed", None);
            let message = match failed.cause.cause_first() {
                Some((cause, rest)) => {
                    join("; ", &[&format!("{cause} ({cluster})"), &format!("{} there", event.message), &rest])
                }
                None => format!("{} in cluster {cluster}: {}", event.message, failed.cause),
            };
            self.events.push(Event { message, cluster: cluster.clone(), ..event });
        }
    }

    fn ended(&mut self, (stage, rollout): Version<'_>) {
        let Some(ending) = &rollout.ending else { return };
        let unrestored = rollout.rollback.as_ref().map_or(0, |rollback| rollback.unrestored);
        let (outcome, text, by) = match ending {
            Ending::Completed if unrestored > 0 => {
                (Outcome::Partial, format!("finished its waves; clusters not rolled back: {unrestored}"), None)
            }
            Ending::Completed if rollout.failed.is_empty() => (Outcome::Succeeded, "finished".into(), None),
            Ending::Completed => {
                let failed = rollout.failed.len() as u64 + rollout.failed_more;
                (Outcome::Partial, format!("finished; failed clusters: {failed}"), None)
            }
            Ending::Failed { wave } => (Outcome::Failed, format!("failed in {}", stage.label(rollout, *wave)), None),
            Ending::Aborted(by) => (Outcome::Aborted, "was aborted".into(), Some(by)),
            Ending::RolledBack(by) => (Outcome::RolledBack, "is being rolled back".into(), Some(by)),
            Ending::Superseded(by) => (Outcome::Superseded, "was superseded".into(), by.as_ref()),
            Ending::Reverted => (Outcome::Withdrawn, "ended because Git no longer has its change".into(), None),
            Ending::Withdrawn => {
                (Outcome::Withdrawn, "ended because an earlier stage withdrew its release".into(), None)
            }
            Ending::Interrupted => {
                (Outcome::Interrupted, "ended because the hub was restored or its bundles were regrouped".into(), None)
            }
        };
        self.push(rollout, Step::Ended(outcome), &text, by);
    }
}
