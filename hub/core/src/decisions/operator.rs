//! Decides an operator's action on a rollout or on held deletions, and words its result.
//!
//! **Invariant:** an action applies only to the release, or to the deletions, that the operator has reviewed.

mod stage;
mod wording;

use hub_delivery::facts::Actor;
use hub_delivery::{Delivery, Done, Verb, held_digest};
use hub_releases::facts::{Clusters, places};
use proto_model::Digest;
use proto_model::plural::counted;

use self::stage::Stage;
use super::Turn;
use crate::state::command::{FreezeAction, OperatorAction, OperatorRequest, RolloutAction, Subject, SubjectKind};
use crate::state::{Fleet, Refused, results};

/// Returns the result in its stored form, or `None` if the request does not concern delivery.
pub fn decide(turn: &mut Turn<'_>, request: &OperatorRequest) -> Option<Result<String, Refused>> {
    let is_person = Subject::from_actor(&request.actor).kind == SubjectKind::User;
    let by = Actor {
        name: request.actor.clone(),
        groups: is_person.then(|| request.groups.clone()),
        reason: request.reason.clone(),
        at_unix_millis: turn.fleet.at_unix_millis(),
    };
    Some(match &request.action {
        OperatorAction::Rollout { bundle, goal, action } => {
            act(turn, bundle, *goal, action, &by).map(|(_, result)| result)
        }
        OperatorAction::ApproveDeletions { bundle, shown } => approve_deletions(turn, bundle, *shown),
        OperatorAction::Freeze(FreezeAction::Expedite { bundle, goal }) => pass_freezes(turn, bundle, *goal, &by),
        _ => return None,
    })
}

/// Decides an action for someone who may approve any wave. Call it within [`preview`](super::preview).
pub fn try_action(turn: &mut Turn<'_>, bundle: &str, action: &RolloutAction) -> Result<Done, Refused> {
    let groups = Some(approver_groups(turn.delivery, bundle).cloned().collect());
    let by = Actor { groups, reason: "preview".into(), ..Actor::default() };
    act(turn, bundle, None, action, &by).map(|(done, _)| done)
}

/// The groups that the bundle's policy names, in Git's head or in any release.
pub fn approver_groups<'a>(delivery: &'a Delivery, bundle: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    let specs = delivery.named(bundle).and_then(|bundle| {
        let home = bundle.spec.home?;
        let releases = delivery.records.get(&home.app)?.releases.values();
        Some(releases.filter_map(move |notes| notes.of_stage(home.stage)).chain([&*bundle.spec]))
    });
    let approvers = specs.into_iter().flatten().flat_map(|spec| spec.policy.approvers());
    approvers.flat_map(|approvers| approvers.groups.iter().flatten())
}

/// Whether `resume` has anything to end in the bundle's stage: a pause, a failure, or the hold of a restore.
#[must_use]
pub fn awaits_resume(delivery: &Delivery, bundle: &str) -> bool {
    Stage::of(delivery, bundle).is_ok_and(Stage::awaits_resume)
}

fn act(
    turn: &mut Turn<'_>,
    name: &str,
    goal: Option<Digest>,
    action: &RolloutAction,
    by: &Actor,
) -> Result<(Done, String), Refused> {
    let before = turn.delivery.clone();
    let stage = Stage::of(&before, name)?;
    if !matches!(action, RolloutAction::Approve { .. }) {
        stage.check_goal(goal)?;
    }
    let verb = verb(turn.fleet, action, goal)?;
    if let Some(unchanged) = stage.check(&verb, by)? {
        return Ok(unchanged);
    }
    let mut after = before.clone();
    let done = match after.command(name, &verb, by) {
        Ok(done) => done,
        Err(refusal) => return stage.refuse(&verb, refusal, by),
    };
    if let (Verb::RollBack { to }, Some(base)) = (&verb, done.base) {
        stage.check_target(&stage.app.releases[base], to.is_some())?;
    }
    let result = stage.result(&after, action, &done)?;
    *turn.delivery = after;
    Ok((done, result))
}

fn verb(fleet: &Fleet, action: &RolloutAction, goal: Option<Digest>) -> Result<Verb, Refused> {
    let number = |name: &String| {
        let cluster = fleet.clusters().get(name);
        cluster.map(|cluster| cluster.number).ok_or_else(|| Refused::Unknown { kind: "cluster", name: name.clone() })
    };
    Ok(match action {
        RolloutAction::Pause => Verb::Pause,
        RolloutAction::Resume => Verb::Resume,
        RolloutAction::Approve { commit, wave } => {
            Verb::Approve { commit: goal.map(|goal| goal.to_string()).or_else(|| commit.clone()), wave: *wave }
        }
        RolloutAction::Retry { cluster } => Verb::Retry { cluster: cluster.as_ref().map(number).transpose()? },
        RolloutAction::Skip { cluster } => Verb::Skip(number(cluster)?),
        RolloutAction::Abort => Verb::Abort,
        RolloutAction::Supersede => Verb::Supersede,
        RolloutAction::Expedite => Verb::Expedite { passes_freezes: false },
        RolloutAction::RollBack { to } => Verb::RollBack { to: to.clone() },
        RolloutAction::Unpin => Verb::Unpin,
        RolloutAction::Hotfix { commit } => Verb::Hotfix(commit.clone()),
    })
}

fn pass_freezes(turn: &mut Turn<'_>, name: &str, goal: Option<Digest>, by: &Actor) -> Result<String, Refused> {
    let before = turn.delivery.clone();
    let (stage, verb) = (Stage::of(&before, name)?, Verb::Expedite { passes_freezes: true });
    stage.check_goal(goal)?;
    stage.check(&verb, by)?;
    let freezes = turn.now.freezes.iter();
    let members = || before.members(stage.app.id).filter(|(_, bundle)| bundle.spec.home == Some(stage.home));
    let frozen = freezes.filter(|(_, exempt)| members().any(|(_, bundle)| !exempt.contains(&bundle.spec.name)));
    let frozen = places::within(stage.places(), &frozen.fold(Clusters::new(), |all, (clusters, _)| all | clusters));
    let behind = stage.current().map(|current| {
        let empty = &frozen - stage.app.deployments.runs.all();
        let running = stage.app.deployments.runs.split(&frozen);
        running.fold(empty, |all, (version, own)| all | stage.app.differing(version.content, current.content, &own))
    });
    let waiting = places::clusters_of(&behind.unwrap_or_default());
    if waiting.is_empty() {
        return Err(
            stage.invalid(format_args!("no change is waiting for a freeze; see `drover rollout describe {name}`"))
        );
    }
    turn.delivery.command(name, &verb, by).map_err(|refusal| stage.invalid(refusal))?;
    Ok(results::expedited_through_freeze(name, counted(waiting.len(), "frozen cluster")))
}

fn approve_deletions(turn: &mut Turn<'_>, name: &str, shown: Digest) -> Result<String, Refused> {
    let held = turn.delivery.held_deletions(turn.library, turn.now, name);
    if held.is_empty() {
        return Err(Refused::Invalid(format!(
            "the deletion guard holds nothing for bundle {name:?}; `drover status` shows what is held"
        )));
    }
    if shown != held_digest(&held) {
        return Err(Refused::Invalid(format!(
            "the held deletions of bundle {name} changed after they were shown; review them again with `drover explain`"
        )));
    }
    let approved = turn.delivery.approve_deletions(turn.library, turn.now, name, &held);
    approved.map_err(|refusal| Refused::Invalid(format!("{name}: {refusal}")))?;
    Ok(results::deletions_approved(name, Clusters::from_iter(held.iter().map(|held| held.cluster)).len()))
}
