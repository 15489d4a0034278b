//! Turns an operator's command into a log command, with the checks that the CLI and the server make.

use hub_core::planner::rollout::WaveState;
use hub_core::planner::{self, guard};
use hub_core::state::CommandResult;
use hub_core::state::command::{Command as LogCommand, FreezeAction, OperatorAction, OperatorRequest, RolloutAction};
use hub_core::state::rollout::State;
use hub_desired::source::catalog::spec::FreezeSpec;
use hub_views::status::{self, StatusSource};

use super::views::Replica;
use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::{Event, Exchange};
use crate::guarantees::git::commit_id;
use crate::invariants::Occurrence;
use crate::repo::SOURCE;
use crate::team::files;
use crate::world::World;

/// Longer than any history.
pub(super) const DAY_MILLIS: u64 = 86_400_000;

impl World {
    /// Runs and records a command, and returns whether the hub accepted it.
    pub(crate) fn run_command(&mut self, command: Command, is_suggested: bool) -> bool {
        let mut rollout = match &command {
            Command::Steer { verb: Verb::Abort, bundle } => self.describe_rollout(bundle),
            _ => None,
        };
        let answer = self.operator_action(&command).and_then(|action| self.request(action));
        if let Command::Steer { bundle, .. } = &command {
            rollout = rollout.or_else(|| self.describe_rollout(bundle));
        }
        let is_accepted = answer.is_ok();
        self.record(Event::Answered(Exchange {
            command,
            operator: self.script.operator,
            answer,
            is_suggested,
            rollout,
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
        let warning = match &action {
            OperatorAction::Rollout { bundle, action, .. } => {
                status::action_warning(&self.hub.committed, bundle, action)
            }
            _ => None,
        };
        if let OperatorAction::ApproveDeletions { bundle, .. } = &action {
            self.announce_approved_deletions(bundle);
        }
        self.script.answer = None;
        self.commit_commands([LogCommand::Operator(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: format!("user:operator-{}", self.script.operator),
            reason: "planned".into(),
            action,
        })]);
        let stored = self.script.answer.take().ok_or("the hub did not answer")??;
        Ok(CommandResult::decode(&stored).message + &warning.map(|text| format!("; {text}")).unwrap_or_default())
    }

    fn announce_approved_deletions(&mut self, name: &str) {
        let fleet = self.hub.committed.clone();
        let Some(bundle) = fleet.bundles().get(name) else { return };
        for (cluster, _) in guard::held(&fleet, bundle) {
            self.check_invariants(&Occurrence::Approved { bundle: name, cluster, goal: fleet.goal(bundle, cluster) });
        }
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

    fn steer(&self, name: String, verb: Verb) -> Result<OperatorAction, String> {
        let fleet = &self.hub.committed;
        let bundle = fleet.bundles().get(&name).ok_or("bundle not found")?;
        let is_running = bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
        let action = match verb {
            Verb::ApproveDeletions => {
                let held = Some(guard::held(fleet, bundle)).filter(|held| !held.is_empty());
                let shown = guard::held_digest(&held.ok_or("the deletion guard holds nothing")?);
                return Ok(OperatorAction::ApproveDeletions { bundle: name, shown });
            }
            Verb::ExpediteThroughFreeze => {
                return Ok(OperatorAction::Freeze(FreezeAction::Expedite {
                    goal: fleet.delivery().goal_digest(bundle),
                    bundle: name,
                }));
            }
            Verb::RollBack(commit) => {
                let to = fleet.find_rollback_target(bundle, &commit.map(commit_id).unwrap_or_default())?;
                planner::check_rollback(fleet, &Replica(self), bundle, &to)?;
                RolloutAction::RollBack { to }
            }
            Verb::Unpin => RolloutAction::Unpin,
            Verb::Hotfix(commit) => RolloutAction::Hotfix { commit: commit_id(commit) },
            Verb::Approve { commit: Some(commit), wave } if bundle.goals.promoted_from().is_some() => {
                RolloutAction::Promote { commit: commit_id(commit), wave }
            }
            _ if bundle.rollout.is_none() => return Err("the bundle has no rollout".into()),
            Verb::Approve { commit, wave } => {
                RolloutAction::Approve { wave: self.wave_to_approve(&name, commit, wave)? }
            }
            Verb::Resume if is_running && !Replica(self).planner_inputs().connectivity.is_impaired => {
                return Err("the rollout is already running".into());
            }
            Verb::Resume => RolloutAction::Resume,
            Verb::Pause => RolloutAction::Pause,
            Verb::Retry(cluster) => RolloutAction::Retry { cluster: cluster.map(str::to_owned) },
            Verb::Skip(cluster) => RolloutAction::Skip { cluster: cluster.into() },
            Verb::Abort => RolloutAction::Abort,
            Verb::Supersede => RolloutAction::Supersede,
            Verb::Expedite => RolloutAction::Expedite,
        };
        Ok(OperatorAction::Rollout { goal: fleet.action_digest(bundle, &action), bundle: name, action })
    }

    /// The CLI approves only a wave that `rollout describe` lists.
    fn wave_to_approve(&self, name: &str, commit: Option<usize>, requested: Option<u32>) -> Result<u32, String> {
        let view = status::rollouts(&self.hub.committed, &Replica(self), &[name.to_owned()]).pop();
        let view = view.ok_or("the bundle has no rollout")?;
        if commit.is_some_and(|commit| commit_id(commit) != view.rollout.commit) {
            return Err(format!("the rollout is deploying commit {:.4}", view.rollout.commit));
        }
        let selected = view.waves.iter().find(|wave| match requested {
            Some(index) => wave.wave == index && wave.state != WaveState::Done,
            None => wave.state == WaveState::Approval,
        });
        Ok(selected.ok_or("no such wave is waiting for approval")?.wave)
    }
}
