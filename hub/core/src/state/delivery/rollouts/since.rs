//! A record that a rollout can lack.

use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An absent record reads as empty and ignores edits. Every rollout that the hub starts has all records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Since<T> {
    value: T,
    is_stored: bool,
}

impl<T> Since<T> {
    pub fn new(value: T) -> Self {
        Self { value, is_stored: true }
    }

    pub fn is_stored(&self) -> bool {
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
