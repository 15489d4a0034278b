//! Answers `ListFreezes`.

use hub_core::leader::freezes::phase_at;
use hub_core::state::command::FreezePhase;
use hub_views::status::{self, FreezeView};
use proto_wire::status::{Freeze, FreezeState, ListFreezesResponse};
use proto_wire::timestamp;

use crate::api::auth::Caller;

pub(super) fn list(caller: &Caller) -> ListFreezesResponse {
    let views = status::freezes(caller.state.fleet(), caller.visible().as_ref());
    ListFreezesResponse { freezes: views.into_iter().map(to_wire).collect() }
}

fn to_wire(FreezeView { freeze, selector }: FreezeView) -> Freeze {
    let (state, period) = match freeze.phase {
        FreezePhase::Scheduled(start) => (FreezeState::Scheduled, phase_at(&freeze.spec, start)),
        FreezePhase::Active { .. } => (FreezeState::Active, freeze.phase),
        FreezePhase::Ended => (FreezeState::Ended, freeze.phase),
    };
    let (start, end) = match period {
        FreezePhase::Active { since_unix_millis, until_unix_millis } => (Some(since_unix_millis), until_unix_millis),
        FreezePhase::Scheduled(_) | FreezePhase::Ended => freeze.spec.bounds(),
    };
    Freeze {
        name: freeze.name,
        state: state.into(),
        reason: freeze.spec.reason,
        selector,
        clusters: u32::try_from(freeze.clusters.0.len()).unwrap_or(u32::MAX),
        except_bundles: freeze.spec.except_bundles.into_iter().collect(),
        actor: freeze.actor.unwrap_or_default(),
        start_time: start.and_then(timestamp),
        end_time: end.and_then(timestamp),
        recurring: !freeze.spec.recurring.is_empty(),
    }
}
