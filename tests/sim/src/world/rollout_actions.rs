//! Simulates operators' commands for releases: random ones while faults are injected, and afterwards the answers that the
//! holds ask for.

use hub_core::state::Fleet;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_delivery::facts::{Bundle, Home};
use hub_releases::Waiting;
use hub_releases::facts::{Cause, Progress};
use hub_releases::rules::holds::Hold;

use super::World;
use crate::counts::Event;

/// Doubt that lasts beyond this time will not end by itself.
const RETRY_AFTER_MILLIS: u64 = 400_000;

impl World {
    pub(super) fn act_on_rollouts(&mut self, fleet: &Fleet) {
        if self.operators.promotes && self.is_injecting_faults && self.rng.chance(200) {
            self.release();
        }
        for (name, bundle) in fleet.bundles() {
            let Some(home) = bundle.spec.home else { continue };
            let answers =
                Vec::from_iter(self.waiting(fleet, name).iter().filter_map(|one| self.answer(fleet, home, one)));
            let answer = self.rng.pick(&answers).cloned().filter(|_| !self.is_injecting_faults || self.rng.chance(400));
            let Some((stage, action)) = answer.or_else(|| Some((home.stage, self.random_action(fleet, home)?))) else {
                continue;
            };
            let mut members = fleet.delivery().members(home.app).map(|(_, member)| member);
            let Some(member) = members.find(|member| member.spec.stage() == stage) else { continue };
            if !self.is_injecting_faults && matches!(action, RolloutAction::Retry { .. }) {
                self.remove_blocking_objects(fleet, member);
            }
            let event =
                if matches!(action, RolloutAction::RollBack { .. }) { Event::RolledBack } else { Event::RolloutAction };
            self.submit_operator_request(
                event,
                OperatorAction::Rollout { bundle: member.spec.name.clone(), goal: None, action },
            );
        }
    }

    /// The command that ends a hold, with its stage.
    fn answer(&self, fleet: &Fleet, home: Home, waiting: &Waiting) -> Option<(usize, RolloutAction)> {
        let app = &fleet.delivery().rules.applications[home.app];
        let release = app.live().last()?;
        let stage = release.declaration.waves.get(waiting.wave)?.stage;
        let retry = RolloutAction::Retry { cluster: None };
        Some(match waiting.hold {
            Hold::Approval | Hold::Stopped => (stage, RolloutAction::Approve { commit: None, wave: None }),
            Hold::Paused => (stage, RolloutAction::Resume),
            Hold::Recovery if fleet.recovery().is_none() => (home.stage, RolloutAction::Resume),
            Hold::Skipped => (stage, retry),
            Hold::Withdrawn | Hold::Failed => {
                let mut stages = release.declaration.waves[..waiting.wave].iter().map(|wave| wave.stage);
                (stages.find(|earlier| !release.is_open(*earlier)).unwrap_or(stage), retry)
            }
            Hold::Doubt(place) if self.now > RETRY_AFTER_MILLIS => (*app.deployments.stage.key_of(place)?, retry),
            Hold::EmptyStage => {
                let commit = fleet.delivery().notes(app.id, release.version())?.commit.clone();
                (home.stage, RolloutAction::Hotfix { commit })
            }
            _ => return None,
        })
    }

    fn random_action(&mut self, fleet: &Fleet, home: Home) -> Option<RolloutAction> {
        if !self.is_injecting_faults {
            return None;
        }
        let commits =
            Vec::from_iter(fleet.delivery().records[&home.app].releases.values().map(|notes| notes.commit.clone()));
        let commit = self.rng.pick(&commits).cloned();
        let cluster = self.rng.pick(&Vec::from_iter(fleet.clusters().keys().cloned())).cloned();
        Some(match self.rng.below(100) {
            0..=1 => RolloutAction::Pause,
            2..=3 => RolloutAction::Abort,
            4..=5 => RolloutAction::Expedite,
            6..=7 => RolloutAction::Skip { cluster: cluster? },
            8..=9 => RolloutAction::Supersede,
            10..=11 => RolloutAction::Resume,
            12 => RolloutAction::Retry { cluster },
            13..=15 => RolloutAction::RollBack { to: commit.filter(|_| self.rng.chance(500)) },
            16..=18 => RolloutAction::Unpin,
            19..=22 => RolloutAction::Approve { commit, wave: None },
            23..=26 if self.operators.promotes => RolloutAction::Hotfix { commit: commit? },
            _ => return None,
        })
    }

    /// Deletes unowned objects that would block the bundle's head, before a retry.
    fn remove_blocking_objects(&mut self, fleet: &Fleet, bundle: &Bundle) {
        let now = self.unix_millis();
        for cluster in bundle.wanted.clusters() {
            let named = bundle.wanted.get(cluster).and_then(|pair| self.bodies.of_pair(&pair));
            let (Some((name, _)), Some(named)) = (fleet.by_number(cluster), named) else { continue };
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

    /// Counts the waves that an entry has begun, and the releases that it has finished or failed.
    pub(super) fn count_rollout_steps(&mut self, before: &Fleet, after: &Fleet) {
        for app in after.delivery().rules.applications.iter() {
            let Some(old) = before.delivery().rules.applications.find(app.id) else { continue };
            if app
                .header
                .stops
                .last()
                .is_some_and(|stop| matches!(stop.cause, Cause::Failure(_)) && !old.header.stops.contains(stop))
            {
                self.counts.event(Event::RolloutFailed);
            }
            let Some((newest, earlier)) = app.live().last().and_then(|one| Some((one, old.releases.find(one.number)?)))
            else {
                continue;
            };
            for (mark, was) in newest.marks.waves.iter().zip(&earlier.marks.waves) {
                if was.progress == Progress::Waiting && mark.progress != Progress::Waiting {
                    self.counts.event(Event::WaveStarted);
                }
            }
            if newest.has_finished(0) && !earlier.has_finished(0) {
                self.counts.event(Event::RolledOut);
            }
        }
    }
}
