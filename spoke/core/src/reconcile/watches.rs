//! Chooses the kinds to watch, applies watch events to object state, and polls the objects that no watch covers.
//!
//! Watches select by owner label, so an object is polled if it lacks the label or if RBAC forbids watching its kind.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{GroupKind, Identity, name as names};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use super::queue::WorkQueue;
use crate::backend::Env;
use crate::context::Context;
use crate::effect::Effect;
use crate::ledger::inventory::PreviousOwner;
use crate::limits;
use crate::object::diff::{LiveState, LiveSummary};
use crate::object::health;
use crate::object::owner::{self, Owner, Ownership};
use crate::port::{Depth, Failure, Kind, Live, Observation, Reason};

#[derive(Debug, Default)]
struct WatchState {
    /// Incremented each time the watch restarts with a new list.
    run: u32,
    failure: Option<Failure>,
}

#[derive(Debug, Default)]
pub(super) struct Watches {
    /// The kinds that the runtime was last asked to watch.
    requested: BTreeMap<Kind, Depth>,
    states: BTreeMap<GroupKind, WatchState>,
    needs_update: bool,
    /// The kinds that this process has stopped watching.
    former: BTreeSet<Kind>,
}

impl Watches {
    /// Makes the next [`Self::update`] recompute the set of kinds.
    pub(super) fn invalidate(&mut self) {
        self.needs_update = true;
    }

    pub(super) fn former(&self) -> &BTreeSet<Kind> {
        &self.former
    }

    pub(super) fn is_watched(&self, kind: &GroupKind, version: &str) -> bool {
        self.requested.keys().any(|watched| watched.kind == *kind && watched.version == version)
    }

    pub(super) fn run(&self, kind: &GroupKind) -> Option<u32> {
        self.states.get(kind).map(|state| state.run)
    }

    pub(super) fn failure(&self, kind: &GroupKind) -> Option<&Failure> {
        self.states.get(kind)?.failure.as_ref()
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = (&GroupKind, &Failure)> {
        self.states.iter().filter_map(|(kind, state)| Some((kind, state.failure.as_ref()?)))
    }

    pub(super) fn stop(&mut self, cx: &mut Context) {
        if !std::mem::take(&mut self.requested).is_empty() {
            cx.emit(Effect::Watch(BTreeMap::new()));
        }
    }

    /// Watches each kind that has a managed object, at one API version.
    pub(super) fn update(&mut self, cx: &mut Context, bundles: &Bundles) {
        if !std::mem::take(&mut self.needs_update) {
            return;
        }
        // Includes objects about to be recreated, and those with reconciliation disabled: only a watch shows when that ends.
        let needs_watch = |object: &ObjectState| {
            object.tracked.uid.is_some() || object.tracked.applied.is_some() || object.is_reconcile_disabled()
        };
        let mut versions: BTreeMap<&GroupKind, &str> = BTreeMap::new();
        let mut previous = None;
        for (identity, object) in bundles.all_objects().filter(|(_, object)| needs_watch(object)) {
            let (kind, version) = (&identity.kind, object.tracked.version.as_str());
            // Objects of one kind are adjacent, so this skips most map lookups.
            if previous.replace((kind, version)) == Some((kind, version)) {
                continue;
            }
            let chosen = versions.entry(kind).or_insert(version);
            // Prefer the version of a running watch, to avoid restarting it.
            if self.is_watched(kind, version) {
                *chosen = version;
            }
        }
        let sampled = bundles.all_objects().filter(|(_, object)| object.sample.is_some());
        let sampled: Vec<&GroupKind> = sampled.map(|(identity, _)| &identity.kind).collect();
        let watch = |(kind, version): (&&GroupKind, &&str)| {
            // One bundle's health check or live field is enough to require whole objects.
            let depth = bundles.values().map(|bundle| bundle.checks.depth(kind)).max();
            let depth = depth.max(sampled.contains(kind).then_some(Depth::Whole));
            (
                Kind { kind: (*kind).clone(), version: (*version).to_owned() },
                depth.unwrap_or_else(|| health::depth(kind)),
            )
        };
        let desired: BTreeMap<Kind, Depth> = versions.iter().map(watch).collect();
        if desired != self.requested {
            self.states.retain(|kind, _| versions.contains_key(kind));
            self.former.extend(self.requested.keys().cloned());
            self.former.retain(|kind| !versions.contains_key(&kind.kind));
            self.requested.clone_from(&desired);
            cx.emit(Effect::Watch(desired));
        }
    }

    /// Returns the object's identity if the event made it Healthy.
    pub(super) fn on_event(
        &mut self,
        env: &Env<'_>,
        bundles: &mut Bundles,
        queue: &mut WorkQueue,
        event: Observation,
    ) -> Option<Identity> {
        match event {
            Observation::Seen(live) => return self.on_object(env, bundles, queue, &live).then_some(live.identity),
            Observation::Gone { identity, uid } => self.on_gone(bundles, queue, &identity, &uid),
            Observation::Restarted(kind) => self.states.entry(kind.kind).or_default().run += 1,
            Observation::Listed(kind) => self.on_listed(bundles, queue, &kind.kind),
            Observation::Lost { kind, failure } => self.on_failed(bundles, queue, &kind.kind, failure),
        }
        None
    }

    fn on_object(&self, env: &Env<'_>, bundles: &mut Bundles, queue: &mut WorkQueue, live: &Live) -> bool {
        let run = self.run(&live.identity.kind).unwrap_or(0);
        let mut became_healthy = false;
        for (name, bundle) in bundles.iter_mut() {
            let Some(object) = bundle.objects.get_mut(&live.identity) else { continue };
            object.seen_in_run = Some(run);
            let new = LiveSummary::of(live, &names::field_manager(name), &object.observed, &bundle.checks);
            // A response can be newer than the watch event.
            if object
                .live()
                .is_some_and(|known| known.resource_version > new.resource_version && new.resource_version > 0)
            {
                continue;
            }
            let (was_healthy, needed_get) = (object.is_healthy(), object.requests.needs_get());
            let previous = std::mem::replace(&mut object.observed, LiveState::Live(new));
            // If another bundle has taken the object, confirm that before correcting or pruning it.
            let owner = Owner { hub_id: &env.store.ledger().fence.hub_id, bundle: name };
            object.requests.request_get_if(
                object.tracked.uid.is_some() && matches!(owner::ownership(live, owner), Ownership::OtherBundle(_)),
            );
            if previous != object.observed {
                object.recheck_skipped_copy();
            }
            if object.is_drifted() {
                object.drift.changed_by.clone_from(&live.changed_by);
            }
            became_healthy |= !was_healthy && object.is_healthy();
            let is_sampled = object.sample.as_mut().is_some_and(|sample| sample.update(live));
            // Most events only repeat the response to our own apply.
            let is_changed = is_sampled || previous != object.observed || object.requests.needs_get() != needed_get;
            // The event can also precede that response. The queued steps then end with a full pass anyway.
            let is_pass_coming = object.requests.is_in_flight() && !bundle.queued_steps.is_empty();
            if object.record_completion() {
                bundle.mark_unsaved(env.cx.now());
            } else if !is_changed || is_pass_coming {
                continue;
            }
            queue.push(name);
        }
        became_healthy
    }

    fn on_gone(&self, bundles: &mut Bundles, queue: &mut WorkQueue, identity: &Identity, uid: &str) {
        let run = self.run(&identity.kind).unwrap_or(0);
        bundles.update_object(queue, identity, |_, object| {
            let is_affected =
                object.observed == LiveState::Unknown || object.live().is_some_and(|live| live.uid == uid);
            if is_affected {
                object.seen_in_run = Some(run);
                object.requests.on_changed();
                object.requests.on_maybe_gone();
            }
            is_affected
        });
    }

    /// Objects that the new list did not contain may have been deleted.
    fn on_listed(&mut self, bundles: &mut Bundles, queue: &mut WorkQueue, kind: &GroupKind) {
        let state = self.states.entry(kind.clone()).or_default();
        let has_recovered = state.failure.take().is_some();
        bundles.update_objects(queue, |identity, object| {
            // An object with an apply in flight may have been created and deleted before the list, which its response will not show.
            let is_missing = || {
                object.seen_in_run != Some(state.run) && (object.requests.has_unconfirmed_apply() || object.exists())
            };
            if identity.kind == *kind && is_missing() {
                object.requests.on_maybe_gone();
                return true;
            }
            has_recovered && identity.kind == *kind
        });
    }

    fn on_failed(&mut self, bundles: &mut Bundles, queue: &mut WorkQueue, kind: &GroupKind, failure: Failure) {
        let state = self.states.entry(kind.clone()).or_default();
        let is_new = state.failure.as_ref().is_none_or(|known| known.message != failure.message);
        bundles.update_objects(queue, |identity, object| {
            // Deleting a CRD deletes all its objects, without an event for each.
            if identity.kind == *kind && failure.reason == Reason::NoSuchKind && object.live().is_some() {
                object.requests.on_maybe_gone();
                return true;
            }
            is_new && identity.kind == *kind
        });
        if is_new {
            state.failure = Some(failure);
        }
    }

    /// Schedules GETs for the objects that no watch covers.
    pub(super) fn poll_unwatched(&self, bundle: &mut Bundle, now: u64) {
        let forbidden: Vec<_> = self.failures().filter(|(_, failure)| failure.reason == Reason::Forbidden).collect();
        for (identity, object) in &mut bundle.objects {
            let is_unwatched = is_unlabelled(object) || forbidden.iter().any(|(kind, _)| **kind == identity.kind);
            let is_idle = object.target.is_some() && !object.requests.is_in_flight() && object.requests.retry.is_none();
            if is_unwatched && is_idle && (object.exists() || object.is_preexisting) {
                bundle.timer.wake_at(poll(object, now));
            }
        }
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.requested.len() + self.states.len()
    }
}

/// Whether the owner label was removed and not restored, as happens under `drift: report`.
fn lost_label(object: &ObjectState) -> bool {
    object.live().is_some_and(|live| live.is_unlabelled)
        && object.tracked.previous_owner.is_none()
        && object.is_applied()
}

fn is_unlabelled(object: &ObjectState) -> bool {
    let is_adoption_blocked =
        object.is_reconcile_disabled() && object.tracked.previous_owner == Some(PreviousOwner::People);
    object.is_preexisting || lost_label(object) || is_adoption_blocked
}

/// Requests a GET if one is due, and returns the time of the next.
fn poll(object: &mut ObjectState, now: u64) -> u64 {
    let interval = if object.is_preexisting {
        // Nothing waits for it; the poll only notices its deletion.
        limits::WATCH_AGE_MILLIS_MAX
    } else if object.is_healthy() && object.is_applied() || object.is_reconcile_disabled() {
        limits::UNWATCHED_MILLIS
    } else {
        limits::UNWATCHED_MILLIS_MIN
    };
    let was_just_read = object.is_preexisting || lost_label(object);
    object.requests.poll(interval, was_just_read, now)
}
