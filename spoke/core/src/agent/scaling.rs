//! Whether something scales a workload: then its replicas are left alone, and make no difference.

use std::collections::VecDeque;

use proto_model::Identity;
use serde_json::Value as Json;

use super::Agent;
use super::done::{Errand, failure_of};
use super::draft::Draft;
use super::takeover::Adoption;
use crate::object::scaler;
use crate::port::{Kind, Live, Op, Outcome, Reason};

/// What waits to be told whether something scales its object.
#[derive(Clone, Debug)]
pub(super) enum Asking {
    Draft(Draft, Box<Live>),
    Adoption(Adoption),
}

/// A search for what scales an object.
#[derive(Clone, Debug)]
pub(super) struct Scaling {
    asking: Asking,
    /// Kinds that were not looked through.
    left: VecDeque<Kind>,
}

impl Scaling {
    /// The bundle that it is for.
    pub(super) fn bundle(&self) -> &str {
        self.about().0
    }

    fn about(&self) -> (&str, &Identity) {
        match &self.asking {
            Asking::Draft(draft, _) => (&draft.bundle, &draft.identity),
            Asking::Adoption(adoption) => (&adoption.bundle, &adoption.identity),
        }
    }
}

impl Agent {
    /// Whether something may scale an object that nobody has looked for.
    pub(super) fn may_be_scaled(&self, name: &str, identity: &Identity, live: &Live) -> bool {
        let slot = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity));
        let is_open = slot.is_some_and(|slot| (live.scaled || slot.drops_replicas()) && slot.is_scaled.is_none());
        is_open && !self.is_scaled_by_a_bundle(identity)
    }

    /// Looks for what scales an object, one kind after the other.
    pub(super) fn ask_scalers(&mut self, asking: Asking) {
        self.ask_next_scaler(Scaling { asking, left: scaler::kinds().into() });
    }

    fn ask_next_scaler(&mut self, mut scaling: Scaling) {
        let next = scaling.left.pop_front();
        let (name, identity) = scaling.about();
        let Some(slot) = self.slot_mut(name, identity) else { return };
        let Some(kind) = next else {
            slot.is_scaled = Some(false);
            self.scalers_known(scaling.asking);
            return;
        };
        slot.is_busy = true;
        let namespace = identity.namespace.clone();
        let op = Op::List { kind, namespace, name: String::new(), labels: Default::default() };
        self.start_now(Errand::Scalers(scaling), op);
    }

    fn scalers_known(&mut self, asking: Asking) {
        match asking {
            Asking::Draft(draft, live) => self.inherit(draft, *live),
            Asking::Adoption(adoption) => self.adopt(adoption),
        }
    }

    pub(super) fn scalers_listed(&mut self, scaling: Scaling, outcome: Outcome) {
        let (name, identity) = scaling.about();
        let Some(slot) = self.free_slot(name, identity) else { return };
        let scales = |object: &Json| {
            let scaler = proto_model::object::identity(object).ok();
            scaler.and_then(|scaler| scaler::target(&scaler, object)).as_ref() == Some(identity)
        };
        match outcome {
            Outcome::Listed(all) if all.iter().any(|one| scales(one)) => {
                slot.is_scaled = Some(true);
                self.scalers_known(scaling.asking);
            }
            Outcome::Listed(_) => self.ask_next_scaler(scaling),
            other => {
                let failure = failure_of(other);
                if failure.reason == Reason::NoSuchKind {
                    self.ask_next_scaler(scaling);
                    return;
                }
                // Who counts the replicas can't be told: nothing is changed.
                match &scaling.asking {
                    Asking::Draft(draft, _) => self.draft_failed(draft, &failure),
                    Asking::Adoption(adoption) => self.adoption_failed(adoption, &failure),
                }
            }
        }
    }
}
