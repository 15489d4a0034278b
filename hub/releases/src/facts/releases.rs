//! The releases that an application still has, by number. There are gaps where it has forgotten some.

use std::ops::{Deref, Index};
use std::sync::Arc;

use super::release::{Number, Release};

/// Oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Releases(Vec<Arc<Release>>);

impl Releases {
    #[must_use]
    pub fn find(&self, number: Number) -> Option<&Arc<Release>> {
        self.since(number).first().filter(|release| release.number == number)
    }

    /// Those with this number or a higher one.
    #[must_use]
    pub fn since(&self, number: Number) -> &[Arc<Release>] {
        &self.0[self.position(number)..]
    }

    /// The newest release is never forgotten, so no number is used twice.
    #[must_use]
    pub fn next_number(&self) -> Number {
        self.0.last().map_or(0, |release| release.number + 1)
    }

    pub(crate) fn numbers(&self) -> Vec<Number> {
        self.0.iter().map(|release| release.number).collect()
    }

    pub(crate) fn push(&mut self, release: Arc<Release>) {
        self.0.push(release);
    }

    pub(crate) fn edit(&mut self, number: Number) -> &mut Release {
        let position = self.position(number);
        Arc::make_mut(&mut self.0[position])
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(Number) -> bool) {
        self.0.retain(|release| keeps(release.number));
    }

    fn position(&self, number: Number) -> usize {
        self.0.partition_point(|release| release.number < number)
    }
}

impl Deref for Releases {
    type Target = [Arc<Release>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// For a number that a fact names. No such release is forgotten.
impl Index<Number> for Releases {
    type Output = Arc<Release>;

    fn index(&self, number: Number) -> &Arc<Release> {
        let release = &self.0[self.position(number)];
        debug_assert_eq!(release.number, number);
        release
    }
}
