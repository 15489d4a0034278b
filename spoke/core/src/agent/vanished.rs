//! Kinds that exist no more, and with them none of their objects.
//!
//! That a kind is not known may be the answer of a moment where another server behind the API server has it. Where none
//! does, its definition is gone, and that took all its objects along.

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use super::Agent;
use super::done::Errand;
use crate::object::health;
use crate::port::{Kind, Op, Outcome};

// After this many answers that a kind does not exist, its objects do not either, whoever had it: some ten seconds.
const ANSWERS_MIN: u32 = 5;
// The same where no other server can have it: not the answer of one that knows a new definition later than others. Some
// two seconds.
const ANSWERS_MIN_OF_DEFINED: u32 = 3;

/// What is known of who would have a kind that was not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    /// It is being asked.
    Asked,
    /// Perhaps another server, or it can't be told.
    Another,
    /// None but the API server itself, by a definition.
    Itself,
}

impl Agent {
    /// How many answers in a row say that a kind exists no more.
    pub(super) fn answers_min(&self, kind: &GroupKind) -> u32 {
        if self.vanished.get(kind) == Some(&Server::Itself) { ANSWERS_MIN_OF_DEFINED } else { ANSWERS_MIN }
    }

    /// An object shall go whose kind is not known: it is asked, once for the kind, who would have it.
    pub(super) fn ask_who_serves(&mut self, name: &str, kind: &GroupKind) {
        // Kinds of Kubernetes itself go when it is upgraded, and nobody waits for that.
        if self.vanished.contains_key(kind) || health::is_built_in(&kind.group) || !self.may_act() {
            return;
        }
        // What is known of kinds that no bundle has any more is of no use.
        let bundles = &self.bundles;
        let is_held =
            |kind: &GroupKind| bundles.values().any(|one| one.slots.keys().any(|object| object.kind == *kind));
        self.vanished.retain(|kind, _| is_held(kind));
        self.vanished.insert(kind.clone(), Server::Asked);
        let services = Kind { kind: GroupKind::of("apiregistration.k8s.io/v1", "APIService"), version: "v1".into() };
        let op = Op::List { kind: services, namespace: String::new(), name: String::new(), labels: Default::default() };
        self.start_now(Errand::Serves { bundle: name.to_owned(), kind: kind.clone() }, op);
    }

    pub(super) fn told_who_serves(&mut self, kind: &GroupKind, outcome: Outcome) {
        // It came back meanwhile.
        let Some(server) = self.vanished.get_mut(kind) else { return };
        let is_elsewhere = |service: &Json| {
            let spec = &service["spec"];
            spec["group"] == *kind.group && !spec["service"].is_null()
        };
        match outcome {
            Outcome::Listed(all) if all.iter().any(|one| is_elsewhere(one)) => *server = Server::Another,
            Outcome::Listed(_) => *server = Server::Itself,
            Outcome::Failed(failure) if failure.reason.is_final() => *server = Server::Another,
            // It is asked again with the next object.
            _ => drop(self.vanished.remove(kind)),
        }
    }

    /// An answer shows that the kind of an object exists.
    pub(super) fn exists_after_all(&mut self, identity: &Identity) {
        if !self.vanished.is_empty() {
            self.vanished.remove(&identity.kind);
        }
    }
}
