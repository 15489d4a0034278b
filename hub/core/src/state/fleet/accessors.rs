//! Read-only access to the parts of the state and their fields. Each field is described where its part declares it.

use std::sync::Arc;

use hub_delivery::Delivery;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use imbl::{OrdMap, OrdSet, Vector};
use proto_model::Digest;
use proto_model::live_fields::FieldDefinitions;

use super::Fleet;
use crate::state::notifications::Notifications;
use crate::state::{
    Access, AccessControl, Audit, CaRotation, Cluster, Freeze, HubHolds, Membership, Recovery, ReplicaToken, Request,
    Source, Suspensions, TokenState,
};

impl Fleet {
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    #[must_use]
    pub fn access_control(&self) -> &AccessControl {
        &self.access
    }

    #[must_use]
    pub fn delivery(&self) -> &Delivery {
        &self.delivery.facts
    }

    #[must_use]
    pub fn holds(&self) -> &HubHolds {
        &self.holds
    }

    #[must_use]
    pub fn hub_id(&self) -> &str {
        self.header.hub_id()
    }

    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.header.epoch()
    }

    #[must_use]
    pub fn revision(&self) -> u64 {
        self.header.revision()
    }

    #[must_use]
    pub fn at_unix_millis(&self) -> u64 {
        self.header.at_unix_millis()
    }

    #[must_use]
    pub fn clock_millis(&self) -> u64 {
        self.header.clock_millis()
    }

    /// Whether the log's time comes from a clock that the leader could not confirm.
    #[must_use]
    pub fn is_time_in_doubt(&self) -> bool {
        self.header.doubted_since().is_some()
    }

    #[must_use]
    pub fn impairment_ignored_until(&self) -> u64 {
        self.header.impairment_ignored_until()
    }

    #[must_use]
    pub fn sources(&self) -> &OrdMap<String, Source> {
        self.sources.by_name()
    }

    #[must_use]
    pub fn clusters(&self) -> &OrdMap<String, Cluster> {
        self.membership.clusters()
    }

    #[must_use]
    pub fn names(&self) -> &OrdMap<u32, String> {
        self.membership.names()
    }

    #[must_use]
    pub fn next_number(&self) -> u32 {
        self.membership.next_number()
    }

    #[must_use]
    pub fn renderings(&self) -> &OrdMap<Digest, Digest> {
        self.sources.renderings()
    }

    #[must_use]
    pub fn tokens(&self) -> &OrdMap<String, TokenState> {
        self.membership.tokens()
    }

    #[must_use]
    pub fn requests(&self) -> &OrdMap<String, Request> {
        self.requests.by_id()
    }

    #[must_use]
    pub fn audit(&self) -> &Vector<Audit> {
        self.audit.lines()
    }

    #[must_use]
    pub fn suspensions(&self) -> &OrdMap<String, Suspensions> {
        self.holds.suspensions()
    }

    #[must_use]
    pub fn replica_tokens(&self) -> &OrdMap<String, ReplicaToken> {
        self.access.replica_tokens()
    }

    #[must_use]
    pub fn recovery(&self) -> Option<&Recovery> {
        self.recovery.pending()
    }

    #[must_use]
    pub fn lost(&self) -> &OrdSet<Digest> {
        self.recovery.lost()
    }

    #[must_use]
    pub fn notifications(&self) -> &Notifications {
        self.outbox.state()
    }

    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        self.access.records()
    }

    #[must_use]
    pub fn ca(&self) -> Option<&Arc<CaRotation>> {
        self.access.ca()
    }

    #[must_use]
    pub fn freezes(&self) -> &OrdMap<String, Arc<Freeze>> {
        self.holds.freezes()
    }

    #[must_use]
    pub fn backup_unix_millis(&self) -> Option<u64> {
        self.recovery.backup_unix_millis()
    }

    /// The root's policies in the `may.rollouts` of each source that has the field.
    pub fn permitted_policies(&self) -> &OrdMap<String, Vec<RolloutPolicySpec>> {
        self.holds.permitted_policies()
    }

    #[must_use]
    pub fn live_fields(&self) -> &OrdMap<String, FieldDefinitions> {
        self.sources.live_fields()
    }
}
