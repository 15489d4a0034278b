//! Resolves the declared notifications into the subscriptions of each source.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::spec::{ALL_SOURCES, EventType, NotificationSpec, ReceiverSpec};
use hub_desired::source::catalog::{Catalog, full_name};

/// The part of a catalog that concerns notifications.
#[derive(Clone, Debug, Default)]
pub struct Declarations {
    receivers: BTreeMap<String, ReceiverSpec>,
    notifications: BTreeMap<String, NotificationSpec>,
    /// The receivers that each additional source may use.
    allowed: BTreeMap<String, BTreeSet<String>>,
}

impl From<&Catalog> for Declarations {
    fn from(catalog: &Catalog) -> Self {
        Self {
            receivers: catalog.receivers.iter().map(|(name, item)| (name.clone(), item.spec.clone())).collect(),
            notifications: catalog.notifications.iter().map(|(name, item)| (name.clone(), item.spec.clone())).collect(),
            allowed: catalog
                .sources
                .iter()
                .map(|(name, item)| (name.clone(), item.spec.may.receivers.clone()))
                .collect(),
        }
    }
}

/// One Notification, applied to one source.
#[derive(Clone, Debug)]
pub(super) struct Subscription {
    /// The Notification's full name.
    pub(super) name: String,
    pub(super) spec: NotificationSpec,
    pub(super) is_commit_status: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Subscriptions {
    root: String,
    receivers: BTreeMap<String, ReceiverSpec>,
    by_source: BTreeMap<String, Vec<Subscription>>,
    /// Sources whose declarations are not available. Their events wait until they are.
    unread: BTreeSet<String>,
}

impl Subscriptions {
    /// `read` is called only for the additional sources that may use a receiver.
    pub fn new(root: &str, declared: &Declarations, mut read: impl FnMut(&str) -> Option<Declarations>) -> Self {
        let mut all = Self { root: root.into(), receivers: declared.receivers.clone(), ..Self::default() };
        for (name, spec) in &declared.notifications {
            for source in declared.allowed.keys().map(String::as_str).chain([root]) {
                let is_listed = spec.sources.contains(source) || spec.sources.contains(ALL_SOURCES);
                if is_listed || (spec.sources.is_empty() && source == root) {
                    all.add(source, full_name(root, name), spec);
                }
            }
        }
        for (source, allowed) in declared.allowed.iter().filter(|(_, allowed)| !allowed.is_empty()) {
            let Some(own) = read(source) else {
                all.unread.insert(source.clone());
                continue;
            };
            // The source's catalog may predate the removal of a permission.
            for (name, spec) in own.notifications.iter().filter(|(_, spec)| allowed.contains(&spec.receiver)) {
                all.add(source, full_name(source, name), spec);
            }
        }
        all
    }

    fn add(&mut self, source: &str, name: String, spec: &NotificationSpec) {
        let Some(receiver) = self.receivers.get(&spec.receiver) else { return };
        let is_commit_status = receiver.protocol.is_commit_status();
        self.by_source.entry(source.into()).or_default().push(Subscription {
            name,
            spec: spec.clone(),
            is_commit_status,
        });
    }

    #[must_use]
    pub fn receivers(&self) -> &BTreeMap<String, ReceiverSpec> {
        &self.receivers
    }

    pub(super) fn is_root(&self, source: &str) -> bool {
        self.root == source
    }

    pub(super) fn is_unread(&self, source: &str) -> bool {
        self.unread.contains(source)
    }

    pub(super) fn of(&self, source: &str) -> impl Iterator<Item = &Subscription> {
        self.by_source.get(source).into_iter().flatten()
    }

    /// Whether a receiver gets events of this source.
    pub(super) fn has_events(&self, source: &str) -> bool {
        self.of(source).any(|one| !one.is_commit_status)
    }

    /// The notifications that select an event of a source.
    pub(super) fn selecting(&self, source: &str, event: EventType) -> impl Iterator<Item = &NotificationSpec> {
        self.of(source).filter(move |one| !one.is_commit_status && one.spec.selects_event(event)).map(|one| &one.spec)
    }
}
