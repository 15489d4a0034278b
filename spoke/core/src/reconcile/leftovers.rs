//! Obsolete objects that stay for now: the permit keeps them, or a running Pod needs them.
//!
//! A leftover remains in the inventory and does not hold up the release. The report tells the hub to keep its permit.

use std::collections::BTreeMap;

use proto_model::{Identity, Permit};

use super::bundle_state::Bundle;
use super::object_state::ObjectState;
use crate::limits;
use crate::object::diff::LiveState;
use crate::port::{Op, Outcome, Pod};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Leftover {
    /// Left by a rollback, or brought back by a restore.
    Kept,
    /// By this, such as `Pod web-0`.
    InUse(String),
}

/// What is known about the Pods that need a bundle's obsolete objects. Each plan starts anew.
#[derive(Debug, Default)]
pub(super) struct Users {
    found: BTreeMap<Identity, Usage>,
    is_searching: bool,
    not_before: u64,
    /// The bundle's outdated Pods at the last search.
    outdated_pods: i64,
}

#[derive(Debug)]
enum Usage {
    Unused,
    Used { by: String, since: u64, recheck_at: u64 },
}

/// A search through the Pods of one namespace.
#[derive(Debug)]
pub(super) struct UserSearch {
    namespace: String,
    /// Each object with its first user.
    objects: BTreeMap<Identity, Option<String>>,
}

impl UserSearch {
    pub(super) fn page(&self, page: Option<String>) -> Op {
        Op::ListPods { namespace: self.namespace.clone(), labels: BTreeMap::new(), page }
    }
}

impl Users {
    /// Whether no Pod needs the object. Deleting it has to wait until that is known.
    pub(super) fn allow_deletion(&self, identity: &Identity) -> bool {
        !Pod::can_need(&identity.kind) || matches!(self.found.get(identity), Some(Usage::Unused))
    }
}

impl Bundle {
    /// Call it once the new owners are known.
    pub(super) fn mark_leftovers(&mut self, permit: &Permit, now: u64) {
        for (identity, object) in &mut self.objects {
            let is_transferred = || self.new_owners.as_ref().is_some_and(|owners| owners.contains_key(identity));
            // Pruning reads an object that may be gone, and then forgets it.
            let is_present = object.exists() && object.observed != LiveState::Unknown && !object.requests.needs_get();
            object.leftover = match self.users.found.get(identity) {
                _ if object.target.is_some() || !is_present || permit.orphans(identity) || is_transferred() => None,
                _ if permit.keep.contains(identity) => Some(Leftover::Kept),
                Some(Usage::Used { by, since, .. }) if since + limits::IN_USE_WAIT_MILLIS <= now => {
                    Some(Leftover::InUse(by.clone()))
                }
                _ => None,
            };
        }
    }

    /// The next search, for objects that are `due` for deletion or were in use.
    pub(super) fn start_user_search(&mut self, due: &[Identity], now: u64) -> Option<UserSearch> {
        if self.users.is_searching || due.is_empty() && self.users.found.is_empty() {
            return None;
        }
        if now < self.users.not_before {
            self.timer.wake_at(self.users.not_before);
            return None;
        }
        self.users.found.retain(|identity, _| self.objects.contains_key(identity));
        let outdated_pods =
            self.objects.values().filter_map(ObjectState::workload).map(|workload| workload.pods.outdated).sum();
        let has_progressed = std::mem::replace(&mut self.users.outdated_pods, outdated_pods) > outdated_pods;
        let mut open: Vec<Identity> =
            due.iter().filter(|identity| !self.users.found.contains_key(identity)).cloned().collect();
        for (identity, usage) in &self.users.found {
            match usage {
                Usage::Used { recheck_at, .. } if *recheck_at <= now || has_progressed => open.push(identity.clone()),
                Usage::Used { recheck_at, .. } => self.timer.wake_at(*recheck_at),
                Usage::Unused => {}
            }
        }
        let namespace = open.first()?.namespace.clone();
        let objects = open
            .into_iter()
            .filter(|identity| identity.namespace == namespace)
            .map(|identity| (identity, None))
            .collect();
        self.users.is_searching = true;
        Some(UserSearch { namespace, objects })
    }

    /// Returns the request for the next page.
    pub(super) fn on_user_page(&mut self, search: &mut UserSearch, outcome: Outcome, now: u64) -> Option<Op> {
        match outcome {
            _ if !self.users.is_searching => return None,
            Outcome::Pods(page) => {
                let workloads = self.objects.values().filter_map(ObjectState::workload);
                let updating = workloads.filter(|workload| workload.pods.outdated > 0 || !workload.is_observed);
                let updating: Vec<_> = updating.map(|workload| &workload.labels).collect();
                for (identity, user) in search.objects.iter_mut().filter(|(_, user)| user.is_none()) {
                    let mut running = page.pods.iter().filter(|pod| !pod.has_ended() && !pod.is_terminating());
                    *user = running.find(|pod| pod.needs(identity, &updating)).map(|pod| format!("Pod {}", pod.name()));
                }
                if page.next.is_some() {
                    return Some(search.page(page.next));
                }
            }
            // Without permission to read Pods, those of the bundle's earlier templates are all that is known.
            Outcome::Failed(failure) if failure.reason.is_final() => {
                let user = (self.users.outdated_pods > 0).then(|| "a Pod of an earlier release".to_owned());
                search.objects.values_mut().for_each(|found| found.clone_from(&user));
            }
            _ => {
                search.objects.clear();
                self.users.not_before = now + limits::POD_FIRST_READ_MILLIS;
            }
        }
        self.users.is_searching = false;
        for (identity, user) in std::mem::take(&mut search.objects) {
            let since =
                if let Some(Usage::Used { since, .. }) = self.users.found.get(&identity) { *since } else { now };
            let recheck_at = now + ((now - since) / 2).clamp(limits::RETRY_MILLIS_MIN, limits::IN_USE_READ_MILLIS_MAX);
            self.users.found.insert(identity, user.map_or(Usage::Unused, |by| Usage::Used { by, since, recheck_at }));
        }
        None
    }
}
