//! Lists freezes, and explains the waits that they cause.

use hub_core::access::Visible;
use hub_core::planner::WaveProgress;
use hub_core::state::command::FreezePhase;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, Freeze};
use hub_desired::goal::Bits;
use proto_model::time;
use roaring::RoaringBitmap;

use super::hold_kind::{Hold, HoldKind, hold_with};
use super::rollout_stop::active_rollout;
use super::words::with_more;

#[derive(Clone, Debug, PartialEq)]
pub struct FreezeView {
    /// One that is not active has the clusters that match it now.
    pub freeze: Freeze,
    /// `None` for a caller with a scope, because it can name the labels of other clusters.
    pub selector: Option<String>,
}

/// The freezes of a caller's clusters, active ones first.
#[must_use]
pub fn freezes(fleet: &Fleet, visible: Option<&Visible>) -> Vec<FreezeView> {
    let mut views = Vec::new();
    for mut freeze in fleet.freezes().values().map(|freeze| (**freeze).clone()) {
        if !freeze.is_active() {
            freeze.clusters = Bits(fleet.membership().clusters_to_freeze(&freeze.spec.selector));
        }
        if let Some(visible) = visible {
            freeze.clusters.0 &= visible.clusters();
            if freeze.clusters.is_empty() {
                continue;
            }
            freeze.spec.except_bundles.retain(|name| visible.has_bundle(fleet, name));
        }
        views.push(FreezeView { selector: visible.is_none().then(|| freeze.spec.selector.to_string()), freeze });
    }
    views.sort_by_key(|view| (!view.freeze.is_active(), view.freeze.next_change().unwrap_or(u64::MAX)));
    views
}

/// The hold of a cluster whose current or queued goal waits for a freeze.
pub(super) fn hold_in(fleet: &Fleet, (name, bundle): (&str, &Bundle), cluster: u32) -> Option<Hold> {
    let freeze = fleet.holds().freeze_of(name, cluster)?;
    let is_behind =
        !bundle.is_rolling_back() && bundle.goals.wanted().0.get(&cluster) != bundle.assigned().get(&cluster);
    let waits = bundle.awaits_thaw(cluster) || is_behind && bundle.is_frozen(cluster);
    let FreezePhase::Active { since_unix_millis, until_unix_millis } = freeze.phase else { return None };
    waits.then(|| {
        let end = until_unix_millis.map_or_else(|| "it is removed from Git".into(), time::utc);
        let message = format!("held by freeze {} until {end}: {}", freeze.name, freeze.spec.reason);
        Hold {
            until_unix_millis,
            by: freeze.actor.clone(),
            ..hold_with(HoldKind::Frozen, Some(since_unix_millis), message.into())
        }
    })
}

/// Names the first of `clusters` that waits for a freeze.
pub(super) fn describe(fleet: &Fleet, (name, bundle): (&str, &Bundle), clusters: &RoaringBitmap) -> Option<String> {
    let frozen = clusters & &bundle.assignments.frozen().clusters.0;
    let mut waiting = frozen.iter().filter(|cluster| bundle.awaits_thaw(*cluster));
    let first = waiting.next()?;
    let message = format!("{} is {}", fleet.names().get(&first)?, hold_in(fleet, (name, bundle), first)?.message);
    Some(with_more(message, waiting.count() as u64))
}

/// Names a cluster whose turn has come and that waits for a freeze.
#[must_use]
pub fn freeze_wait(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<String> {
    let due = match active_rollout(bundle) {
        None => bundle.assignments.frozen().clusters.0.clone(),
        Some(rollout) if rollout.state == State::Running => WaveProgress::of(bundle, rollout).due(),
        Some(rollout) if rollout.state == State::Done => &bundle.assignments.frozen().clusters.0 - &rollout.skipped.0,
        Some(_) => return None,
    };
    describe(fleet, (name, bundle), &due)
}
