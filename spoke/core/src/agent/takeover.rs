//! Objects that are not ours yet: taken over from another bundle of this cluster that wants them no more, or adopted
//! from whoever made them, as far as the bundle lets.

use std::collections::{BTreeSet, VecDeque};

use proto_model::assign::Entry;
use proto_model::live_diff::{Change, compare};
use proto_model::protocol_text::NOT_OWNED;
use proto_model::variant::Adopt;
use proto_model::{Identity, name as names};
use serde_json::Value as Json;

use super::Agent;
use super::bundle::{Attempt, Plan, Trouble};
use super::done::{Errand, failure_of};
use super::draft::shown;
use super::scaling::Asking;
use crate::ledger::inventory::Former;
use crate::object::diff::{Seen, Sight};
use crate::object::foreign_owner::{self, Claim};
use crate::object::owner::{self, Ownership};
use crate::port::{Failure, Live, Op, Outcome, Reason};

/// An adoption under way: nothing is changed by it.
#[derive(Clone, Debug)]
pub(super) struct Adoption {
    pub(super) bundle: String,
    pub(super) identity: Identity,
    live: Box<Live>,
    /// Marks of others that were not looked into.
    claims: VecDeque<Claim>,
    /// The one that is being looked into.
    asked: Option<String>,
}

impl Agent {
    /// The namespace and name of the Helm release that a bundle takes over.
    fn helm_release(&self, name: &str) -> Option<(&str, &str)> {
        let settings = &self.contents.get(name)?.variant().settings;
        Some((settings.namespace.as_deref().unwrap_or("default"), settings.helm_release.as_deref()?))
    }

    /// Whether an object belongs to the Helm release that a bundle takes over. Helm does not annotate its hooks and CRDs with the release.
    pub(super) fn is_of_helm_release(&self, name: &str, live: &Live) -> bool {
        self.helm_release(name).zip(live.object.as_deref()).is_some_and(|((namespace, release), object)| {
            foreign_owner::claims(object).iter().any(|claim| claim.is_of_helm_release(namespace, release))
                || proto_model::object::annotation(object, proto_model::hook::HELM_HOOK).is_some()
                || crate::object::order::is_definition(&live.identity.kind)
        })
    }

    /// Objects of a Helm release that is taken over are always adopted.
    pub(super) fn adopt_policy(&self, name: &str, live: &Live) -> Option<Adopt> {
        let is_of_release = self.is_of_helm_release(name, live);
        if is_of_release { Some(Adopt::Always) } else { Some(self.contents.get(name)?.variant().settings.adopt) }
    }

    /// What becomes of an object that is not ours: whether it is left, taken over, or asked about. Where not, it is
    /// said why.
    pub(super) fn meet(&mut self, name: &str, identity: &Identity, live: &Live, ownership: &Ownership) {
        let adopt = self.adopt_policy(name, live);
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let is_made_once = slot.is_some_and(|slot| slot.wishes().create_only);
        if self.is_late(name, identity, &live.uid) {
            return;
        }
        match ownership {
            Ownership::OtherBundle(other) if self.gives_up(other, name, identity) => {
                self.inherit_object(name, identity, live, Former::Bundle(other.clone()));
            }
            Ownership::Unmarked if is_made_once => {
                if let Some(slot) = self.slot_mut(name, identity) {
                    slot.is_left = true;
                    slot.trouble = None;
                }
            }
            Ownership::Unmarked if adopt != Some(Adopt::Never) && !live.deleting && live.object.is_some() => {
                let mut claims = live.object.as_deref().map(foreign_owner::claims).unwrap_or_default();
                if let Some((namespace, release)) = self.helm_release(name) {
                    claims.retain(|claim| !claim.is_of_helm_release(namespace, release));
                }
                let adoption = Adoption {
                    bundle: name.to_owned(),
                    identity: identity.clone(),
                    live: Box::new(live.clone()),
                    claims: claims.into(),
                    asked: None,
                };
                self.adopt(adoption);
            }
            _ => {
                let message = owner::objection(ownership, identity).unwrap_or_default();
                self.stand_back(name, identity, message);
            }
        }
    }

    /// Stands back where another bundle has taken an object, or is about to.
    fn is_late(&mut self, name: &str, identity: &Identity, uid: &str) -> bool {
        let Some(other) = self.taken_by_another(name, identity, uid) else { return false };
        let message = owner::objection(&Ownership::OtherBundle(other), identity).unwrap_or_default();
        self.stand_back(name, identity, message);
        true
    }

    fn stand_back(&mut self, name: &str, identity: &Identity, message: String) {
        let now = self.now.mono_millis;
        if let Some(slot) = self.slot_mut(name, identity) {
            slot.stand_back(message, &format!("{name}{identity}"), now);
        }
    }

    /// Another bundle that wants an object and has taken it, or is about to: of several that could, the first one does.
    fn taken_by_another(&self, name: &str, identity: &Identity, uid: &str) -> Option<String> {
        let has_it = |(other, bundle): &(&String, &super::bundle::Bundle)| {
            let slot = bundle.slots.get(identity).filter(|slot| slot.target.is_some());
            *other != name
                && matches!(self.ledger.entries.get(*other), Some(Entry::Run(_)))
                && slot.is_some_and(|slot| slot.tracked.uid.as_deref() == Some(uid))
        };
        let found = self.bundles.iter().filter(|_| !identity.kind.is_shared()).find(has_it);
        found.map(|(other, _)| other.clone())
    }

    /// Whether a bundle wants an object no more that another one does: it is known to, or it is one that the other
    /// replaces and that is not assigned here.
    pub(super) fn gives_up(&self, other: &str, name: &str, identity: &Identity) -> bool {
        let replaces = || {
            let settings = self.contents.get(name).map(|content| &content.variant().settings);
            settings.is_some_and(|settings| settings.replaces.iter().any(|one| one == other))
        };
        let Some(bundle) = self.bundles.get(other) else {
            return replaces();
        };
        // Whoever suspended it wants what it has left alone; and what it wants whose content was lost comes again.
        if self.is_suspended(other) || self.ledger.lost.contains_key(other) {
            return false;
        }
        match self.ledger.entries.get(other) {
            Some(Entry::Remove(_)) => true,
            Some(Entry::Run(_)) => match &bundle.plan {
                Plan::Ready(ready) => {
                    ready.unknown.is_empty() && bundle.slots.get(identity).is_none_or(|slot| slot.target.is_none())
                }
                Plan::None | Plan::Failed(..) => false,
            },
            // The hub knows nothing of it: it may come back, unless this one was put in its place.
            None => replaces(),
        }
    }

    /// Whether a bundle is taking over an object that its owner gives up.
    pub(super) fn is_taking(&self, other: &str, name: &str, identity: &Identity) -> bool {
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let former = slot.and_then(|slot| slot.tracked.former.as_ref());
        matches!(former, Some(Former::Bundle(former)) if former == other) && self.gives_up(other, name, identity)
    }

    /// A bundle that wants an object which `name` shall let go.
    pub(super) fn heir<'a>(&'a self, name: &str, identity: &Identity) -> Option<&'a str> {
        if identity.kind.is_shared() {
            return None;
        }
        let wants = |(other, bundle): &(&String, &super::bundle::Bundle)| {
            let is_wanted = bundle.slots.get(identity).is_some_and(|slot| slot.target.is_some());
            // An object whose scope the cluster has not told yet, or whose bundle does not bind, may be this one.
            let may_be_wanted = || match &bundle.plan {
                Plan::Ready(ready) => {
                    !ready.unplaced.is_empty()
                        && ready.unplaced.contains(&(identity.kind.clone(), identity.name.clone()))
                }
                Plan::Failed(_, mentioned) => mentioned.may_be(identity),
                Plan::None => false,
            };
            // As long as it does not bind, what it wants is not known.
            let may_replace = !matches!(&bundle.plan, Plan::Ready(ready) if ready.unknown.is_empty())
                && self
                    .contents
                    .get(*other)
                    .is_some_and(|content| content.variant().settings.replaces.iter().any(|replaced| replaced == name));
            *other != name
                && matches!(self.ledger.entries.get(*other), Some(Entry::Run(_)))
                && (is_wanted || may_replace || may_be_wanted())
        };
        self.bundles.iter().find(wants).map(|(other, _)| other.as_str())
    }

    /// An object was applied: others of this cluster that had it let go of it.
    pub(super) fn tell_former_owners(&mut self, name: &str, identity: &Identity) {
        for (other, bundle) in &mut self.bundles {
            let slot = bundle.slots.get_mut(identity).filter(|slot| other != name && slot.target.is_none());
            if let Some(slot) = slot {
                // A GET that is in flight may still show the former owner.
                (slot.look, slot.is_overtaken) = (true, slot.is_busy);
                slot.trouble = None;
                self.dirty.insert(other.clone());
            }
        }
    }

    /// From now on the object counts as the bundle's; its first apply makes it so. Written down before that.
    fn inherit_object(&mut self, name: &str, identity: &Identity, live: &Live, former: Former) {
        let (manager, now) = (names::field_manager(name), self.now.mono_millis);
        let checks = self.checks(name);
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let Some(slot) = bundle.slots.get_mut(identity) else { return };
        slot.look = false;
        slot.trouble = None;
        slot.take_sight(Seen::of(live, &manager, &slot.sight, &checks));
        slot.tracked.uid = Some(live.uid.clone());
        slot.tracked.former = Some(former);
        slot.tracked.applied = None;
        slot.is_durable = false;
        bundle.unsaved(now);
        self.watches_changed = true;
        self.dirty.insert(name.to_owned());
    }

    /// Looks into the marks of others, then whether there is a difference; then the object is taken over.
    pub(super) fn adopt(&mut self, mut adoption: Adoption) {
        if !self.may_act() {
            return;
        }
        let Adoption { bundle: name, identity, .. } = &adoption;
        let (name, identity) = (name.clone(), identity.clone());
        let op = if let Some(claim) = adoption.claims.pop_front() {
            adoption.asked = Some(claim.owner);
            Op::List { kind: claim.kind, namespace: claim.namespace, name: claim.name, labels: claim.labels }
        } else {
            adoption.asked = None;
            if self.adopt_policy(&name, &adoption.live) == Some(Adopt::Always) {
                self.inherit_object(&name, &identity, &adoption.live, Former::People);
                return;
            }
            if self.may_be_scaled(&name, &identity, &adoption.live) {
                if let Some(slot) = self.slot_mut(&name, &identity) {
                    slot.sight = Sight::Foreign;
                }
                self.ask_scalers(Asking::Adoption(adoption));
                return;
            }
            // What would be left alone afterwards makes no difference now.
            let Some(manifest) = self.sent(&name, &identity, &adoption.live) else { return };
            Op::Apply { manifest, manager: names::field_manager(&name), dry_run: true }
        };
        if let Some(slot) = self.slot_mut(&name, &identity) {
            slot.is_busy = true;
            // Until it is taken over it is not ours, whatever becomes of the question.
            slot.sight = Sight::Foreign;
        }
        self.start_now(Errand::Adopt(adoption), op);
    }

    pub(super) fn adopting(&mut self, adoption: Adoption, outcome: Outcome) {
        let (name, identity) = (adoption.bundle.clone(), adoption.identity.clone());
        let Some(slot) = self.free_slot(&name, &identity) else { return };
        if slot.target.is_none() {
            slot.look = true;
            return;
        }
        match (&adoption.asked, outcome) {
            (Some(owner), Outcome::Listed(found)) if !found.is_empty() => {
                let hint = if owner.starts_with("Helm release") { ", or set `takeOverHelmRelease`" } else { "" };
                let message = format!(
                    "{NOT_OWNED}: {identity} belongs to {owner}, which is still there; remove that without its \
                     objects{hint}, and it is taken over"
                );
                self.stand_back(&name, &identity, message);
            }
            (Some(_), Outcome::Listed(_)) => self.adopt(adoption),
            (Some(owner), other) => {
                let failure = failure_of(other);
                if failure.reason == Reason::NoSuchKind {
                    if self.adopt_policy(&name, &adoption.live) == Some(Adopt::Always) {
                        return self.adopt(adoption);
                    }
                    let message = format!(
                        "{NOT_OWNED}: {identity} is tracked by {owner}, which may run in another cluster; remove it there \
                         without deleting its objects, then set `adopt: always`"
                    );
                    return self.stand_back(&name, &identity, message);
                }
                let message = format!(
                    "{NOT_OWNED}: {identity} has the mark of {owner}, and whether that is still there can't be \
                     told: {failure}"
                );
                self.stand_back(&name, &identity, message);
            }
            (None, Outcome::Applied(would)) => self.compared_for_adoption(&adoption, &would),
            (None, other) => self.adoption_failed(&adoption, &failure_of(other)),
        }
    }

    pub(super) fn adoption_failed(&mut self, adoption: &Adoption, failure: &Failure) {
        let (now, seed) = (self.now.mono_millis, format!("{}{}", adoption.bundle, adoption.identity));
        if let Some(slot) = self.slot_mut(&adoption.bundle, &adoption.identity) {
            let before = slot.trouble.take();
            slot.trouble = Some(Trouble::next(before.as_ref(), Attempt::Look, failure, &seed, now));
        }
    }

    fn compared_for_adoption(&mut self, adoption: &Adoption, would: &Live) {
        let Adoption { bundle: name, identity, live, .. } = adoption;
        // Another one may have been compared at the same time.
        if self.is_late(name, identity, &live.uid) {
            return;
        }
        let pointers = match (&live.object, &would.object) {
            (Some(live), Some(would)) => differences(live, would),
            _ => return,
        };
        if pointers.is_empty() {
            self.inherit_object(name, identity, live, Former::People);
            return;
        }
        let message = format!(
            "{NOT_OWNED}: {identity} differs at {}; make them alike, delete it, or let the bundle take it over \
             with `adopt: always`",
            shown(&pointers)
        );
        self.stand_back(name, identity, message);
    }
}

/// Where two objects differ, metadata and status aside.
fn differences(live: &Json, would: &Json) -> BTreeSet<String> {
    let bare = |object: &Json| {
        let mut object = object.clone();
        if let Some(map) = object.as_object_mut() {
            map.remove("metadata");
            map.remove("status");
        }
        object
    };
    match compare(&bare(live), &bare(would)) {
        Change::Fields { fields, .. } => fields.into_iter().map(|field| field.pointer).collect(),
        _ => BTreeSet::new(),
    }
}
