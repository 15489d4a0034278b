//! Trials: changes that the spoke undoes unless a new connection to the hub confirms them (`revertIfCutOff`).
//!
//! [`Ledger::entries`] is what runs, and the hub sees [`Ledger::assigned`]. They differ only after a revert, which therefore
//! moves neither the fence nor the root digest.
//!
//! | event | assigned | runs | trial |
//! |---|---|---|---|
//! | B is assigned after A | B | B | back to A |
//! | C is assigned | C | C | back to A |
//! | the time is up | C | A | reverted |
//! | an operator retries C | C | C | back to A |
//! | a connection confirms C | C | C | none |

use std::collections::BTreeMap;

use proto_model::assign::Entry;
use proto_model::revert::RevertPermit;
use proto_model::stored::is_default;
use proto_model::{Assignment, Digest, Permit};
use serde::{Deserialize, Serialize};

use super::Ledger;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    /// Marks objects in the inventory; see [`Provenance`].
    pub id: u64,
    pub terms: RevertPermit,
    pub fallback: Fallback,
    /// How long the spoke has been running without a new connection. A wall clock would also count a power cut.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cut_off_millis: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverted: Option<Reverted>,
    /// Another bundle whose trial was open when either of the two was reverted. The site cannot tell which cut it off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrent: Option<String>,
}

/// The state that a revert restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Fallback {
    Previous(Assignment),
    /// The change is a first installation.
    Uninstall,
    /// There is no way back, so everything stays as it is.
    Stop,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reverted {
    /// The hub's assignment, which does not run.
    pub assigned: Assignment,
    /// The last connection error.
    pub cause: String,
}

/// How an object came to its bundle during the trial with this id. It is stored before the object's first apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Provenance {
    Created(u64),
    Adopted(u64),
}

impl Provenance {
    pub(crate) fn trial(self) -> u64 {
        let (Self::Created(id) | Self::Adopted(id)) = self;
        id
    }
}

impl Fallback {
    fn assignment(&self) -> Option<&Assignment> {
        if let Self::Previous(assignment) = self { Some(assignment) } else { None }
    }

    /// The permit has no count, because [`Provenance`] names the objects.
    fn entry(&self) -> Entry {
        let permit = Permit { deletions: u64::MAX, ..Permit::default() };
        match self {
            Self::Previous(previous) => Entry::Run(Assignment { permit, ..previous.clone() }),
            Self::Uninstall => Entry::Remove(permit),
            Self::Stop => Entry::Remove(Permit { orphan: true, ..Permit::default() }),
        }
    }
}

impl Trial {
    /// Whether the hub has rolled back to the content that the spoke reverted to. The revert goes on until the site can
    /// connect, because an ordinary update prunes only once it is Healthy, which the objects to prune may prevent.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.reverted.as_ref().is_some_and(|reverted| self.returns_to(&reverted.assigned))
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.reverted.is_some() && !self.is_rolled_back()
    }

    fn returns_to(&self, assignment: &Assignment) -> bool {
        self.fallback.assignment().is_some_and(|previous| previous.runs_same_as(assignment))
    }

    /// The variant that is stored but does not run: the way back, or the reverted one, which the hub's deltas build on.
    pub(crate) fn spare_variant(&self) -> Option<Digest> {
        let assigned = self.reverted.as_ref().map(|reverted| &reverted.assigned);
        assigned.or(self.fallback.assignment()).map(|assignment| assignment.variant)
    }

    /// The trial after the hub has replaced `old` with `new`.
    fn followed_by(mut self, old: &Assignment, new: &Assignment) -> Option<Self> {
        let attempt = |assignment: &Assignment| assignment.permit.revert.as_ref().map(|terms| terms.attempt);
        let is_same = old.runs_same_as(new) && attempt(old) == attempt(new);
        if is_same || self.returns_to(new) {
            self.reverted.iter_mut().for_each(|reverted| reverted.assigned.clone_from(new));
            return Some(self);
        }
        let terms = RevertPermit::clone(new.permit.revert.as_ref()?);
        Some(Self { terms, cut_off_millis: 0, reverted: None, concurrent: None, ..self })
    }
}

impl Ledger {
    /// The entries as the hub sent them, excluding lost ones.
    #[must_use]
    pub fn assigned(&self) -> BTreeMap<String, Entry> {
        let mut entries = self.entries.clone();
        for (name, trial) in &self.trials {
            entries.extend(trial.reverted.iter().map(|reverted| (name.clone(), Entry::Run(reverted.assigned.clone()))));
        }
        entries
    }

    /// The bundle's trial, if its fallback runs.
    pub(crate) fn reverted(&self, bundle: &str) -> Option<&Trial> {
        self.trials.get(bundle).filter(|trial| trial.reverted.is_some())
    }

    /// Starts, continues and ends trials for a change from the hub. Repeating it is harmless.
    pub(crate) fn continue_trials(&mut self, before: &Self) {
        self.entries = self.assigned();
        self.trials.clear();
        let (fence, old_entries) = (&self.fence, before.assigned());
        // A generation alone repeats in a replaced cluster.
        let id = fence.generation ^ fence.incarnation.rotate_left(24) ^ fence.epoch.rotate_left(32);
        for (name, entry) in &mut self.entries {
            let Some(new) = entry.assignment() else { continue };
            let old = old_entries.get(name).or(before.lost.get(name)).and_then(Entry::assignment);
            let begin = |fallback: Fallback| {
                let terms = RevertPermit::clone(new.permit.revert.as_ref()?);
                Some(Trial { id, terms, fallback, cut_off_millis: 0, reverted: None, concurrent: None })
            };
            let trial = match (old, before.trials.get(name)) {
                (None, _) => begin(Fallback::Uninstall),
                (Some(old), Some(trial)) => trial.clone().followed_by(old, new),
                (Some(old), None) if old.runs_same_as(new) => None,
                (Some(_), None) if before.lost.contains_key(name) => begin(Fallback::Stop),
                (Some(old), None) => begin(Fallback::Previous(old.clone())),
            };
            let Some(trial) = trial else { continue };
            if trial.reverted.is_some() {
                *entry = trial.fallback.entry();
            }
            self.trials.insert(name.clone(), trial);
        }
    }

    pub(crate) fn revert(&mut self, bundle: &str, cause: &str, may_uninstall: bool) {
        let (Some(trial), Some(entry)) = (self.trials.get_mut(bundle), self.entries.get_mut(bundle)) else { return };
        let Some(assigned) = entry.assignment().filter(|_| trial.reverted.is_none()).cloned() else { return };
        if trial.fallback == Fallback::Uninstall && !may_uninstall {
            trial.fallback = Fallback::Stop;
        }
        (trial.cut_off_millis, trial.reverted) = (0, Some(Reverted { assigned, cause: cause.to_owned() }));
        *entry = trial.fallback.entry();
        let mut concurrent = None;
        for (name, other) in self.trials.iter_mut().filter(|(_, other)| other.reverted.is_none()) {
            other.concurrent.get_or_insert_with(|| bundle.to_owned());
            concurrent.get_or_insert_with(|| name.clone());
        }
        if let Some(trial) = self.trials.get_mut(bundle) {
            trial.concurrent = trial.concurrent.take().or(concurrent);
        }
    }

    /// Lets the hub's assignment run without a way back.
    pub(crate) fn end_trial(&mut self, bundle: &str) {
        if let Some(reverted) = self.trials.remove(bundle).and_then(|trial| trial.reverted) {
            self.entries.insert(bundle.to_owned(), Entry::Run(reverted.assigned));
        }
    }

    /// Gives up the fallbacks whose pack is missing. The hub cannot resend those.
    pub(crate) fn drop_lost_fallbacks(&mut self, has_content: impl Fn(&str, &Digest) -> bool) {
        for (name, trial) in self.trials.clone() {
            if trial.fallback.assignment().is_none_or(|previous| has_content(&name, &previous.variant)) {
                continue;
            }
            if trial.is_rolled_back() {
                self.end_trial(&name);
                continue;
            }
            if trial.reverted.is_some() {
                self.entries.insert(name.clone(), Fallback::Stop.entry());
            }
            self.trials.insert(name, Trial { fallback: Fallback::Stop, ..trial });
        }
    }
}
