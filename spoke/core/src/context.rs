//! The current time, the age keys, the effect buffer and the id counter that all components share.

use std::collections::BTreeMap;

use proto_model::delta::ToHub;
use proto_model::query::{Capabilities, QueryKind, QueryResult};

use crate::age_keys::AgeKeys;
use crate::effect::{Effect, Now};
use crate::trace::Trace;

#[derive(Debug, Default)]
pub(crate) struct Context {
    now: Now,
    age_keys: AgeKeys,
    server_version: Option<String>,
    /// Whether the spoke runs with `--ask plan`.
    answers_plans: bool,
    effects: Vec<Effect>,
    pub(crate) trace: Trace,
    last_id: u64,
    /// The token of each query that the runtime is working on, and the hub's id, which the next stream reuses.
    deferred: BTreeMap<QueryKind, (u64, u64)>,
}

impl Context {
    pub(crate) fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    pub(crate) fn time(&self) -> Now {
        self.now
    }

    /// Milliseconds on the monotonic clock, which all deadlines in this crate use.
    pub(crate) fn now(&self) -> u64 {
        self.now.mono_millis
    }

    pub(crate) fn set_answers_plans(&mut self, answers_plans: bool) {
        self.answers_plans = answers_plans;
    }

    /// Dry-runs are announced only if they are allowed, so that no other spoke is sent unmerged content.
    pub(crate) fn capabilities(&self) -> Capabilities {
        let kinds = QueryKind::ALL.into_iter().filter(|kind| self.answers_plans || *kind != QueryKind::DryRun);
        Capabilities { kinds: kinds.collect() }
    }

    pub(crate) fn set_server_version(&mut self, version: String) {
        self.server_version = Some(version);
    }

    pub(crate) fn server_version(&self) -> Option<&str> {
        self.server_version.as_deref()
    }

    pub(crate) fn set_age_keys(&mut self, keys: AgeKeys) {
        self.age_keys = keys;
    }

    pub(crate) fn age_keys(&self) -> &AgeKeys {
        &self.age_keys
    }

    /// An id for a request, session or live diff. Ids are never reused, even after a ledger reload, so a late response matches
    /// nothing.
    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(crate) fn answer(&mut self, id: u64, result: QueryResult) {
        self.emit(Effect::Send(ToHub::Answer { id, result }));
    }

    /// Returns the token for [`Self::answer_deferred`]. The hub has given up on an earlier query of that kind.
    pub(crate) fn defer_answer(&mut self, kind: QueryKind, id: u64) -> u64 {
        let token = self.next_id();
        self.deferred.insert(kind, (token, id));
        token
    }

    pub(crate) fn answer_deferred(&mut self, token: u64, result: QueryResult) {
        let kind = self.deferred.iter().find(|(_, (expected, _))| *expected == token).map(|(kind, _)| *kind);
        if let Some((_, id)) = kind.and_then(|kind| self.deferred.remove(&kind)) {
            self.answer(id, result);
        }
    }

    pub(crate) fn cancel_deferred(&mut self) {
        self.deferred.clear();
    }

    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
