//! What is sent to change an object that is there, where that depends on the object itself: fields that are left
//! alone, replicas that something scales, fields of a former owner.
//!
//! The object is read first, and the change made from what was read.

use std::collections::BTreeSet;

use proto_model::assign::Entry;
use proto_model::variant::Adopt;
use proto_model::{Identity, name as names};
use serde_json::{Value as Json, json};

use super::Agent;
use super::bundle::{Attempt, Plan, Trouble};
use super::done::{Errand, failure_of};
use super::rehearse::under_another_name;
use super::scaling::Asking;
use crate::ledger::inventory::Former;
use crate::object::diff::{Seen, Why};
use crate::object::ignore::{self, REPLICAS};
use crate::object::owner::{self, Ownership};
use crate::object::{lost_fields, managed_fields};
use crate::port::{Live, Op, Outcome, Reason};

/// What is done with a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Then {
    /// It is asked what would come of it.
    Rehearse,
    /// It is applied.
    Apply(Why),
}

/// A change that is being drafted.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub(super) bundle: String,
    pub(super) identity: Identity,
    pub(super) then: Then,
}

/// A take-over that waits to be told what of the object are defaults.
#[derive(Clone, Debug)]
pub(super) struct Taking {
    pub(super) draft: Draft,
    live: Box<Live>,
    own: managed_fields::Own,
}

impl Agent {
    /// Whether a change of an object depends on what is there.
    pub(super) fn is_drafted(&self, name: &str, identity: &Identity) -> bool {
        let Some(slot) = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity)) else {
            return false;
        };
        let is_joint = || matches!(&slot.sight, crate::object::diff::Sight::Live(seen) if seen.joint);
        let is_scaled = || {
            let is_seen = matches!(&slot.sight, crate::object::diff::Sight::Live(seen) if seen.scaled);
            is_seen && slot.is_scaled != Some(false)
        };
        let rules = self.contents.get(name).map(|content| &content.variant().settings.ignore);
        slot.tracked.uid.is_some()
            && (slot.tracked.former.is_some()
                || slot.contest.is_some()
                || rules.is_some_and(|rules| rules.iter().any(|rule| rule.may_select(identity)))
                || self.is_scaled_by_a_bundle(identity)
                || slot.rejection.message.is_some()
                || slot.drops_replicas()
                || slot.target.as_ref().is_some_and(|target| !target.ignored.is_empty())
                || slot.is_strict() && slot.manual_fields().next().is_some()
                || is_joint()
                || is_scaled())
    }

    /// Whether an autoscaler of some bundle of this cluster scales an object.
    pub(super) fn is_scaled_by_a_bundle(&self, identity: &Identity) -> bool {
        self.bundles.values().any(|bundle| match &bundle.plan {
            Plan::Ready(ready) => ready.scales.contains(identity),
            _ => false,
        })
    }

    /// Begins a draft.
    pub(super) fn draft(&mut self, draft: Draft) {
        let Some(slot) = self.slot_mut(&draft.bundle, &draft.identity) else { return };
        let Some(target) = &slot.target else { return };
        let op = Op::Get { identity: draft.identity.clone(), version: target.version.clone() };
        slot.is_busy = true;
        self.start_now(Errand::Draft(draft), op);
    }

    /// The object was read.
    pub(super) fn drafted(&mut self, draft: Draft, outcome: Outcome) {
        let Draft { bundle: name, identity, .. } = &draft;
        let tracked = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let uid = tracked.and_then(|slot| slot.tracked.uid.clone());
        let live = match outcome {
            Outcome::Got(Some(live)) if Some(&live.uid) == uid.as_ref() && !live.deleting => live,
            other => {
                self.looked(name, identity, other);
                return;
            }
        };
        if self.is_taken_by_a_third(name, identity, &live) {
            self.looked(name, identity, Outcome::Got(Some(live)));
            return;
        }
        let (manager, checks) = (names::field_manager(name), self.checks(name));
        let Some(slot) = self.free_slot(name, identity) else { return };
        slot.take_sight(Seen::of(&live, &manager, &slot.sight, &checks));
        if slot.is_hands_off() || !self.may_act() {
            return;
        }
        if self.may_be_scaled(name, identity, &live) {
            self.ask_scalers(Asking::Draft(draft, Box::new(live)));
        } else {
            self.inherit(draft, live);
        }
    }

    /// Whether an object that is being taken over from one bundle was meanwhile taken by another one: then it is that
    /// one's fields which go over.
    fn is_taken_by_a_third(&self, name: &str, identity: &Identity, live: &Live) -> bool {
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let Some(Former::Bundle(former)) = slot.and_then(|slot| slot.tracked.former.as_ref()) else { return false };
        matches!(owner::ownership(live, self.owner(name)), Ownership::OtherBundle(other)
            if other != *former && self.tracks(&other, identity, &live.uid))
    }

    pub(super) fn draft_failed(&mut self, draft: &Draft, failure: &crate::port::Failure) {
        let now = self.now.mono_millis;
        let (name, identity) = (&draft.bundle, &draft.identity);
        let attempt = if draft.then == Then::Rehearse { Attempt::Rehearse } else { Attempt::Apply };
        if let Some(slot) = self.slot_mut(name, identity) {
            let before = slot.trouble.take();
            let seed = format!("{name}{identity}");
            slot.trouble = Some(Trouble::next(before.as_ref(), attempt, failure, &seed, now));
        }
    }

    /// Before the first apply of an object that was another's, that one's fields become ours: what our manifest does
    /// not have then goes with the apply.
    pub(super) fn inherit(&mut self, draft: Draft, live: Live) {
        let (name, identity) = (&draft.bundle, &draft.identity);
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let is_of_people = slot.is_some_and(|slot| slot.tracked.former == Some(Former::People));
        // What people set and Git never had is theirs, unless the bundle is to win.
        let takes_all = self.adopt_policy(name, &live).is_none_or(|adopt| adopt == Adopt::Always);
        let leaves_rest = is_of_people && !takes_all && matches!(draft.then, Then::Apply(_));
        let own = if leaves_rest { self.marked_manifest(name, identity) } else { None };
        let own = own.map(|manifest| managed_fields::Own { manifest, fresh: Json::Null });
        let has_defaults = live.object.as_ref().is_some_and(|object| {
            managed_fields::have_items(object, |entry: managed_fields::Entry<'_>| {
                managed_fields::is_of_people(entry.manager())
            })
        });
        match own {
            Some(own) if has_defaults => self.ask_defaults(Taking { draft, live: Box::new(live), own }),
            own => self.move_fields(draft, live, own.as_ref()),
        }
    }

    /// Asks what would be made of our manifest under another name: what of the live object is the same there is a default
    /// that nobody chose.
    fn ask_defaults(&mut self, taking: Taking) {
        let Draft { bundle: name, identity, .. } = &taking.draft;
        let manifest = under_another_name(name, identity, taking.own.manifest.clone());
        let manager = names::field_manager(name);
        if let Some(slot) = self.slot_mut(name, identity) {
            slot.is_busy = true;
        }
        self.start_now(Errand::Defaults(taking), Op::Apply { manifest, manager, dry_run: true });
    }

    pub(super) fn defaults_told(&mut self, taking: Taking, outcome: Outcome) {
        let Taking { draft, live, mut own } = taking;
        let Some(slot) = self.free_slot(&draft.bundle, &draft.identity) else { return };
        if slot.target.is_none() {
            slot.look = true;
        }
        if slot.target.is_none() || !self.may_act() {
            return;
        }
        match outcome {
            Outcome::Applied(Live { object: Some(would), .. }) => own.fresh = Json::clone(&would),
            Outcome::Failed(failure) if matches!(failure.reason, Reason::Throttled | Reason::Unreachable) => {
                self.draft_failed(&draft, &failure);
                return;
            }
            // Where it is refused nothing counts as a default, and all of it stays whose it is.
            _ => {}
        }
        self.move_fields(draft, *live, Some(&own));
    }

    fn move_fields(&mut self, draft: Draft, live: Live, own: Option<&managed_fields::Own>) {
        let (name, identity) = (&draft.bundle, &draft.identity);
        let manager = names::field_manager(name);
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let former = slot.and_then(|slot| slot.tracked.former.clone());
        if self.is_wanted_back(&draft, &live) {
            return;
        }
        // Before its fields go over: from then on no such change becomes durable until it is applied.
        if matches!(draft.then, Then::Apply(_)) && self.take_over_waits(&draft.bundle, &draft.identity) {
            return;
        }
        let moved = match (former, &live.object, draft.then) {
            (Some(former), Some(object), Then::Apply(_)) => {
                let before = match &former {
                    Former::Bundle(bundle) => Some(names::field_manager(bundle)),
                    Former::People => None,
                };
                let is_of_release = self.is_of_helm_release(name, &live);
                let is_former = |entry: managed_fields::Entry<'_>| match &before {
                    Some(before) => entry.is_of(before),
                    // As with `helm upgrade`, fields that were added by hand stay.
                    None if is_of_release && entry.manager().starts_with("kubectl") => false,
                    None => managed_fields::is_of_people(entry.manager()),
                };
                managed_fields::taken_over(object, &manager, &api_version(identity, &live.version), own, is_former)
            }
            // What Git drops goes, whoever applied the same by hand meanwhile.
            (None, Some(object), Then::Apply(Why::Content)) => {
                let manifest = self.marked_manifest(name, identity);
                manifest.and_then(|manifest| managed_fields::dropped(object, &manager, &manifest))
            }
            _ => None,
        };
        let Some(managed) = moved.or_else(|| self.claim_unwanted_fields(&draft, &live)) else {
            self.carry_out_draft(&draft, &live);
            return;
        };
        let Live { uid, resource_version, version, .. } = live;
        let patch = json!({"metadata": {"managedFields": managed}});
        let op = Op::Patch { identity: identity.clone(), version, uid, resource_version, patch };
        if let Some(slot) = self.slot_mut(&draft.bundle, &draft.identity) {
            slot.is_busy = true;
        }
        self.start_now(Errand::Inherit(draft), op);
    }

    /// Whether the former owner of what is to be applied wants it again: then it is asked for anew. What bears our mark
    /// already went over, though the answer to that was lost.
    fn is_wanted_back(&mut self, draft: &Draft, live: &Live) -> bool {
        let (name, identity) = (&draft.bundle, &draft.identity);
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let Some(Former::Bundle(other)) = slot.and_then(|slot| slot.tracked.former.clone()) else { return false };
        let is_ours = owner::ownership(live, self.owner(name)) == Ownership::Ours;
        if !matches!(draft.then, Then::Apply(_)) || is_ours || self.gives_up(&other, name, identity) {
            return false;
        }
        if let Some(slot) = self.slot_mut(name, identity) {
            slot.look = true;
        }
        true
    }

    pub(super) fn inherited(&mut self, draft: Draft, outcome: Outcome) {
        if self.free_slot(&draft.bundle, &draft.identity).is_none() {
            return;
        }
        match outcome {
            Outcome::Patched(ref live) if self.is_wanted_back(&draft, live) => {}
            Outcome::Patched(live) if self.may_act() => self.carry_out_draft(&draft, &live),
            Outcome::Patched(_) => {}
            other => {
                let failure = failure_of(other);
                self.draft_failed(&draft, &failure);
                if failure.reason == Reason::Conflict
                    && let Some(slot) = self.slot_mut(&draft.bundle, &draft.identity)
                {
                    slot.look = true;
                }
            }
        }
    }

    fn carry_out_draft(&mut self, draft: &Draft, live: &Live) {
        let (name, identity) = (&draft.bundle, &draft.identity);
        let Some(sent) = self.sent(name, identity, live) else { return };
        let Then::Apply(why) = draft.then else {
            self.rehearse_manifest(name, identity, sent);
            return;
        };
        // Newer content may have come meanwhile, and is not written down yet.
        let is_still = |slot: &super::slot::Slot| slot.is_durable && (why != Why::Content || !slot.is_replaced());
        if !self.slot_mut(name, identity).is_some_and(|slot| is_still(slot)) {
            return;
        }
        if self.slot_mut(name, identity).is_some_and(|slot| slot.is_taken_as_made()) {
            self.put_marks_on(name, live);
            return;
        }
        let has_claimed =
            self.slot_mut(name, identity).is_some_and(|slot| std::mem::take(&mut slot.has_claimed_fields));
        if why == Why::Drifted && !has_claimed && self.is_only_left_alone(name, live, &sent) {
            self.accept(name, identity, live);
            return;
        }
        let sent = match why {
            Why::Drifted => self.spare_contested(name, identity, live, sent),
            Why::Content | Why::Missing => Some(sent),
        };
        if let Some(sent) = sent {
            self.send(name, identity, sent, why);
        }
    }

    /// Whether taking an object over from another bundle waits: by a change that is complete and not yet durable that
    /// bundle may want it again.
    pub(super) fn take_over_waits(&mut self, name: &str, identity: &Identity) -> bool {
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let is_another_s = slot.is_some_and(|slot| matches!(slot.tracked.former, Some(Former::Bundle(_))));
        let waits = is_another_s && self.store.pending.is_some();
        if waits {
            self.store.after_change.insert(name.to_owned());
        }
        waits
    }

    /// Whether the answer to a request is still to come by which an object becomes this bundle's that was another's.
    pub(super) fn is_taking_over(&self) -> bool {
        self.errands.values().any(|errand| {
            let (Errand::Apply { bundle, identity, .. }
            | Errand::Claimed { bundle, identity }
            | Errand::Inherit(Draft { bundle, identity, .. })) = errand
            else {
                return false;
            };
            let slot = self.bundles.get(bundle).and_then(|bundle| bundle.slots.get(identity));
            slot.is_some_and(|slot| matches!(slot.tracked.former, Some(Former::Bundle(_))))
        })
    }

    /// What is applied to a live object: the bound manifest with marks, less what is left alone.
    pub(super) fn sent(&mut self, name: &str, identity: &Identity, live: &Live) -> Option<Json> {
        let mut manifest = self.marked_manifest(name, identity)?;
        let (Some(object), Some(content)) = (&live.object, self.contents.get(name)) else { return Some(manifest) };
        // Unlike an ignored field, a generated key is created when the live Secret lacks it.
        let kept: Vec<String> =
            ignore::kept_data(&manifest).filter(|pointer| object.pointer(pointer).is_some()).collect();
        let mut pointers = ignore::pointers(&content.variant().settings.ignore, identity, &manifest);
        pointers.extend(kept.iter().map(String::as_str));
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        if slot.is_some_and(|slot| slot.is_scaled == Some(true)) || self.is_scaled_by_a_bundle(identity) {
            pointers.insert(REPLICAS);
            // Giving the field up before the autoscaler has written it would reset it to one.
            if let (Some(count), Some(Json::Object(spec))) = (object.pointer(REPLICAS), manifest.get_mut("spec"))
                && (live.owns_replicas || slot.is_some_and(|slot| slot.tracked.former.is_some()))
            {
                spec.insert("replicas".into(), count.clone());
            }
        }
        if pointers.is_empty() {
            return Some(manifest);
        }
        Some(ignore::for_update(&manifest, object, &names::field_manager(name), &pointers))
    }

    /// Whether all that our manager lost is what it leaves alone.
    fn is_only_left_alone(&self, name: &str, live: &Live, sent: &Json) -> bool {
        let manager = names::field_manager(name);
        let Some(object) = &live.object else { return false };
        let ours = managed_fields::entries(object).find(|entry| entry.is_of(&manager));
        ours.and_then(managed_fields::Entry::fields).is_some_and(|fields| lost_fields::lacking(fields, sent).is_empty())
    }

    /// What is there is taken for what was applied.
    fn accept(&mut self, name: &str, identity: &Identity, live: &Live) {
        let (manager, now) = (names::field_manager(name), self.now.mono_millis);
        if let Some(slot) = self.slot_mut(name, identity) {
            slot.tracked.managed = live.managed.get(&manager).copied();
        }
        if let Some(bundle) = self.bundles.get_mut(name) {
            bundle.unsaved(now);
        }
    }

    /// Applies a manifest.
    pub(super) fn send(&mut self, name: &str, identity: &Identity, manifest: Json, why: Why) {
        let now = self.now.mono_millis;
        if !self.may_apply(name) {
            return;
        }
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let Some(slot) = bundle.slots.get_mut(identity) else { return };
        let Some(target) = &slot.target else { return };
        slot.is_sparing &= why == Why::Drifted;
        let errand = Errand::Apply {
            bundle: name.to_owned(),
            identity: identity.clone(),
            bound: slot.bound,
            version: target.version.clone(),
            order: target.order,
            wishes: target.wishes,
        };
        if why == Why::Content {
            bundle.is_begun = true;
        } else {
            slot.count_correction(now);
        }
        let manager = names::field_manager(name);
        self.start_now(errand, Op::Apply { manifest, manager, dry_run: false });
        if let Some(slot) = self.slot_mut(name, identity) {
            slot.is_busy = true;
            slot.is_sent = true;
            slot.is_looked_at = false;
        }
    }

    /// Whether a bundle is assigned, or is running its delete hooks.
    pub(super) fn may_apply(&self, name: &str) -> bool {
        match self.ledger.entries.get(name) {
            Some(Entry::Run(_)) => true,
            Some(Entry::Remove(_)) => self.bundles.get(name).is_some_and(|bundle| bundle.delete_phase().is_some()),
            None => false,
        }
    }

    /// The `managedFields` with which the next apply removes leftover fields, and added ones under `drift: strict`.
    fn claim_unwanted_fields(&mut self, draft: &Draft, live: &Live) -> Option<Json> {
        let (name, identity, object) = (&draft.bundle, &draft.identity, live.object.as_ref()?);
        let slot = self.slot_mut(name, identity)?;
        let removes_added = slot.is_strict() && draft.then != Then::Rehearse && slot.contest.is_none();
        let mut paths: Vec<_> = slot.manual_fields().filter(|_| removes_added).cloned().collect();
        if let Some(message) = slot.rejection.message.take() {
            paths.extend(crate::object::leftover_fields::find(
                &message,
                &self.marked_manifest(name, identity)?,
                object,
            ));
        }
        let claimed = managed_fields::claimed(object, &names::field_manager(name), &paths)?;
        self.slot_mut(name, identity)?.has_claimed_fields = true;
        Some(claimed)
    }
}

/// Group and version in one, as manifests write them.
fn api_version(identity: &Identity, version: &str) -> String {
    match identity.kind.group.as_str() {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    }
}

/// Pointers of a set, for messages.
pub(super) fn shown(pointers: &BTreeSet<String>) -> String {
    const SHOWN: usize = 3;
    let mut text = pointers.iter().take(SHOWN).map(String::as_str).collect::<Vec<_>>().join(", ");
    if pointers.len() > SHOWN {
        text.push_str(&format!(" and {} more", pointers.len() - SHOWN));
    }
    text
}
