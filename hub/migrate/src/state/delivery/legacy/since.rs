//! A record that rollouts have only from some fleet level on.

use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Below its level, the record reads as empty and ignores edits. At the newest level, every rollout has all records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Since<T> {
    value: T,
    is_stored: bool,
}

impl<T: Default> Since<T> {
    pub(super) fn new_if(is_stored: bool) -> Self {
        Self { value: T::default(), is_stored }
    }
}

impl<T> Since<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value, is_stored: true }
    }

    /// This and [`Self::stored`] test the fleet level.
    pub(crate) fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(crate) fn stored(&self) -> Option<&T> {
        self.is_stored.then_some(&self.value)
    }

    pub(in crate::state::delivery) fn is_absent(&self) -> bool {
        !self.is_stored
    }

    pub(in crate::state::delivery) fn edit(&mut self, edit: impl FnOnce(&mut T)) {
        self.update(edit);
    }

    /// Like [`Self::edit`], with a result.
    pub(in crate::state::delivery) fn update<R>(&mut self, edit: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.is_stored.then(|| edit(&mut self.value))
    }
}

impl<T> Deref for Since<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Serialize> Serialize for Since<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Since<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::new)
    }
}
