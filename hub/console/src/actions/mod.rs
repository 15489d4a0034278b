//! Actions on rollouts, clusters and sources. A button leads to a confirmation page, whose form sends the command.
//!
//! **Invariant:** a command names the goal, or the digest of the deletions, that was on screen when the button was
//! pressed. The hub rejects it if that has changed.

mod confirm;
pub(crate) mod deletions;
pub(crate) mod fetch;
mod form;
pub(crate) mod freeze;
pub(crate) mod promotion;
pub(crate) mod suspension;

use std::sync::Arc;

use proto_model::Digest;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ApproveDeletions, SteerRollout};
use proto_wire::status::{
    GetRolloutChangesRequest, GetRolloutChangesResponse, RolloutDetails, RolloutPhase, RolloutState, Wave, WaveState,
};
use tonic::Status;

use crate::client::{Client, Result};
use crate::location::Location;
use crate::view;

pub(crate) use confirm::confirm;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Approve,
    Pause,
    Resume,
    Retry,
    RollBack,
    Unpin,
    Abort,
    Skip,
    Expedite,
    Supersede,
    ApproveDeletions,
}

impl Action {
    const ALL: [Self; 11] = [
        Self::Approve,
        Self::Pause,
        Self::Resume,
        Self::Retry,
        Self::RollBack,
        Self::Unpin,
        Self::Abort,
        Self::Skip,
        Self::Expedite,
        Self::Supersede,
        Self::ApproveDeletions,
    ];

    /// Its name in a URL, its button's label and the message after it.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Approve => ("approve", "Approve", "You approved the wave"),
            Self::Pause => ("pause", "Pause", "You paused the rollout"),
            Self::Resume => ("resume", "Resume", "You resumed the rollout"),
            Self::Retry => ("retry", "Retry", "You retried the rollout"),
            Self::RollBack => ("rollback", "Roll back", "You started the rollback"),
            Self::Unpin => ("unpin", "Unpin", "You unpinned the bundle"),
            Self::Abort => ("abort", "Abort", "You aborted the rollout"),
            Self::Skip => ("skip", "Skip a cluster", "You skipped the cluster"),
            Self::Expedite => ("expedite", "Expedite", "You expedited the rollout"),
            Self::Supersede => ("supersede", "Supersede", "You started the queued change"),
            Self::ApproveDeletions => ("approve-deletions", "Approve deletions", "You approved the deletions"),
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.words().0 == name)
    }

    fn of(at: &Location) -> Result<Self> {
        let name = at.segments().last().copied().unwrap_or_default();
        Self::named(name).ok_or_else(|| Status::not_found("The console has no such action."))
    }

    pub(crate) fn label(self) -> &'static str {
        self.words().1
    }

    pub(crate) fn result(self) -> &'static str {
        self.words().2
    }

    /// Whether it makes sense in the rollout's state. A stage that no release has reached has no goal.
    pub(crate) fn applies_to(self, rollout: &RolloutDetails) -> bool {
        let phase = rollout.phase();
        // A rollback has no waves, and no command stops it.
        let is_in_progress = !rollout.is_rollback
            && matches!(phase, RolloutPhase::Running | RolloutPhase::Paused | RolloutPhase::Failed);
        match self {
            Self::ApproveDeletions => true,
            _ if rollout.goal.is_empty() => false,
            Self::Approve => rollout.waves.iter().any(|wave| wave.state() == WaveState::AwaitingApproval),
            Self::Pause => phase == RolloutPhase::Running && !rollout.is_rollback,
            Self::Resume => {
                matches!(phase, RolloutPhase::Paused | RolloutPhase::Failed)
                    || (phase == RolloutPhase::Running && rollout.impaired)
            }
            Self::Retry if rollout.cannot_retry => false,
            Self::Retry => {
                let was_rolled_back = rollout.is_rollback && rollout.pinned.is_empty();
                matches!(phase, RolloutPhase::Failed | RolloutPhase::Aborted)
                    || was_rolled_back
                    || rollout.waves.iter().any(|wave| wave.failed > 0)
            }
            Self::RollBack => !rollout.history.is_empty(),
            Self::Unpin => !rollout.pinned.is_empty(),
            Self::Abort => is_in_progress,
            Self::Skip => {
                is_in_progress || (phase == RolloutPhase::Done && rollout.healthy_clusters < rollout.clusters)
            }
            Self::Expedite => is_in_progress && phase != RolloutPhase::Failed && rollout.expedited_by.is_none(),
            // A release that waits behind a stop needs an approval instead.
            Self::Supersede => {
                is_in_progress && rollout.has_queued && rollout.pinned.is_empty() && !Self::Approve.applies_to(rollout)
            }
        }
    }

    /// The buttons of a rollout. After a failure, those that limit it come first, and those that spread it last.
    pub(crate) fn offered(rollout: &RolloutDetails) -> Vec<Self> {
        use Action::{Abort, Expedite, Pause, Resume, Retry, RollBack, Skip, Supersede, Unpin};
        let order: &[Self] = match rollout.phase() {
            // The history has links to go further back.
            _ if matches!(rollout.state(), RolloutState::RolledBack | RolloutState::RollingBack) => {
                &[Unpin, Pause, Resume, Retry, Skip, Abort, Supersede, Expedite]
            }
            RolloutPhase::Failed if rollout.is_rollback => {
                &[Retry, Skip, Abort, RollBack, Unpin, Supersede, Resume, Expedite]
            }
            RolloutPhase::Failed | RolloutPhase::Aborted => {
                &[RollBack, Abort, Supersede, Retry, Unpin, Skip, Resume, Expedite]
            }
            _ => &[Pause, Resume, Unpin, RollBack, Abort, Retry, Supersede, Skip, Expedite],
        };
        order.iter().copied().filter(|action| action.applies_to(rollout)).collect()
    }

    /// The confirmation page for this rollout as it is now.
    pub(crate) fn link(self, rollout: &RolloutDetails) -> Location {
        Location::of("actions", self.words().0).with("bundle", &rollout.bundle).with("goal", &view::hex(&rollout.goal))
    }

    /// The page from which the action starts, and to which it returns.
    fn origin(self, bundle: &str) -> Location {
        Location::of(if self == Self::ApproveDeletions { "bundles" } else { "rollouts" }, bundle)
    }
}

/// The name of a wave, from the titles of its groups, which are "NAME, GROUP".
pub(crate) fn wave_name(groups: &[Wave]) -> &str {
    match groups {
        [] => "",
        [only] => &only.title,
        [.., last] => last.title.rsplit_once(", ").map_or(&last.title, |(name, _)| name),
    }
}

/// The changes of a rollout.
pub(crate) async fn changes(client: &Client, rollout: &RolloutDetails) -> Result<Arc<GetRolloutChangesResponse>> {
    let key = format!("{:?}", (rollout.number, &rollout.goal, &rollout.release, rollout.clusters));
    let request = GetRolloutChangesRequest { bundle: rollout.bundle.clone(), ..<_>::default() };
    client.cached("changes", key, client.get_rollout_changes(request)).await
}

/// Sends the command of a submitted form, and returns the page to show next.
pub(crate) async fn execute(client: &Client, form: &Location) -> Result<Location> {
    match form.segments()[..] {
        [_, "promote" | "hotfix"] => return promotion::execute(client, form).await,
        [_, "fetch"] => return fetch::execute(client, form).await,
        [_, "suspend" | "unsuspend"] => return suspension::execute(client, form).await,
        [_, "freeze" | "unfreeze" | "through-freeze"] => return freeze::execute(client, form).await,
        _ => {}
    }
    let action = Action::of(form)?;
    form::send(client, form, command(action, form)?).await?;
    Ok(action
        .origin(form.get("bundle"))
        .with("done", action.words().0)
        .keeping(form, if action == Action::Approve { &["goal"] } else { &[] }))
}

fn command(action: Action, form: &Location) -> Result<Command> {
    let missing =
        |field| Status::invalid_argument(format!("The form has no valid {field}; start again from the rollout."));
    // To the API, an empty goal or release means whatever is current, which the user has not seen.
    let goal = form.get("goal").parse::<Digest>().map_err(|_| missing("goal"))?.0.to_vec().into();
    let bundle = form.get("bundle").to_owned();
    let mut request = SteerRollout::default();
    request.set_order(match action {
        Action::ApproveDeletions => return Ok(Command::ApproveDeletions(ApproveDeletions { bundle, goal })),
        Action::Approve => Order::Approve,
        Action::Pause => Order::Pause,
        Action::Resume => Order::Resume,
        Action::Retry => Order::Retry,
        Action::RollBack => Order::RollBack,
        Action::Unpin => Order::Unpin,
        Action::Abort => Order::Abort,
        Action::Skip => Order::Skip,
        Action::Expedite => Order::Expedite,
        Action::Supersede => Order::Supersede,
    });
    if action == Action::Skip {
        request.cluster = form.get("cluster").into();
    }
    if action == Action::Approve {
        request.wave = form.get("wave").parse().map_err(|_| missing("wave"))?;
    }
    if action == Action::RollBack {
        request.release = form.get("release").parse::<Digest>().map_err(|_| missing("release"))?.to_string();
    }
    Ok(Command::SteerRollout(SteerRollout { bundle, goal, ..request }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_rollout_without_an_earlier_release_offers_abort_first() {
        use Action::{Abort, Resume, Retry, Skip};
        let failed = RolloutDetails { goal: vec![1].into(), phase: RolloutPhase::Failed.into(), ..<_>::default() };
        assert_eq!(Action::offered(&failed), [Abort, Retry, Skip, Resume]);
        let rollback = RolloutDetails { is_rollback: true, history: vec![<_>::default()], ..failed };
        assert_eq!(Action::offered(&rollback).first(), Some(&Retry));
    }

    #[test]
    fn retry_is_offered_only_if_the_hub_would_accept_it() {
        let aborted = RolloutDetails { goal: vec![1].into(), phase: RolloutPhase::Aborted.into(), ..<_>::default() };
        assert_eq!(Action::offered(&aborted), [Action::Retry]);
        assert_eq!(Action::offered(&RolloutDetails { cannot_retry: true, ..aborted }), []);
    }

    #[test]
    fn no_command_is_sent_without_what_was_reviewed() {
        let digest = Digest::of(b"goal").to_string();
        let full = Location::default()
            .with("bundle", "main/web")
            .with("goal", &digest)
            .with("wave", "1")
            .with("release", &digest);
        for action in Action::ALL {
            assert!(command(action, &full).is_ok(), "{action:?}");
            assert!(command(action, &full.clone().with("goal", "")).is_err(), "{action:?}");
        }
        assert!(command(Action::Approve, &full.clone().with("wave", "")).is_err());
        assert!(command(Action::RollBack, &full.with("release", "")).is_err());
    }
}
