//! Converts requests about a rollout to operator actions.
//!
//! A default, such as the wave to approve or the release to return to, is resolved here, by a preview. The action then names
//! it, so that the leader refuses the action instead of doing something else.

use hub_core::decisions::operator::awaits_resume;
use hub_core::state::Fleet;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_desired::source::catalog::DefectReason;
use hub_views::status::StatusSource as _;
use hub_views::status::context::Context;
use hub_views::status::preview::{Preview, Subject, preview, wave_named};
use proto_model::Digest;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{PromoteCommit, SteerRollout};
use tonic::Status;

use super::names::unknown_bundle;
use crate::api::invalid::invalid_field;
use crate::status::StatusStore;
use crate::storage::BodyCache;

/// The state that a request was authorized for.
#[derive(Clone, Copy)]
pub(super) struct Steering<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) status: &'a StatusStore,
    pub(super) bodies: &'a BodyCache,
}

/// An action, and the warnings to append to its result.
pub(super) type Steered = (OperatorAction, Vec<String>);

impl<'a> Steering<'a> {
    pub(super) fn steer(self, request: SteerRollout) -> Result<Steered, Status> {
        let order = request.order();
        let SteerRollout { bundle, goal, wave, cluster, release, .. } = request;
        let (name, shown) = (self.name(&bundle)?, digest(&goal)?);
        let cluster = Some(cluster).filter(|cluster| !cluster.is_empty());
        let mut warnings = Vec::new();
        let action = match order {
            Order::Unspecified => return Err(invalid_field("order", "order is required")),
            Order::Approve => return self.approve(name, shown.map(|goal| goal.to_string()), Some(wave)),
            Order::Pause => RolloutAction::Pause,
            Order::Resume => {
                if !awaits_resume(self.fleet.delivery(), name) && !self.overrides_impairment(name) {
                    return Err(Status::failed_precondition(format!(
                        "{name}: the rollout is already running or has ended, so there is nothing to resume"
                    )));
                }
                RolloutAction::Resume
            }
            Order::Retry => RolloutAction::Retry { cluster },
            Order::Skip => {
                RolloutAction::Skip { cluster: cluster.ok_or_else(|| invalid_field("cluster", "cluster is required"))? }
            }
            Order::Abort => RolloutAction::Abort,
            Order::Supersede => RolloutAction::Supersede,
            Order::Expedite => RolloutAction::Expedite,
            Order::RollBack => {
                let to = Some(release.as_str()).filter(|text| !text.is_empty());
                let Preview { goal, notes, .. } = self.preview(name, Subject::Rollback { to })?;
                warnings = notes;
                RolloutAction::RollBack { to: Some(goal.to_string()) }
            }
            Order::Unpin => self.check_unpin(name).map(|()| RolloutAction::Unpin)?,
        };
        Ok((self.action(name, shown, action), warnings))
    }

    pub(super) fn promote(self, request: PromoteCommit) -> Result<Steered, Status> {
        let PromoteCommit { bundle, commit, hotfix, wave, wave_name, goal } = request;
        if !(7..=64).contains(&commit.len()) || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(invalid_field(
                "commit",
                "commit must be 7 to 64 hexadecimal digits, as listed by `drover get stages`",
            ));
        }
        let (name, commit, shown) = (self.name(&bundle)?, commit.to_ascii_lowercase(), digest(&goal)?);
        if self.fleet.bundle(name).is_some_and(|bundle| bundle.spec.promoted_from.is_none()) {
            let message = format!("bundle {name} has no promotedFrom, so it follows Git without a promotion");
            return Err(Status::failed_precondition(message));
        }
        if shown.is_some_and(|shown| shown != self.fleet.delivery().goal(name).unwrap_or_default()) {
            return Err(Status::failed_precondition(format!(
                "the rollout of {name} changed after it was shown; review it again with `drover get stages {name}`"
            )));
        }
        let wave = match wave_name.as_str() {
            "" => wave,
            named => Some(wave_named(self.fleet, name, Some(&commit), named).map_err(Status::failed_precondition)?),
        };
        match (hotfix, wave) {
            (false, _) => self.approve(name, Some(commit), wave),
            (true, None) => Ok((self.action(name, shown, RolloutAction::Hotfix { commit }), Vec::new())),
            (true, Some(_)) => Err(invalid_field("wave", "a hotfix approves no wave; leave `wave` unset")),
        }
    }

    fn name(self, bundle: &str) -> Result<&'a str, Status> {
        Ok(&self.fleet.bundle(bundle).ok_or_else(|| unknown_bundle(bundle))?.spec.name)
    }

    fn action(self, name: &str, shown: Option<Digest>, action: RolloutAction) -> OperatorAction {
        let goal = shown.unwrap_or_else(|| self.fleet.delivery().goal(name).unwrap_or_default());
        OperatorAction::Rollout { bundle: name.into(), goal: Some(goal), action }
    }

    fn preview(self, name: &str, subject: Subject<'_>) -> Result<Preview, Status> {
        preview(&Context::new(self.fleet, self.status), name, subject, None).map_err(Status::failed_precondition)
    }

    fn overrides_impairment(self, name: &str) -> bool {
        self.status.planner_inputs().connectivity.is_impaired && self.fleet.is_running(name)
    }

    fn approve(self, name: &str, commit: Option<String>, wave: Option<u32>) -> Result<Steered, Status> {
        let found = self.preview(name, Subject::Approval { commit: commit.as_deref(), wave })?;
        // The commit is deployed already, which the leader's result says.
        if found.wave.is_none() {
            let action = RolloutAction::Approve { commit, wave };
            return Ok((OperatorAction::Rollout { bundle: name.into(), goal: None, action }, Vec::new()));
        }
        let head = self.fleet.sources().get(source_of(name)).and_then(|source| source.head.as_ref());
        let defects = head.and_then(|head| self.bodies.defects(&head.defects));
        if defects.is_some_and(|defects| defects.hides_change_after(name, &found.commit)) {
            return Err(Status::failed_precondition(format!(
                "{name} has a defect, so the hub cannot tell whether Git has since reverted commit {:.8}; fix the defect \
                 that `drover status` lists, and approve again",
                found.commit
            )));
        }
        let action = RolloutAction::Approve { commit: Some(found.commit), wave: found.wave };
        Ok((self.action(name, Some(found.goal), action), Vec::new()))
    }

    /// The newest release must be that of the newest commit, because an earlier one may still have the fault. Clients retry
    /// after `Unavailable`.
    fn check_unpin(self, name: &str) -> Result<(), Status> {
        let head = self.fleet.sources().get(source_of(name)).and_then(|source| source.head.as_ref());
        let Some(head) = head.filter(|_| self.fleet.delivery().manual_stop(name).is_some()) else { return Ok(()) };
        let message = |cause: &str, next: &str| format!("{cause}, so {name} would get an earlier commit; {next}");
        if let Some(fetch) = self.status.last_fetch(source_of(name)).filter(|fetch| fetch.commit != head.commit) {
            let cause = format!("the hub has fetched commit {:.8} but not published it", fetch.commit);
            return Err(Status::unavailable(message(&cause, "see `drover get sources`, and unpin again")));
        }
        match self.status.defects(&head.defects).get(name) {
            None => Ok(()),
            Some(defect) if defect.reason == Some(DefectReason::Rendering) => {
                let cause = format!("commit {:.8} is still being rendered", head.commit);
                Err(Status::unavailable(message(&cause, "unpin again in a moment")))
            }
            Some(_) => {
                let cause = format!("commit {:.8} has an error", head.commit);
                let next = "fix the error that `drover status` shows, and unpin again";
                Err(Status::failed_precondition(message(&cause, next)))
            }
        }
    }
}

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}

/// `None` if it is empty.
pub(super) fn digest(goal: &[u8]) -> Result<Option<Digest>, Status> {
    let shown = (!goal.is_empty()).then(|| goal.try_into().map(Digest)).transpose();
    shown.map_err(|_| invalid_field("goal", "goal is not a SHA-256 digest"))
}
