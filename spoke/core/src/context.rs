//! The current time, the age keys, the effect buffer and the id counter that all components share.

use proto_model::delta::ToHub;
use proto_model::query::QueryResult;

use crate::age_keys::AgeKeys;
use crate::effect::{Effect, Now};

#[derive(Debug, Default)]
pub(crate) struct Context {
    now: Now,
    age_keys: AgeKeys,
    effects: Vec<Effect>,
    last_id: u64,
    /// The token of the query that the runtime is working on, and the hub's id, which the next stream reuses.
    deferred: Option<(u64, u64)>,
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

    /// Returns the token for [`Self::answer_deferred`]. An earlier query is dropped, because the hub has given up on it.
    pub(crate) fn defer_answer(&mut self, id: u64) -> u64 {
        let token = self.next_id();
        self.deferred = Some((token, id));
        token
    }

    pub(crate) fn answer_deferred(&mut self, token: u64, result: QueryResult) {
        if let Some((_, id)) = self.deferred.take_if(|(expected, _)| *expected == token) {
            self.answer(id, result);
        }
    }

    pub(crate) fn cancel_deferred(&mut self) {
        self.deferred = None;
    }

    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
