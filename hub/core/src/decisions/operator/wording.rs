//! Words what the engine has done with an action, or why it has not.

use hub_delivery::facts::Actor;
use hub_delivery::{Delivery, Done, Refusal, Verb};
use hub_desired::waves::{WaveGroup, wave_label};
use hub_releases::facts::{Cause, Standing, places};
use proto_model::Digest;
use proto_model::plural::counted;

use super::stage::Stage;
use crate::limits;
use crate::state::command::{RolloutAction, Subject};
use crate::state::{Refused, results, stored_text};

impl Stage<'_> {
    /// Words a refusal of the engine. A repeated rollback is no error.
    pub(super) fn refuse(self, verb: &Verb, refusal: Refusal, by: &Actor) -> Result<(Done, String), Refused> {
        let (name, subject) = (self.name, Subject::from_actor(&by.name));
        Err(match (refusal, verb) {
            (Refusal::AlreadyRolledBack, _) => {
                let Some((release, &Cause::Person { base })) = self.delivery.pin(name).map(|pin| (pin.release, &pin.cause)) else {
                    return Err(self.changed());
                };
                let result = results::already_pinned(name, stored_text::release_name(self.delivery, name, base));
                return Ok((Done { release: Some(release), wave: None, base }, result));
            }
            (Refusal::NothingToApprove, Verb::Approve { commit, .. }) => {
                // A pipeline may promote the same commit twice.
                let promoted = commit.as_ref().filter(|commit| self.is_later() && commit.parse::<Digest>().is_err());
                let promoted = promoted.and_then(|commit| self.delivery.release_at(name, commit).ok());
                match promoted.and_then(|number| self.already_deployed(number)) {
                    Some(unchanged) => return Ok(unchanged),
                    None => self.nothing_to_approve(commit.as_deref())?,
                }
            }
            (Refusal::NoCommit(goal), Verb::Approve { .. }) if goal.parse::<Digest>().is_ok() => self.changed(),
            (Refusal::NotAnApprover(people), _) if by.groups.is_none() => self.invalid(format_args!(
                "the wave needs {people} to approve, and {subject} is no user; sign in with `drover login` or in the console"
            )),
            (Refusal::NotAnApprover(people), _) => self.invalid(format_args!(
                "the wave needs {people} to approve, and {subject} is in no such group; `drover whoami` lists your groups"
            )),
            (Refusal::AlreadyApproved(_), _) => self.invalid(format_args!(
                "the wave needs several people to approve, and {subject} already has; ask someone else to approve"
            )),
            (Refusal::NotTargeted, _) => self.invalid("this bundle neither targets that cluster nor is deployed there"),
            (Refusal::Rules(hub_releases::commands::Refusal::NotOlder { .. }), _) => {
                self.invalid("the stage has no newer release than that one, so there is nothing to undo")
            }
            (Refusal::NoRelease, _) if self.is_later() => {
                Refused::Invalid(format!("{name} has no rollout until a commit is promoted; see `drover get stages`"))
            }
            (refusal, _) => self.invalid(refusal),
        })
    }

    fn nothing_to_approve(self, commit: Option<&str>) -> Result<Refused, Refused> {
        let name = self.name;
        let named = commit.and_then(|commit| self.delivery.release_at(name, commit).ok());
        if let Some(release) = named.map(|number| &*self.app.releases[number]).or(self.current()) {
            self.check_open(release)?;
            self.check_proven(release)?;
            if !release.has_arrived(self.home.stage) {
                let upstream = release.declaration.upstream.get(&self.home.stage);
                let before =
                    upstream.and_then(|stage| self.delivery.notes(self.app.id, release.version())?.of_stage(*stage));
                let before = before.map_or("the stage before", |spec| spec.name.as_str());
                return Ok(Refused::Invalid(format!(
                    "commit {} is not eligible for {name}: {before} has not passed it; name an eligible commit, or \
                     deploy this one as a hotfix",
                    self.commit(release)
                )));
            }
        }
        let of =
            named.map(|number| format!(" of commit {}", self.commit(&self.app.releases[number]))).unwrap_or_default();
        Ok(Refused::Invalid(format!(
            "no wave of {name} is waiting for approval{of}; check its progress with `drover rollout describe`, or pass \
             --deletions to approve blocked deletions"
        )))
    }

    pub(super) fn result(self, after: &Delivery, action: &RolloutAction, done: &Done) -> Result<String, Refused> {
        let (name, app) = (self.name, &after.rules.applications[self.app.id]);
        let commit = || done.release.map(|number| self.commit(&app.releases[number])).unwrap_or_default();
        Ok(match action {
            RolloutAction::Pause => results::paused(name),
            RolloutAction::Resume if self.standing() == Standing::Failed => results::resumed_after_failure(name),
            RolloutAction::Resume if self.awaits_resume() => results::rollout_resumed(name),
            RolloutAction::Resume => results::resumed_while_impaired(name, limits::IMPAIRED_SECS_MAX / 60),
            RolloutAction::Approve { .. } => self.approval_result(after, done).ok_or_else(|| self.changed())?,
            RolloutAction::Retry { cluster } => {
                let own = &self.app.deployments;
                let kept = app.deployments.skipped_through.all() | app.deployments.failed.all();
                let retried = (own.failed.all() | own.skipped_through.all() | own.doubted.all()) & self.places();
                let retried = retried - kept - app.deployments.doubted.all();
                match (cluster, self.standing()) {
                    (Some(_), _) if retried.is_empty() => {
                        return Err(self.invalid("this cluster has neither failed nor been skipped"));
                    }
                    (None, Standing::Aborted | Standing::RolledBack) => results::retried_after_abort(name),
                    (None, _) if self.delivery.manual_stop(name).is_some() => {
                        results::retried_with_newer(name, commit())
                    }
                    _ if !retried.is_empty() => {
                        results::clusters_retried(name, counted(places::clusters_of(&retried).len(), "cluster"))
                    }
                    _ if app == self.app => return Err(self.invalid("there are no failed clusters to retry")),
                    _ => results::retried_after_abort(name),
                }
            }
            RolloutAction::Skip { cluster } => results::cluster_skipped(name, cluster),
            RolloutAction::Abort => results::aborted(name),
            RolloutAction::Supersede if app == self.app => {
                return Err(Refused::Invalid(format!("no newer release is queued behind the rollout of {name}")));
            }
            RolloutAction::Supersede => results::superseded(name),
            RolloutAction::Expedite if self.is_paused() => results::expedited_while_paused(name),
            RolloutAction::Expedite => results::expedited(name),
            RolloutAction::RollBack { .. } => {
                results::rolling_back(name, stored_text::release_name(after, name, done.base))
            }
            RolloutAction::Unpin => results::unpinned(name, commit()),
            RolloutAction::Hotfix { .. } => results::hotfix_started(name, commit()),
        })
    }

    fn approval_result(self, after: &Delivery, done: &Done) -> Option<String> {
        let (app, number, index) = (&after.rules.applications[self.app.id], done.release?, done.wave?);
        let release = &app.releases[number];
        let notes = after.notes(app.id, release.version())?;
        let group = WaveGroup { wave: notes.waves.get(index)?.wave, group: String::new() };
        let label = wave_label(&notes.of_stage(self.home.stage)?.policy, &group);
        let wave = label.strip_prefix("wave ").unwrap_or(&label);
        let (declared, today) = (release.declaration.waves.get(index)?, &app.header.declaration);
        let added =
            today.position_of(declared).and_then(|index| today.waves.get(index)).map_or(0, |wave| wave.approvals);
        let (given, needed) = (release.marks.waves.get(index)?.approvals, declared.approvals.max(added));
        Some(match given < needed {
            true => results::approval_recorded(self.name, wave, given, needed),
            false => results::wave_approved(self.name, wave),
        })
    }
}
