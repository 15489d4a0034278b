//! Finds *strays*: objects with a bundle's owner marks that no assignment accounts for.
//!
//! | after | strays |
//! |---|---|
//! | a Velero restore | objects that were pruned since the backup. They are in no inventory, so a scan has to find them |
//! | an etcd restore | the inventory of a bundle that was removed since, and obsolete objects that exceed today's permit |
//!
//! **Invariant:** a scanned stray enters an inventory only once the hub has named it in a permit, or removes its bundle.
//! Until then, nothing can delete it.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::assign::Entry;
use proto_model::verdict::KEPT_OBJECTS_MAX;
use proto_model::{Identity, name as names};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use super::queue::WorkQueue;
use crate::backend::{Env, StrayLists};
use crate::effect::Effect;
use crate::ledger::Ledger;
use crate::ledger::inventory::Tracked;
use crate::limits;
use crate::port::{Failure, Kind, Live, Marked, Observation};

#[derive(Debug, Default)]
pub(super) struct StrayFinder {
    /// Marked objects that a watch showed and no inventory has. Most are late events about the spoke's own deletions.
    suspects: BTreeSet<Identity>,
    /// Set by a sure sign of a restore, such as a marked object with a new uid.
    must_scan: bool,
    check_at: Option<u64>,
    /// Watches miss the kinds that no bundle uses any more.
    routine_scan_at: Option<u64>,
    /// The next scan of the kinds that are no longer watched.
    former_kinds_scan_at: Option<u64>,
    /// The kinds of the scan in flight; empty for all.
    scanned_kinds: BTreeSet<Kind>,
    /// The objects that had an inventory entry when the scan in flight began. It may list them and they may be pruned meanwhile.
    scan: Option<BTreeSet<Identity>>,
}

impl StrayFinder {
    /// Call it before the event changes the objects' state.
    pub(super) fn on_event(
        &mut self,
        env: &Env<'_>,
        bundles: &mut Bundles,
        queue: &mut WorkQueue,
        event: &Observation,
    ) {
        match event {
            Observation::Seen(live) => {
                let Some(name) = owner(env.store.ledger(), live) else { return };
                match bundles.object(name, &live.identity) {
                    Some(object)
                        if object.requests.is_in_flight()
                            || object.tracked.uid.is_none()
                            || object.has_uid(&live.uid) =>
                    {
                        return;
                    }
                    Some(_) => self.must_scan = true,
                    None if is_known(bundles, &live.identity) || self.suspects.len() >= KEPT_OBJECTS_MAX => return,
                    None => drop(self.suspects.insert(live.identity.clone())),
                }
                self.check_at.get_or_insert(env.cx.now() + limits::STRAY_SCAN_DELAY_MILLIS);
            }
            Observation::Gone { identity, .. } => {
                self.suspects.remove(identity);
                for (name, bundle) in bundles.iter_mut() {
                    if bundle.strays.remove(identity).is_some() {
                        queue.push(name);
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn next_wake(&self) -> Option<u64> {
        self.check_at.into_iter().chain(self.former_kinds_scan_at).min()
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    pub(super) fn poll(&mut self, env: &mut Env<'_>, bundles: &Bundles) {
        let now = env.cx.now();
        let is_routine = *self.routine_scan_at.get_or_insert(now + limits::STRAY_SCAN_INTERVAL_MILLIS) <= now;
        if self.check_at.take_if(|at| *at <= now).is_none() && !is_routine {
            return;
        }
        self.must_scan |=
            is_routine || std::mem::take(&mut self.suspects).iter().any(|suspect| !is_known(bundles, suspect));
        // While inventories are being rebuilt, that scan finds the same objects.
        if !self.must_scan || !env.store.ledger().has_complete_inventories {
            return;
        }
        if self.is_scanning() || !env.lifecycle.may_act() {
            self.check_at = Some(now + limits::STRAY_SCAN_DELAY_MILLIS);
            return;
        }
        (self.must_scan, self.routine_scan_at) = (false, None);
        self.start_scan(env, bundles, BTreeSet::new());
    }

    /// Call it when there are kinds that are no longer watched.
    pub(super) fn schedule_former_kinds(&mut self, at: u64) {
        self.former_kinds_scan_at = Some(self.former_kinds_scan_at.map_or(at, |earlier| earlier.min(at)));
    }

    pub(super) fn poll_former_kinds(&mut self, env: &mut Env<'_>, bundles: &Bundles, kinds: &BTreeSet<Kind>) {
        let is_due = self.former_kinds_scan_at.take_if(|at| *at <= env.cx.now()).is_some() && !kinds.is_empty();
        if is_due && !self.is_scanning() && env.lifecycle.may_act() && env.store.ledger().has_complete_inventories {
            self.start_scan(env, bundles, kinds.clone());
        }
    }

    fn start_scan(&mut self, env: &mut Env<'_>, bundles: &Bundles, only: BTreeSet<Kind>) {
        self.scan = Some(bundles.all_objects().map(|(identity, _)| identity.clone()).collect());
        self.scanned_kinds.clone_from(&only);
        env.cx.emit(Effect::Recover { only });
    }

    pub(super) fn on_result(
        &mut self,
        env: &Env<'_>,
        bundles: &mut Bundles,
        queue: &mut WorkQueue,
        result: Result<Marked, Failure>,
    ) {
        let tracked = self.scan.take().unwrap_or_default();
        let Ok(Marked { found, .. }) = result else {
            (self.must_scan, self.check_at) = (true, Some(env.cx.now() + limits::SEARCH_RETRY_MILLIS_MIN));
            return;
        };
        for (name, bundle) in bundles.iter_mut().filter(|(_, bundle)| !bundle.strays.is_empty()) {
            let kinds = &self.scanned_kinds;
            bundle
                .strays
                .retain(|identity, _| !kinds.is_empty() && kinds.iter().all(|kind| kind.kind != identity.kind));
            queue.push(name);
        }
        for live in found.iter().filter(|live| !tracked.contains(&live.identity)) {
            if let Some(name) = owner(env.store.ledger(), live).filter(|_| !is_known(bundles, &live.identity)) {
                let mut record =
                    Tracked { version: live.version.clone(), uid: Some(live.uid.clone()), ..Tracked::default() };
                record.policy.prune = live.prune;
                bundles.entry(name.to_owned()).or_default().strays.insert(live.identity.clone(), record);
                queue.push(name);
            }
        }
    }
}

/// A copy of an object has its marks, but not its field manager.
fn owner<'a>(ledger: &Ledger, live: &'a Live) -> Option<&'a str> {
    let marks = live.owners.iter().filter(|mark| mark.hub == ledger.fence.hub_id && !live.deleting);
    marks.map(|mark| mark.bundle.as_str()).find(|name| live.managed.contains_key(&names::field_manager(name)))
}

fn is_known(bundles: &Bundles, identity: &Identity) -> bool {
    bundles.values().any(|bundle| bundle.objects.contains_key(identity) || bundle.strays.contains_key(identity))
}

/// Moves the strays that the bundle's entry accounts for into its inventory, and forgets those that a bundle has taken.
/// Returns whether the inventory has grown.
pub(super) fn admit(bundles: &mut Bundles, ledger: &Ledger, name: &str, now: u64) -> bool {
    let mut strays = bundles.get_mut(name).map(|bundle| std::mem::take(&mut bundle.strays)).unwrap_or_default();
    strays.retain(|identity, _| !is_known(bundles, identity));
    let Some(bundle) = bundles.get_mut(name) else { return false };
    let before = bundle.objects.len();
    for (identity, tracked) in strays {
        let is_admitted = match ledger.entries.get(name) {
            Some(Entry::Run(assignment)) => assignment.permit.keep.contains(&identity),
            // The hub counted the objects of an unassigned bundle from the spoke's list, and all others from Git.
            Some(Entry::Remove(_)) => bundle.was_unassigned,
            None => false,
        };
        if is_admitted {
            bundle.objects.insert(identity, ObjectState { tracked, ..ObjectState::default() });
            bundle.new_owners = None;
            bundle.mark_unsaved(now);
        } else {
            bundle.strays.insert(identity, tracked);
        }
    }
    bundle.was_unassigned = !ledger.entries.contains_key(name);
    bundle.objects.len() > before
}

/// Returns the lists of stray objects to report to the hub.
pub(super) fn lists(bundles: &Bundles, ledger: &Ledger) -> StrayLists {
    let is_wanted = |identity: &Identity| {
        bundles.values().any(|bundle| bundle.objects.get(identity).is_some_and(|object| object.target.is_some()))
    };
    let list = |(name, bundle): (&String, &Bundle)| {
        let mut objects = match ledger.entries.get(name) {
            None if ledger.lost.contains_key(name) => return None,
            Some(Entry::Remove(_)) => return None,
            None => policies(bundle, |object| object.tracked.uid.is_some()),
            // A permit that kept only some of them might then cover the others.
            Some(Entry::Run(assignment)) if bundle.exceeds_permit => {
                Some(policies(bundle, ObjectState::awaits_pruning))
                    .filter(|objects| {
                        objects.len() + bundle.strays.len() + assignment.permit.keep.len() <= KEPT_OBJECTS_MAX
                    })
                    .unwrap_or_default()
            }
            Some(Entry::Run(_)) => BTreeMap::new(),
        };
        objects.extend(bundle.strays.iter().map(|(identity, record)| (identity.clone(), record.policy.prune)));
        objects.retain(|identity, _| !is_wanted(identity));
        (!objects.is_empty()).then(|| (name.clone(), objects))
    };
    bundles.iter().filter_map(list).collect()
}

fn policies(bundle: &Bundle, is_selected: impl Fn(&ObjectState) -> bool) -> BTreeMap<Identity, Prune> {
    let selected = bundle.objects.iter().filter(|(_, object)| is_selected(object));
    selected.map(|(identity, object)| (identity.clone(), object.policy().prune)).collect()
}
