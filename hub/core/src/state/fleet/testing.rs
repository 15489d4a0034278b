//! Lets tests set up states that no command leads to, or only a long series. `tests/tidy` keeps other code from using it.
//!
//! ```ignore
//! fleet.edit_for_test().epoch = 8;
//! ```

use std::ops::{Deref, DerefMut};

use super::Fleet;
use crate::state::stored_form::StoredFleet;

/// The stored form of a fleet. Dropping it writes the changes back.
pub struct Edit<'a> {
    fleet: &'a mut Fleet,
    stored: StoredFleet,
}

impl Fleet {
    #[doc(hidden)]
    pub fn edit_for_test(&mut self) -> Edit<'_> {
        Edit { stored: self.to_stored(), fleet: self }
    }
}

impl Deref for Edit<'_> {
    type Target = StoredFleet;

    fn deref(&self) -> &StoredFleet {
        &self.stored
    }
}

impl DerefMut for Edit<'_> {
    fn deref_mut(&mut self) -> &mut StoredFleet {
        &mut self.stored
    }
}

impl Drop for Edit<'_> {
    fn drop(&mut self) {
        *self.fleet = Fleet::from_stored(&self.stored);
    }
}
