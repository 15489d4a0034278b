//! Sends reads under a bundle's service account, and notes those that fail.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::printable::truncate;
use proto_model::variant::ServiceAccount;
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use crate::limits;
use crate::port::{Cluster, Kind, Op, Outcome, PageQuery, Reason};

pub(super) struct Reader<'a> {
    cluster: &'a dyn Cluster,
    account: Option<ServiceAccount>,
    pub(super) gaps: Vec<String>,
}

/// A list in progress.
pub(super) struct Listing {
    /// `None` after the last page.
    next: Option<PageQuery>,
    pages: usize,
}

pub(super) type Selector = BTreeMap<String, String>;

impl Listing {
    pub(super) fn new(kind: GroupKind, namespace: &str, labels: Selector, fields: Selector) -> Self {
        let kind = Kind { kind, version: "v1".into() };
        Self {
            next: Some(PageQuery {
                kind,
                namespace: namespace.to_owned(),
                labels,
                fields,
                page: None,
                needs_only_metadata: false,
            }),
            pages: 0,
        }
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(cluster: &'a dyn Cluster, account: Option<ServiceAccount>) -> Self {
        Self { cluster, account, gaps: Vec::new() }
    }

    pub(super) fn note(&mut self, gap: String) {
        let gap = truncate(gap, limits::FAILURE_BYTES_MAX);
        if self.gaps.len() < limits::TREE_GAPS_MAX && !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }
    }

    async fn send(&mut self, op: Op, purpose: String) -> Outcome {
        let op = match self.account.clone() {
            Some(account) => Op::As(account, Box::new(op)),
            None => op,
        };
        let outcome = self.cluster.execute(op).await;
        if let Outcome::Failed(failure) = &outcome {
            let remedy = match (failure.reason, &self.account) {
                (Reason::Forbidden, Some(_)) => "; grant it to the bundle's service account",
                (Reason::Forbidden, None) => "; grant it to the spoke's service account",
                _ => "",
            };
            self.note(format!("cannot {purpose}: {failure}{remedy}"));
        }
        outcome
    }

    /// `None` unless the object still has this uid.
    pub(super) async fn get(&mut self, identity: &Identity, version: &str, uid: &str) -> Option<Arc<Json>> {
        let op = Op::Get { identity: identity.clone(), version: version.to_owned() };
        let Outcome::Got(live) = self.send(op, format!("read {identity}")).await else { return None };
        let object = live.filter(|live| live.uid == uid).and_then(|live| live.object);
        if object.is_none() {
            self.note(format!("{identity} was deleted or replaced"));
        }
        object
    }

    pub(super) async fn next_page(&mut self, listing: &mut Listing) -> Option<Vec<Json>> {
        let query = listing.next.take()?;
        let subject = format!("{}s in namespace {}", query.kind.kind.kind, query.namespace);
        if listing.pages == limits::POD_PAGES_MAX {
            let count = limits::POD_PAGES_MAX * limits::POD_PAGE_OBJECTS;
            self.note(format!("only the first {count} {subject} were examined"));
            return None;
        }
        let outcome = self.send(Op::ListPage(query.clone()), format!("list {subject}")).await;
        let Outcome::Page { items, next } = outcome else { return None };
        listing.pages += 1;
        listing.next = next.map(|token| PageQuery { page: Some(token), ..query });
        Some(items)
    }
}

/// A string field; empty if it is missing.
pub(super) fn text<'a>(object: &'a Json, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
}

/// The items of a list field.
pub(super) fn items<'a>(object: &'a Json, pointer: &str) -> &'a [Json] {
    object.pointer(pointer).and_then(Json::as_array).map_or(&[], Vec::as_slice)
}

pub(super) fn unix_millis(object: &Json, pointer: &str) -> Option<u64> {
    proto_model::time::parse_unix_secs(text(object, pointer)).map(|secs| secs * 1000)
}
