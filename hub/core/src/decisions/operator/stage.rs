//! A stage as an action finds it, and the actions that would have no effect there.

use hub_delivery::facts::{Actor, Home};
use hub_delivery::{Delivery, Done, Verb};
use hub_releases::facts::{Application, Branch, Clusters, Number, Release, Standing};
use proto_model::Digest;

use crate::state::{Refused, results};

/// A bundle's stage, before the action.
#[derive(Clone, Copy)]
pub(super) struct Stage<'a> {
    pub(super) delivery: &'a Delivery,
    pub(super) name: &'a str,
    pub(super) home: Home,
    pub(super) app: &'a Application,
}

impl<'a> Stage<'a> {
    pub(super) fn of(delivery: &'a Delivery, name: &'a str) -> Result<Self, Refused> {
        let home = delivery.named(name).and_then(|bundle| bundle.spec.home);
        let home = home.ok_or_else(|| Refused::Unknown { kind: "bundle", name: name.into() })?;
        Ok(Self { delivery, name, home, app: &delivery.rules.applications[home.app] })
    }

    pub(super) fn current(self) -> Option<&'a Release> {
        Some(&self.app.releases[self.delivery.arrived(self.name)?])
    }

    pub(super) fn standing(self) -> Standing {
        let mark = self.current().and_then(|release| release.marks.stages.get(self.home.stage));
        mark.map(|mark| mark.standing).unwrap_or_default()
    }

    pub(super) fn awaits_resume(self) -> bool {
        self.is_paused() || self.standing() == Standing::Failed || !self.app.deployments.unconfirmed.is_empty()
    }

    pub(super) fn is_later(self) -> bool {
        self.app.header.declaration.upstream.contains_key(&self.home.stage)
    }

    pub(super) fn is_paused(self) -> bool {
        self.app.header.paused.contains(&self.home.stage)
    }

    pub(super) fn places(self) -> &'a Clusters {
        self.app.deployments.stage.get(&self.home.stage)
    }

    pub(super) fn commit(self, release: &Release) -> String {
        self.delivery
            .notes(self.app.id, release.version())
            .map(|notes| format!("{:.8}", notes.commit))
            .unwrap_or_default()
    }

    pub(super) fn invalid(self, cause: impl std::fmt::Display) -> Refused {
        Refused::Invalid(format!("{}: {cause}", self.name))
    }

    pub(super) fn check_goal(self, goal: Option<Digest>) -> Result<(), Refused> {
        let is_current = goal.is_none_or(|goal| goal == self.delivery.goal(self.name).unwrap_or_default());
        if is_current { Ok(()) } else { Err(self.changed()) }
    }

    pub(super) fn changed(self) -> Refused {
        let name = self.name;
        Refused::Invalid(format!(
            "the rollout of {name} has changed since it was shown; check it again with `drover rollout describe {name}`"
        ))
    }

    /// Refuses a release that no command but `retry` can bring to the stage, or none at all.
    pub(super) fn check_open(self, release: &Release) -> Result<(), Refused> {
        let (name, commit) = (self.name, self.commit(release));
        let ending = match release.marks.stages.get(self.home.stage).map(|mark| mark.standing).unwrap_or_default() {
            Standing::Open => return self.check_in_git(release),
            Standing::Failed => "has failed",
            Standing::Aborted => "was aborted",
            Standing::RolledBack => "was rolled back",
        };
        self.check_proven(release)?;
        let unpin =
            self.delivery.pin(name).map(|_| format!(" and run `drover rollback {name} --unpin`")).unwrap_or_default();
        Err(self.invalid(format_args!(
            "the rollout of commit {commit} {ending}; push a fix{unpin}, or run `drover rollout retry {name}`"
        )))
    }

    pub(super) fn check_in_git(self, release: &Release) -> Result<(), Refused> {
        let commit = self.commit(release);
        match release.marks.branch {
            Branch::Included => Ok(()),
            Branch::Reverted => Err(self.invalid(format_args!(
                "Git has reverted a change of commit {commit}, so no further cluster gets it; name a newer commit"
            ))),
            Branch::Removed => {
                Err(self.invalid(format_args!("a force-push has removed commit {commit}; name a commit of the branch")))
            }
        }
    }

    /// No cluster returns to a withdrawn release, so all would go further back than the operator has asked.
    pub(super) fn check_target(self, target: &Release, is_named: bool) -> Result<(), Refused> {
        let commit = self.commit(target);
        if !target.is_open(self.home.stage) {
            return Err(self.invalid(format_args!(
                "commit {commit} has failed here, or was aborted or rolled back, so no cluster returns to it; name another \
                 release, or restore its content in Git"
            )));
        }
        // A force-push may have removed a bad release, or only have reworded a good one's commit.
        if target.marks.branch == Branch::Removed && !is_named {
            return Err(self.invalid(format_args!(
                "a force-push has removed the previous release's commit {commit} from the branch; name another release with \
                 --to (`drover history` lists them), or add `--to {commit}` to return to that one anyway"
            )));
        }
        Ok(())
    }

    /// Refuses a release that has lost the proof of an earlier stage.
    pub(super) fn check_proven(self, release: &Release) -> Result<(), Refused> {
        let (stage, upstream) = (self.home.stage, &release.declaration.upstream);
        let mut earlier = std::iter::successors(upstream.get(&stage), |stage| upstream.get(*stage));
        let is_hotfix = release.marks.stages.get(stage).is_some_and(|mark| mark.is_hotfix);
        match earlier.find(|earlier| !release.is_open(**earlier)) {
            Some(earlier) if !is_hotfix && !release.has_finished(stage) => {
                let spec =
                    self.delivery.notes(self.app.id, release.version()).and_then(|notes| notes.of_stage(*earlier));
                Err(self.invalid(format_args!(
                    "commit {} was stopped or rolled back in {}; push a fix, retry it there first, or deploy it as a hotfix",
                    self.commit(release),
                    spec.map_or("an earlier stage", |spec| &spec.name)
                )))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a verb that would have no effect. Returns a result if its work is done already.
    pub(super) fn check(self, verb: &Verb, by: &Actor) -> Result<Option<(Done, String)>, Refused> {
        let name = self.name;
        match (verb, self.current()) {
            (Verb::Unpin, _) => {
                let not_pinned = || Refused::Invalid(format!("bundle {name} is not pinned; it already follows Git"));
                let stop = self.delivery.manual_stop(name).ok_or_else(not_pinned)?;
                let has_newer = self.app.live().last().is_some_and(|newest| newest.number > stop.release);
                return Ok((!has_newer).then(|| (Done::default(), results::unpinned_but_blocked(name))));
            }
            (Verb::Hotfix(_), _) if by.reason.trim().is_empty() => {
                return Err(Refused::Invalid("a hotfix needs a reason for the audit log; pass --reason".into()));
            }
            (Verb::Hotfix(commit), _) if self.is_later() => {
                let number = self.delivery.release_at(name, commit).map_err(|refusal| self.invalid(refusal))?;
                if let Some(unchanged) = self.already_deployed(number) {
                    return Ok(Some(unchanged));
                }
                self.check_open(&self.app.releases[number])?;
                if self.app.last_finished(self.home.stage) > Some(number) {
                    return Err(
                        self.invalid("the stage has finished a newer commit; to go back, use `drover rollback --to`")
                    );
                }
            }
            (Verb::Expedite { passes_freezes }, Some(current)) => {
                self.check_open(current)?;
                self.check_proven(current)?;
                if !passes_freezes && current.has_finished(self.home.stage) {
                    return Err(self.invalid("the rollout has already finished"));
                }
            }
            (Verb::Abort, Some(current)) if matches!(self.standing(), Standing::Aborted | Standing::RolledBack) => {
                self.check_open(current)?;
            }
            (Verb::Retry { cluster: None }, Some(current)) => {
                self.check_in_git(current)?;
                self.check_proven(current)?;
            }
            _ => {}
        }
        Ok(None)
    }

    pub(super) fn already_deployed(self, number: Number) -> Option<(Done, String)> {
        let result = results::already_deployed(self.name, self.commit(&self.app.releases[number]));
        (self.app.last_finished(self.home.stage) == Some(number)).then(|| (Done::default(), result))
    }
}
