//! Limits events to a caller's scope. Clusters count with the labels that they have now.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::events::commit_event;
use super::{Event, EventKind};
use crate::access::{Coverage, Visible};
use crate::state::Fleet;

pub struct EventScope<'a> {
    fleet: &'a Fleet,
    visible: &'a Visible,
    /// Working out a bundle's coverage takes a pass over its clusters.
    coverage: RefCell<BTreeMap<String, Coverage>>,
}

impl<'a> EventScope<'a> {
    #[must_use]
    pub fn new(fleet: &'a Fleet, visible: &'a Visible) -> Self {
        Self { fleet, visible, coverage: RefCell::default() }
    }

    fn is_covered(&self, bundle: &str, test: fn(&Coverage) -> bool) -> bool {
        let mut known = self.coverage.borrow_mut();
        test(known.entry(bundle.to_owned()).or_insert_with(|| self.visible.coverage(self.fleet, bundle)))
    }

    /// An event about no source and no cluster concerns the hub, and is in no scope.
    #[must_use]
    pub fn includes(&self, event: &Event) -> bool {
        let Self { fleet, visible, .. } = self;
        match (event.cluster.as_str(), event.bundles.first()) {
            _ if event.kind == EventKind::Commit => visible.has_source(&event.source),
            ("", None) => !event.source.is_empty() && visible.has_whole_source(&event.source),
            ("", Some(bundle)) => self.is_covered(bundle, |coverage| *coverage == Coverage::Full),
            (cluster, None) => visible.has_cluster(fleet, cluster),
            (cluster, Some(bundle)) => visible.has_deployment(fleet, cluster, bundle),
        }
    }

    /// Removes the names outside the scope from an included event.
    #[must_use]
    pub fn restrict(&self, event: Event) -> Event {
        if event.kind != EventKind::Commit {
            return Event { message: self.visible.mask(self.fleet, &event.message), ..event };
        }
        let own = event.bundles.iter().filter(|bundle| self.is_covered(bundle, |coverage| *coverage != Coverage::None));
        let verb = event.message.split(' ').next().unwrap_or_default();
        let Event { message, bundles, .. } = commit_event(verb, &event.source, &event.commit, own.cloned().collect());
        Event { message, bundles, ..event }
    }
}
