//! Converts the commands of freezes to operator actions.

use hub_core::access::Role;
use hub_core::state::command::{FreezeAction, OperatorAction};
use hub_core::state::{Fleet, Freeze};
use hub_desired::source::catalog::spec::FreezeSpec;
use hub_desired::source::selector::Selector;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{EndFreeze, ExpediteThroughFreeze, StartFreeze};
use tonic::Status;

use super::names::unknown_bundle;
use crate::ROOT_SOURCE;
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;

pub(super) fn action(
    caller: &Caller,
    request_id: &str,
    reason: &str,
    command: Command,
) -> Result<OperatorAction, Status> {
    let fleet = caller.state.fleet();
    Ok(OperatorAction::Freeze(match command {
        // For a retry, the log returns the remembered result and ignores the action.
        _ if fleet.requests().contains_key(request_id) => FreezeAction::End { names: Vec::new() },
        Command::StartFreeze(request) => start(fleet, request, reason)?,
        Command::EndFreeze(request) => end(caller, &request)?,
        Command::ExpediteThroughFreeze(request) => expedite(fleet, request)?,
        _ => return Err(Status::internal("the command is not about a freeze")),
    }))
}

/// Text to append to the result, because ending one freeze does not end the others.
pub(super) fn others_hint(fleet: &Fleet, ended: &[String]) -> String {
    let others = fleet.freezes().iter().filter(|(id, freeze)| freeze.is_active() && !ended.contains(id));
    let names: Vec<&str> = others.map(|(_, freeze)| freeze.name.as_str()).collect();
    if names.is_empty() { String::new() } else { format!(". Still active: {}", names.join(", ")) }
}

fn start(fleet: &Fleet, request: StartFreeze, reason: &str) -> Result<FreezeAction, Status> {
    let selector: Selector = request.selector.parse().map_err(|cause| invalid_field("selector", cause))?;
    // An unset variable in a script must not select the whole fleet.
    if (selector == Selector::default()) != request.all {
        return Err(invalid_field("selector", "choose either a selector such as `region=eu`, or all clusters"));
    }
    let except_bundles = request.except_bundles.into_iter().collect();
    let spec = FreezeSpec { selector, reason: reason.into(), except_bundles, ..FreezeSpec::default() };
    if let Some((_, message)) = spec.errors().pop() {
        return Err(invalid_field("start_freeze", message));
    }
    let spec = Box::new(spec.normalized(ROOT_SOURCE));
    if let Some(name) = spec.except_bundles.iter().find(|name| fleet.bundle(name).is_none()) {
        return Err(unknown_bundle(name));
    }
    if fleet.membership().clusters_to_freeze(&spec.selector).is_empty() {
        return Err(Status::not_found("no cluster matches the selector; list the labels with `drover get clusters`"));
    }
    Ok(FreezeAction::Start { spec, duration_millis: request.span_secs.saturating_mul(1_000) })
}

fn end(caller: &Caller, request: &EndFreeze) -> Result<FreezeAction, Status> {
    let selector: Selector = request.selector.parse().map_err(|cause| invalid_field("selector", cause))?;
    if (selector == Selector::default()) == request.name.is_empty() {
        return Err(invalid_field(
            "end_freeze",
            "give either the name of a freeze, or the selector that it was started with",
        ));
    }
    let all = caller.state.fleet().freezes().values().map(|freeze| &**freeze);
    let named = all.filter(|one| one.name == request.name || request.name.is_empty() && one.spec.selector == selector);
    let (started, declared): (Vec<&Freeze>, Vec<&Freeze>) = named.partition(|freeze| freeze.actor.is_some());
    if started.is_empty() {
        return Err(match declared.first() {
            Some(Freeze { name, .. }) => {
                Status::failed_precondition(format!("freeze {name} is declared in Git; change or remove it there"))
            }
            None => Status::not_found("no operator's freeze has this name or selector; see `drover get freezes`"),
        });
    }
    if caller.rights.fleet_role() != Some(Role::Admin)
        && let Some(Freeze { name, actor: Some(actor), .. }) =
            started.iter().find(|one| one.actor != Some(caller.actor()))
    {
        return Err(Status::permission_denied(format!(
            "only {actor}, who started freeze {name}, or an admin can end it"
        )));
    }
    Ok(FreezeAction::End { names: started.iter().map(|freeze| freeze.name.clone()).collect() })
}

fn expedite(
    fleet: &Fleet,
    ExpediteThroughFreeze { bundle, commit }: ExpediteThroughFreeze,
) -> Result<FreezeAction, Status> {
    let home = fleet.bundle(&bundle).ok_or_else(|| unknown_bundle(&bundle))?.spec.home;
    let delivery = fleet.delivery();
    let arrived = delivery.arrived(&bundle);
    if !commit.is_empty() && delivery.release_at(&bundle, &commit.to_ascii_lowercase()).ok() != arrived {
        let notes = home.zip(arrived).and_then(|(home, number)| delivery.records.get(&home.app)?.releases.get(&number));
        return Err(Status::failed_precondition(format!(
            "{bundle} now deploys commit {}; review it with `drover rollout diff {bundle}`",
            notes.map_or("", |notes| &notes.commit)
        )));
    }
    Ok(FreezeAction::Expedite { goal: Some(delivery.goal(&bundle).unwrap_or_default()), bundle })
}
