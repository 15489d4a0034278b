//! Read-only views of bundles and objects for `drover-spoke status`, `explain` and `inventory`. All results are bounded in size.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Health, Identity};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use super::report::CONTESTED;
use super::watches::Watches;
use crate::ledger::Ledger;
use crate::limits;
use crate::object::diff::{LiveState, SyncAction};
use crate::status::local::{self, Explanation, Line, Object, Owned, State};
use crate::status::overview::{self, retry_status, take_within};
use crate::status::report::describe;

pub(crate) struct Inspector<'a> {
    bundles: &'a Bundles,
    watches: &'a Watches,
    ledger: &'a Ledger,
}

impl<'a> Inspector<'a> {
    pub(super) fn new(bundles: &'a Bundles, watches: &'a Watches, ledger: &'a Ledger) -> Self {
        Self { bundles, watches, ledger }
    }

    /// All bundles that have a ledger entry or an inventory, sorted.
    pub(crate) fn bundle_names(&self) -> Vec<String> {
        let names: BTreeSet<_> =
            self.ledger.entries.keys().chain(self.ledger.lost.keys()).chain(self.bundles.keys()).collect();
        names.into_iter().cloned().collect()
    }

    pub(crate) fn bundle_status(&self, name: &str) -> local::Bundle {
        let bundle = self.bundles.get(name);
        local::Bundle {
            installed: bundle.is_some_and(|bundle| bundle.installed),
            objects: bundle.map_or(0, Bundle::existing_count),
            ..overview::bundle_status(self.ledger, name, bundle.and_then(|bundle| bundle.report.as_ref()))
        }
    }

    /// Unless `show_all` is set, omits objects and bundles that need no attention.
    pub(crate) fn explain(&self, names: &[String], show_all: bool, now: u64) -> Vec<Explanation> {
        let mut budget = limits::LOCAL_OBJECTS_MAX;
        let explanations = names.iter().map(|name| self.explain_bundle(name, show_all, &mut budget, now));
        explanations
            .filter(|explained| show_all || !explained.objects.is_empty() || !explained.bundle.problem.is_empty())
            .collect()
    }

    pub(crate) fn inventories(&self, names: Vec<String>) -> Vec<Owned> {
        let mut budget = limits::LOCAL_OBJECTS_MAX;
        let inventory = |name: String| {
            let lines = self.bundles.get(&name).into_iter().flat_map(|bundle| &bundle.objects).map(inventory_line);
            let (objects, objects_more) = take_within(lines, &mut budget);
            Owned { bundle: name, objects, objects_more }
        };
        names.into_iter().map(inventory).collect()
    }

    fn explain_bundle(&self, name: &str, show_all: bool, budget: &mut usize, now: u64) -> Explanation {
        let status = self.bundle_status(name);
        let Some(bundle) = self.bundles.get(name) else {
            return Explanation { bundle: status, ..Explanation::default() };
        };
        let position: BTreeMap<&Identity, usize> =
            bundle.desired().into_iter().flat_map(|desired| &desired.order).zip(0..).collect();
        let mut objects: Vec<_> = bundle.objects.iter().collect();
        objects.sort_by_key(|(identity, _)| position.get(identity).copied().unwrap_or(usize::MAX));
        let (blockers, is_assigned) = (blockers(bundle), self.ledger.is_assigned(name));
        let explain = |(identity, object): (&Identity, &ObjectState)| {
            let watch_failure = self.watches.failure(&identity.kind);
            let (health, reason) =
                watch_failure.map_or(object.judged().health(), |failure| (Health::Unknown, &failure.message));
            let has_work = object.target.is_none() || object.next_action() != SyncAction::InSync;
            let disabled = object.disabled_message().filter(|_| has_work);
            let earlier_stage =
                blockers.get(identity).map(|blocker| format!("is waiting for {blocker} in an earlier stage"));
            Object {
                object: identity.to_string(),
                state: state(object, is_assigned),
                health: health.to_string(),
                reason: reason.to_owned(),
                changed_by: object.drift.changed_by.clone().filter(|_| object.is_drifted()),
                contested: object.is_contested().then(|| object.conflict_message().unwrap_or(CONTESTED).to_owned()),
                trouble: object.requests.retry.as_ref().map(|retry| retry_status(retry, now)),
                waits_for: earlier_stage.or_else(|| disabled.map(str::to_owned)),
            }
        };
        let is_shown = |object: &Object| show_all || object.state != State::Applied || object.health != "Healthy";
        let (objects, objects_more) = take_within(objects.into_iter().map(explain).filter(is_shown), budget);
        Explanation {
            bundle: status,
            stopped_by: bundle.problems.iter().map(describe).collect(),
            objects,
            objects_more,
        }
    }
}

/// Maps each unapplied object to the object of an earlier stage that it waits for.
fn blockers(bundle: &Bundle) -> BTreeMap<&Identity, &Identity> {
    let mut blockers = BTreeMap::new();
    let (mut stage, mut blocker, mut first_unfinished, mut first_unhealthy) = (None, None, None, None);
    for (identity, object) in bundle.desired().into_iter().flat_map(|desired| desired.in_order(&bundle.objects)) {
        let Some(target) = &object.target else { continue };
        if let Some(previous) = stage.replace(target.stage).filter(|previous| *previous != target.stage) {
            blocker =
                blocker.or(first_unfinished).or(first_unhealthy.filter(|_| target.stage.requires_healthy(&previous)));
        }
        if !object.is_applied() {
            blockers.extend(blocker.map(|blocker| (identity, blocker)));
        }
        if !object.is_applied() || object.judged().blocks_next_stage(identity) {
            first_unfinished.get_or_insert(identity);
        }
        if !object.is_healthy() {
            first_unhealthy.get_or_insert(identity);
        }
    }
    blockers
}

fn state(object: &ObjectState, is_assigned: bool) -> State {
    match object.observed {
        _ if object.requests.is_in_flight() => State::Busy,
        LiveState::Foreign => State::Foreign,
        _ if !is_assigned && !object.exists() => State::Missing,
        _ if !is_assigned || object.target.is_none() => State::Removing,
        _ if !object.is_applied() => State::Pending,
        _ if !object.is_drifted() => State::Applied,
        LiveState::Absent => State::Missing,
        _ => State::Drifted,
    }
}

fn inventory_line((identity, object): (&Identity, &ObjectState)) -> Line {
    let tracked = &object.tracked;
    Line {
        object: identity.to_string(),
        version: tracked.version.clone(),
        uid: tracked.uid.clone().unwrap_or_default(),
        order: tracked.order,
        applied: tracked.applied.map_or_else(String::new, |digest| digest.short().to_string()),
        health: object.judged().health().0.to_string(),
        is_durable: object.stored.is_current(),
    }
}
