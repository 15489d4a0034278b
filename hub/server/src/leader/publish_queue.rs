//! Orders the sources whose goals must be computed.
//!
//! A change of the clusters makes every source due. A pushed commit then waits for one of them, and never starves them.

use std::collections::BTreeSet;
use std::ops::Bound;

#[derive(Default)]
pub(super) struct PublishQueue {
    due: RoundRobin,
    /// The due sources that have a new commit.
    pushed: RoundRobin,
    was_last_pushed: bool,
}

impl PublishQueue {
    pub(super) fn extend(&mut self, sources: impl IntoIterator<Item = String>) {
        self.due.sources.extend(sources);
    }

    pub(super) fn add_pushed(&mut self, source: String) {
        self.pushed.sources.insert(source.clone());
        self.due.sources.insert(source);
    }

    pub(super) fn contains(&self, source: &str) -> bool {
        self.due.sources.contains(source)
    }

    pub(super) fn remove(&mut self, source: &str) {
        self.due.sources.remove(source);
        self.pushed.sources.remove(source);
    }

    pub(super) fn pop(&mut self, is_ready: impl Fn(&str) -> bool) -> Option<String> {
        let pushed = if self.was_last_pushed { None } else { self.pushed.advance(&is_ready) };
        self.was_last_pushed = pushed.is_some();
        let source = pushed.or_else(|| self.due.advance(&is_ready))?;
        self.remove(&source);
        Some(source)
    }
}

#[derive(Default)]
struct RoundRobin {
    sources: BTreeSet<String>,
    last: String,
}

impl RoundRobin {
    fn advance(&mut self, is_ready: impl Fn(&str) -> bool) -> Option<String> {
        let later = self.sources.range::<str, _>((Bound::Excluded(&*self.last), Bound::Unbounded));
        self.last = later.chain(&self.sources).find(|source| is_ready(source))?.clone();
        Some(self.last.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(sources: &str) -> PublishQueue {
        let mut queue = PublishQueue::default();
        queue.extend(sources.split(' ').map(str::to_owned));
        queue
    }

    #[test]
    fn a_source_that_is_always_due_starves_no_other() {
        for add in [PublishQueue::add_pushed, |queue: &mut PublishQueue, source| queue.extend([source])] {
            let (mut queue, mut served) = (queue("b c main"), BTreeSet::new());
            for _ in 0..8 {
                add(&mut queue, "a".into());
                served.extend(queue.pop(|_| true));
            }
            assert_eq!(Vec::from_iter(served), ["a", "b", "c", "main"]);
        }
    }

    #[test]
    fn pushed_commits_alternate_with_the_other_sources() {
        let mut queue = queue("a b c y z");
        ["z", "y"].into_iter().for_each(|source| queue.add_pushed(source.into()));
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| queue.pop(|_| true))), ["y", "a", "z", "b", "c"]);
    }

    #[test]
    fn a_source_that_is_not_ready_stays_due() {
        let mut queue = queue("main");
        queue.add_pushed("a".into());
        assert_eq!([(); 2].map(|()| queue.pop(|source| source == "main")), [Some("main".into()), None]);
        assert!(queue.contains("a"));
    }
}
