//! Lists freezes, and explains the waits that they cause.

use hub_core::access::Visible;
use hub_core::state::command::FreezePhase;
use hub_core::state::{Fleet, Freeze};
use hub_desired::goal::Bits;
use hub_releases::facts::{Clusters, Progress, Union, places};
use hub_releases::rules::holds::Hold as EngineHold;
use proto_model::time;

use super::context::Context;
use super::hold_kind::{Hold, HoldKind, hold};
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

/// The hold of a cluster that a freeze covers.
pub(super) fn hold_in(fleet: &Fleet, name: &str, cluster: u32) -> Option<Hold> {
    let freeze = fleet.holds().freeze_of(name, cluster)?;
    let FreezePhase::Active { since_unix_millis, until_unix_millis } = freeze.phase else { return None };
    let end = until_unix_millis.map_or_else(|| "it is removed from Git".into(), time::utc);
    let message = format!("held by freeze {} until {end}: {}", freeze.name, freeze.spec.reason);
    Some(Hold {
        until_unix_millis,
        by: freeze.actor.clone(),
        ..hold(HoldKind::Frozen, Some(since_unix_millis), message)
    })
}

/// Names the first of the clusters that a freeze covers. Pass only those that lack an update.
#[must_use]
pub fn describe(fleet: &Fleet, name: &str, clusters: &Clusters) -> Option<String> {
    let freezes = fleet.freezes().values().filter(|freeze| !freeze.spec.except_bundles.contains(name));
    let frozen = freezes.map(|freeze| &freeze.clusters.0 & clusters).union();
    let first = frozen.min()?;
    let message = format!("{} is {}", fleet.names().get(&first)?, hold_in(fleet, name, first)?.message);
    Some(with_more(message, frozen.len() - 1))
}

/// Names a cluster whose turn has come and that waits for a freeze.
#[must_use]
pub fn freeze_wait(context: &Context<'_>, name: &str) -> Option<String> {
    let stage = context.stage(name).filter(|_| !context.now.freezes.is_empty())?;
    let newest = stage.newest().filter(|newest| newest.is_open(stage.stage))?;
    let waiting = context.waiting(name);
    let due = waiting.iter().filter(|waiting| waiting.hold == EngineHold::Frozen).map(|waiting| {
        let waves = stage.waves_of(newest.number, places::within(stage.places(), &waiting.clusters));
        let has_begun =
            |index: usize| newest.marks.waves.get(index).is_some_and(|mark| mark.progress != Progress::Waiting);
        places::clusters_of(&waves.into_iter().filter(|(wave, _)| has_begun(wave.index)).map(|(_, own)| own).union())
    });
    describe(context.fleet, name, &due.union())
}
