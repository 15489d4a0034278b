//! Lists the nodes, for all bundles together and only while some Pod is stuck. It uses the spoke's own account.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::GroupKind;

use super::request::{Request, into_failure};
use crate::limits;
use crate::object::health::pods::UnusableNodes;
use crate::port::{Kind, Op, Outcome, PageQuery, Reason};

#[derive(Debug, Default)]
pub(super) struct NodeMonitor {
    unusable: Arc<UnusableNodes>,
    pub(super) is_forbidden: bool,
    /// The pages so far, with their number.
    reading: Option<(UnusableNodes, u64)>,
    due_at: u64,
}

impl NodeMonitor {
    /// Empty if no Pod has needed the list lately, because the nodes may be back.
    pub(super) fn unusable(&self, now: u64) -> Arc<UnusableNodes> {
        if now <= self.due_at + 3 * limits::POD_READ_SLOW_MILLIS { Arc::clone(&self.unusable) } else { Arc::default() }
    }

    pub(super) fn start_read(&mut self, now: u64) -> Option<(Request, Op)> {
        if self.reading.is_some() || now < self.due_at {
            return None;
        }
        self.reading = Some((UnusableNodes::default(), 0));
        Some(list(None))
    }

    /// Returns the request for the next page.
    pub(super) fn on_page(&mut self, outcome: Outcome, now: u64) -> Option<(Request, Op)> {
        let (mut found, earlier_pages) = self.reading.take()?;
        let Outcome::Page { items, next } = outcome else {
            self.is_forbidden = into_failure(outcome).reason == Reason::Forbidden;
            self.unusable = Arc::default();
            self.due_at =
                now + if self.is_forbidden { limits::POD_READ_FORBIDDEN_MILLIS } else { limits::NODE_READ_MILLIS };
            return None;
        };
        items.iter().for_each(|node| found.add(node));
        if next.is_some() {
            self.reading = Some((found, earlier_pages + 1));
            return Some(list(next));
        }
        let interval = ((earlier_pages + 1) * limits::NODE_READ_MILLIS).min(limits::RETRY_MILLIS_MAX);
        *self = Self { unusable: Arc::new(found), due_at: now + interval, ..Self::default() };
        None
    }
}

fn list(page: Option<String>) -> (Request, Op) {
    let kind = Kind { kind: GroupKind::of("v1", "Node"), version: "v1".into() };
    let query = PageQuery {
        kind,
        needs_only_metadata: false,
        namespace: String::new(),
        labels: BTreeMap::new(),
        fields: BTreeMap::new(),
        page,
    };
    (Request::Nodes, Op::ListPage(query))
}
