//! Turns an operator's command into a log command, with the checks that the CLI and the server make.

use hub_core::decisions::operator::awaits_resume;
use hub_core::state::command::{Command as LogCommand, FreezeAction, OperatorAction, OperatorRequest, RolloutAction};
use hub_core::state::{CommandResult, Fleet};
use hub_delivery::held_digest;
use hub_desired::source::catalog::spec::FreezeSpec;

use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::{Event, Exchange};
use crate::guarantees::git::{commit_id, commit_number};
use crate::invariants::Occurrence;
use crate::repo::SOURCE;
use crate::team::files;
use crate::world::World;

/// Longer than any history.
pub(super) const DAY_MILLIS: u64 = 86_400_000;

impl World {
    /// Runs and records a command, and returns whether the hub accepted it.
    pub(crate) fn run_command(&mut self, command: Command, is_suggested: bool) -> bool {
        let before = self.hub.committed.clone();
        let answer = self.operator_action(&command).and_then(|action| self.request(action));
        let is_accepted = answer.is_ok();
        let commit = commit_acted_on(&before, &self.hub.committed);
        self.record(Event::Answered(Exchange {
            command,
            operator: self.script.operator,
            answer,
            is_suggested,
            commit,
        }));
        is_accepted
    }

    /// Like [`Self::run_command`], by someone who has given no command yet.
    pub(crate) fn run_as_colleague(&mut self, command: Command, is_suggested: bool) -> bool {
        self.script.operator = self.now;
        let is_accepted = self.run_command(command, is_suggested);
        self.script.operator = 0;
        is_accepted
    }

    /// Has the effect of a `may.rollouts` that offers none of the team's policies, or of its removal.
    pub(crate) fn forbid_policies(&mut self, is_forbidden: bool) {
        self.commit_commands([LogCommand::PermitPolicies {
            source: SOURCE.into(),
            policies: is_forbidden.then(Vec::new),
        }]);
        self.record(Event::PoliciesForbidden(is_forbidden));
    }

    pub(super) fn request(&mut self, action: OperatorAction) -> Result<String, String> {
        let request = format!("request-{}", self.now);
        if let OperatorAction::ApproveDeletions { bundle, .. } = &action {
            self.check_invariants(&Occurrence::Approved(&self.held_deletions(&self.hub.committed, bundle)));
        }
        self.script.answer = None;
        self.commit_commands([LogCommand::Operator(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: format!("user:operator-{}", self.script.operator),
            reason: "planned".into(),
            action,
            answer: None,
        })]);
        let stored = self.script.answer.take().ok_or("the hub did not answer")??;
        Ok(CommandResult::decode(&stored).message)
    }

    pub(crate) fn operator_freezes(&self) -> Vec<String> {
        let started =
            self.hub.committed.freezes().values().filter(|freeze| freeze.actor.is_some() && freeze.is_active());
        started.map(|freeze| freeze.name.clone()).collect()
    }

    fn operator_action(&self, command: &Command) -> Result<OperatorAction, String> {
        Ok(match *command {
            Command::ResumeHub => OperatorAction::ResumeHub,
            Command::Suspend(cluster) => {
                OperatorAction::Suspend { cluster: cluster.into(), bundle: None, duration_millis: DAY_MILLIS }
            }
            Command::Resume(cluster) => OperatorAction::Resume { cluster: cluster.into(), bundle: None },
            Command::Replace(cluster) => OperatorAction::ReplaceCluster(cluster.into()),
            Command::Freeze(scope) => {
                let selector = serde_json::from_value(files::selector(scope)).map_err(|error| error.to_string())?;
                let spec = Box::new(FreezeSpec { selector, reason: "incident".into(), ..FreezeSpec::default() });
                OperatorAction::Freeze(FreezeAction::Start { spec, duration_millis: DAY_MILLIS })
            }
            Command::Unfreeze => OperatorAction::Freeze(FreezeAction::End { names: self.operator_freezes() }),
            Command::Steer { verb, ref bundle } => self.steer(format!("{SOURCE}/{bundle}"), verb)?,
        })
    }

    fn steer(&self, bundle: String, verb: Verb) -> Result<OperatorAction, String> {
        let fleet = &self.hub.committed;
        let action = match verb {
            Verb::ApproveDeletions => {
                let shown = held_digest(&self.held_deletions(fleet, &bundle));
                return Ok(OperatorAction::ApproveDeletions { bundle, shown });
            }
            Verb::ExpediteThroughFreeze => {
                return Ok(OperatorAction::Freeze(FreezeAction::Expedite { bundle, goal: None }));
            }
            Verb::RollBack(commit) => RolloutAction::RollBack { to: commit.map(commit_id) },
            Verb::Unpin => RolloutAction::Unpin,
            Verb::Hotfix(commit) => RolloutAction::Hotfix { commit: commit_id(commit) },
            Verb::Approve { commit, wave } => RolloutAction::Approve { commit: commit.map(commit_id), wave },
            Verb::Resume
                if !awaits_resume(fleet.delivery(), &bundle) && !self.planner_inputs().connectivity.is_impaired =>
            {
                return Err("nothing waits for a resume".into());
            }
            Verb::Resume => RolloutAction::Resume,
            Verb::Pause => RolloutAction::Pause,
            Verb::Retry(cluster) => RolloutAction::Retry { cluster: cluster.map(str::to_owned) },
            Verb::Skip(cluster) => RolloutAction::Skip { cluster: cluster.into() },
            Verb::Abort => RolloutAction::Abort,
            Verb::Supersede => RolloutAction::Supersede,
            Verb::Expedite => RolloutAction::Expedite,
        };
        Ok(OperatorAction::Rollout { bundle, goal: None, action })
    }
}

/// The commit of the release that has got an approval or another decision.
fn commit_acted_on(before: &Fleet, after: &Fleet) -> Option<usize> {
    let mut all =
        after.delivery().records.iter().flat_map(|(app, record)| record.releases.iter().map(move |own| (app, own)));
    let (_, (_, notes)) = all.find(|(app, (number, notes))| {
        before.delivery().records.get(*app).and_then(|record| record.releases.get(*number)) != Some(notes)
    })?;
    commit_number(&notes.commit)
}
