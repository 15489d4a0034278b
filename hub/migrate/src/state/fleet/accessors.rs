//! Read-only access to the parts of the state and their fields. Each field is described where its part declares it.

use std::sync::Arc;

use imbl::{OrdMap, Vector};

use super::Fleet;
use crate::state::{Audit, Bundle, Cluster, Delivery, Interner, Request, Source, Staged, TokenState};

impl Fleet {
    pub(crate) fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    pub(crate) fn level(&self) -> u32 {
        self.header.level()
    }

    pub(crate) fn revision(&self) -> u64 {
        self.header.revision()
    }

    pub(crate) fn at_unix_millis(&self) -> u64 {
        self.header.at_unix_millis()
    }

    pub(crate) fn sources(&self) -> &OrdMap<String, Source> {
        self.sources.by_name()
    }

    pub(crate) fn clusters(&self) -> &OrdMap<String, Cluster> {
        self.membership.clusters()
    }

    pub(crate) fn names(&self) -> &OrdMap<u32, String> {
        self.membership.names()
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.membership.next_number()
    }

    pub(crate) fn bundles(&self) -> &OrdMap<String, Arc<Bundle>> {
        self.delivery.bundles()
    }

    pub(crate) fn pairs(&self) -> &Interner {
        self.delivery.pairs()
    }

    pub(crate) fn staged(&self) -> Option<&Staged> {
        self.sources.staged()
    }

    pub(crate) fn tokens(&self) -> &OrdMap<String, TokenState> {
        self.membership.tokens()
    }

    pub(crate) fn requests(&self) -> &OrdMap<String, Request> {
        self.requests.by_id()
    }

    pub(crate) fn audit(&self) -> &Vector<Audit> {
        self.audit.lines()
    }

    pub(crate) fn backup_unix_millis(&self) -> Option<u64> {
        self.recovery.backup_unix_millis()
    }
}
