//! The in-memory state of each bundle: its inventory, its desired state and its progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};

use proto_model::hook::Event;
use proto_model::variant::ServiceAccount;
use proto_model::{Digest, GroupKind, Identity, ObjectProblem, Report};
use serde_json::Value as Json;

use super::leftovers::Users;
use super::object_state::{ObjectState, StoredEntry};
use super::queue::WorkQueue;
use super::release::ReleaseTracker;
use crate::ledger::inventory::{Hooks, Inventory, PermitUsage};
use crate::object::diff::{ApplyReason, SyncAction};
use crate::object::health::Checks;
use crate::object::hook_run::Phase;
use crate::object::target::UnboundObjects;
use crate::port::{Kind, Reason};
use crate::retry_state::RetryState;

/// All bundles that have a ledger entry or an inventory, by full name.
#[derive(Debug, Default)]
pub(super) struct Bundles(BTreeMap<String, Bundle>);

#[derive(Debug, Default)]
pub(super) struct Bundle {
    /// The generation that delivered its current entry.
    pub(super) generation: u64,
    /// It has been Healthy in this cluster at least once.
    pub(super) installed: bool,
    /// The variant that was last planned.
    pub(super) variant: Option<Digest>,
    /// The account to impersonate; `None` uses the spoke's own.
    pub(super) account: Option<ServiceAccount>,
    pub(super) objects: BTreeMap<Identity, ObjectState>,
    pub(super) permit_usage: PermitUsage,
    /// Its `dependsOn`, and earlier ones until the objects that may need them are gone.
    pub(super) depended_on: BTreeSet<String>,
    pub(super) hooks: Hooks,
    /// `postHooks: afterApply`.
    pub(super) runs_post_hooks_after_apply: bool,
    /// This process started the install run, so no existing object can be from an interrupted attempt.
    pub(super) is_first_attempt: bool,
    pub(super) checks: Checks,
    pub(super) plan: Plan,
    /// Digest of the variant and variables of the last successful plan.
    pub(super) planned_inputs: Option<Digest>,
    /// The first write for these inputs was made, which ends the preflight.
    pub(super) has_started_writing: bool,
    /// Since when the stored inventory has been out of date.
    pub(super) unsaved_since: Option<u64>,
    /// The permit was checked and covers the pending deletions.
    pub(super) may_prune: bool,
    /// The last pass found more to delete than the permit allows.
    pub(super) exceeds_permit: bool,
    /// Objects with its owner marks that are in no inventory; see [`super::strays`].
    pub(super) strays: BTreeMap<Identity, crate::ledger::inventory::Tracked>,
    /// It had no entry at the last pass.
    pub(super) was_unassigned: bool,
    pub(super) is_pruning: bool,
    /// A later stage waits only for earlier ones to be Healthy.
    pub(super) waits_for_health: bool,
    pub(super) release: ReleaseTracker,
    /// The ledger may have one.
    pub(super) has_removed_fields_record: bool,
    pub(super) users: Users,
    /// The new owner of each object that is handed over to another bundle. `None` until computed.
    pub(super) new_owners: Option<BTreeMap<Identity, String>>,
    /// Problems that block the whole bundle, from the last pass.
    pub(super) problems: Vec<ObjectProblem>,
    pub(super) report: Option<Report>,
    /// The values that dependents last saw for the conditions `installed`, `current` and `healthy`.
    pub(super) dependency_conditions: Option<(bool, bool, bool)>,
    /// The value of [`super::outages::is_down`] that dependents last saw.
    pub(super) is_down: bool,
    /// Steps that were computed but did not fit within the request limit.
    pub(super) queued_steps: VecDeque<Step>,
    pub(super) timer: Timer,
}

#[derive(Debug, Default)]
pub(super) enum Plan {
    /// Not computed yet, or the bundle is not assigned.
    #[default]
    None,
    /// Binding failed. Holds the problems and the objects that the content appears to contain.
    Failed(Vec<ObjectProblem>, UnboundObjects),
    Ready(Box<DesiredState>),
}

#[derive(Debug, Default)]
pub(super) struct DesiredState {
    /// The desired objects, sorted by stage.
    pub(super) order: Vec<Identity>,
    /// Kinds whose scope is not known, with one object of each.
    pub(super) unknown_kinds: BTreeMap<Kind, Identity>,
    /// The objects of those kinds, which may turn out to be in any namespace.
    pub(super) unscoped_objects: BTreeSet<(GroupKind, String)>,
    /// The namespace to create before objects are applied in it.
    pub(super) namespace: Option<String>,
    pub(super) is_creating_namespace: bool,
    pub(super) namespace_exists: bool,
    pub(super) namespace_retry: Option<RetryState>,
    /// Namespaces that are objects of the bundle.
    pub(super) own_namespaces: BTreeSet<String>,
    /// The bundle's CRDs, by the kind they define.
    pub(super) crds: BTreeMap<GroupKind, Identity>,
    /// The targets of the bundle's autoscalers.
    pub(super) autoscaled: BTreeSet<Identity>,
    /// The bound manifests, cached only while the bundle is being applied.
    pub(super) manifests: Option<Vec<Json>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    CreateNamespace(String),
    Get(Identity),
    Preflight(Identity),
    Apply(Identity, ApplyReason),
    /// Check that the Services of a webhook configuration have endpoints.
    CheckEndpoints(Identity),
    /// Remove the owner marks and keep the object.
    Orphan(Identity),
    /// Read the object and delete it if the prune rules allow.
    Delete(Identity),
    /// Look for Pods that need these objects.
    FindUsers(Vec<Identity>),
}

/// The earliest time at which a bundle asked to be reconciled again.
#[derive(Debug, Default)]
pub(super) struct Timer(Option<u64>);

impl Timer {
    pub(super) fn wake_at(&mut self, at: u64) {
        self.0 = Some(self.0.map_or(at, |earlier| earlier.min(at)));
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.0
    }

    /// Clears the timer and returns `true` if it is due.
    pub(super) fn fire(&mut self, now: u64) -> bool {
        self.0.take_if(|at| *at <= now).is_some()
    }
}

impl Step {
    pub(super) fn identity(&self) -> Option<&Identity> {
        match self {
            Self::CreateNamespace(_) | Self::FindUsers(_) => None,
            Self::Get(identity)
            | Self::Preflight(identity)
            | Self::Apply(identity, _)
            | Self::CheckEndpoints(identity)
            | Self::Orphan(identity)
            | Self::Delete(identity) => Some(identity),
        }
    }
}

impl Deref for Bundles {
    type Target = BTreeMap<String, Bundle>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Bundles {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Bundles {
    pub(super) fn object(&self, name: &str, identity: &Identity) -> Option<&ObjectState> {
        self.get(name)?.objects.get(identity)
    }

    pub(super) fn object_mut(&mut self, name: &str, identity: &Identity) -> Option<&mut ObjectState> {
        self.get_mut(name)?.objects.get_mut(identity)
    }

    pub(super) fn all_objects(&self) -> impl Iterator<Item = (&Identity, &ObjectState)> {
        self.values().flat_map(|bundle| &bundle.objects)
    }

    /// Whether the bundle's inventory has the object with this UID.
    pub(super) fn tracks(&self, name: &str, identity: &Identity, uid: &str) -> bool {
        self.object(name, identity).is_some_and(|object| object.has_uid(uid))
    }

    pub(super) fn has_autoscaler_for(&self, identity: &Identity) -> bool {
        self.values().filter_map(Bundle::desired).any(|desired| desired.autoscaled.contains(identity))
    }

    /// Calls `update` for each bundle that tracks `identity`, and queues the bundle if it returns `true`.
    pub(super) fn update_object(
        &mut self,
        queue: &mut WorkQueue,
        identity: &Identity,
        update: impl Fn(&str, &mut ObjectState) -> bool,
    ) {
        for (name, bundle) in self.iter_mut() {
            if bundle.objects.get_mut(identity).is_some_and(|object| update(name, object)) {
                queue.push(name);
            }
        }
    }

    /// Calls `update` for every object, and queues the object's bundle if it returns `true`.
    pub(super) fn update_objects(
        &mut self,
        queue: &mut WorkQueue,
        update: impl Fn(&Identity, &mut ObjectState) -> bool,
    ) {
        for (name, bundle) in self.iter_mut() {
            for (identity, object) in &mut bundle.objects {
                if update(identity, object) {
                    queue.push(name);
                }
            }
        }
    }
}

impl DesiredState {
    /// The desired objects by stage. Within a stage they are in map order, so the cursor rarely needs a new lookup.
    pub(super) fn in_order<'a>(
        &'a self,
        objects: &'a BTreeMap<Identity, ObjectState>,
    ) -> impl Iterator<Item = (&'a Identity, &'a ObjectState)> {
        let mut cursor = objects.range::<Identity, _>(..);
        self.order.iter().filter_map(move |identity| match cursor.next() {
            Some((next, object)) if next == identity => Some((identity, object)),
            _ => {
                cursor = objects.range(identity..);
                cursor.next().filter(|(next, _)| *next == identity)
            }
        })
    }
}

impl Bundle {
    pub(super) fn from_inventory(inventory: Inventory) -> Self {
        let restore = |tracked| ObjectState {
            tracked,
            stored: StoredEntry::CURRENT,
            is_from_ledger: true,
            ..ObjectState::default()
        };
        Self {
            installed: inventory.installed,
            variant: inventory.variant,
            account: inventory.account,
            permit_usage: inventory.spent,
            depended_on: inventory.depended_on,
            hooks: inventory.hooks,
            objects: inventory.objects.into_iter().map(|(identity, tracked)| (identity, restore(tracked))).collect(),
            ..Self::default()
        }
    }

    pub(super) fn inventory(&self) -> Inventory {
        Inventory {
            installed: self.installed,
            variant: self.variant,
            account: self.account.clone(),
            spent: self.permit_usage,
            depended_on: self.depended_on.clone(),
            hooks: self.hooks.clone(),
            objects: self.objects.iter().map(|(identity, object)| (identity.clone(), object.tracked.clone())).collect(),
        }
    }

    /// The hub no longer knows the bundle. Its objects stay in the cluster and in the inventory, and are not reconciled.
    pub(super) fn unassign(&mut self) {
        let Self { installed, variant, account, mut objects, hooks, unsaved_since, strays, .. } = std::mem::take(self);
        objects.values_mut().for_each(|object| object.target = None);
        *self = Self { installed, variant, account, objects, hooks, unsaved_since, strays, ..Self::default() };
        self.was_unassigned = true;
    }

    pub(super) fn mark_unsaved(&mut self, now: u64) {
        self.unsaved_since.get_or_insert(now);
    }

    pub(super) fn invalidate_plan(&mut self) {
        self.plan = Plan::None;
        self.may_prune = false;
        self.exceeds_permit = false;
        self.users = Users::default();
        for object in self.objects.values_mut() {
            object.leftover = None;
            object.owned_shared = None;
            object.preflight.goes_first = false;
        }
    }

    pub(super) fn desired(&self) -> Option<&DesiredState> {
        if let Plan::Ready(desired) = &self.plan { Some(desired) } else { None }
    }

    pub(super) fn desired_mut(&mut self) -> Option<&mut DesiredState> {
        if let Plan::Ready(desired) = &mut self.plan { Some(desired) } else { None }
    }

    pub(super) fn plan_problems(&self) -> &[ObjectProblem] {
        if let Plan::Failed(problems, _) = &self.plan { problems } else { &[] }
    }

    /// Whether the identities of all desired objects are known.
    pub(super) fn is_fully_planned(&self) -> bool {
        self.desired().is_some_and(|desired| desired.unknown_kinds.is_empty())
    }

    pub(super) fn has_unknown_kinds(&self) -> bool {
        self.desired().is_some_and(|desired| !desired.unknown_kinds.is_empty())
    }

    pub(super) fn lacks_kind(&self, kind: &Kind) -> bool {
        self.desired().is_some_and(|desired| desired.unknown_kinds.contains_key(kind))
    }

    pub(super) fn has_kind(&self, kind: &GroupKind) -> bool {
        let first = Identity { kind: kind.clone(), namespace: String::new(), name: String::new() };
        self.objects.range(first..).next().is_some_and(|(identity, _)| identity.kind == *kind)
    }

    pub(super) fn of_kind(
        &self,
        api_version: &'static str,
        kind: &'static str,
    ) -> impl Iterator<Item = (&Identity, &ObjectState)> {
        let first = Identity { kind: GroupKind::of(api_version, kind), namespace: String::new(), name: String::new() };
        self.objects.range(&first..).take_while(move |(identity, _)| identity.kind == first.kind)
    }

    pub(super) fn has_requests_in_flight(&self) -> bool {
        self.desired().is_some_and(|desired| desired.is_creating_namespace)
            || self.objects.values().any(|object| object.requests.is_in_flight())
    }

    pub(super) fn has_unsaved_objects(&self) -> bool {
        self.objects.values().any(|object| !object.stored.is_current())
    }

    pub(super) fn has_obsolete_objects(&self) -> bool {
        self.objects.values().any(ObjectState::awaits_pruning)
    }

    pub(super) fn existing_count(&self) -> u64 {
        self.objects.values().filter(|object| object.exists()).count() as u64
    }

    /// The objects in the desired state.
    pub(super) fn targets(&self) -> impl Iterator<Item = (&Identity, &ObjectState)> {
        self.objects.iter().filter(|(_, object)| object.target.is_some())
    }

    pub(super) fn is_applied(&self) -> bool {
        self.is_fully_planned() && self.targets().all(|(_, object)| object.is_applied())
    }

    /// Whether everything in the current plan is applied and Healthy.
    pub(super) fn are_targets_healthy(&self) -> bool {
        self.is_applied() && self.targets().all(|(_, object)| object.is_healthy())
    }

    /// Whether the assigned content is applied and Healthy, including its post hooks.
    pub(super) fn is_current(&self) -> bool {
        !self.has_pending_hook_phase() && self.are_targets_healthy()
    }

    /// Whether the live objects are Healthy, even if they still have the previous content.
    pub(super) fn is_healthy(&self) -> bool {
        !self.has_unknown_kinds() && self.targets().all(|(_, object)| object.is_healthy())
    }

    pub(super) fn has_pending_hook_phase(&self) -> bool {
        self.hooks.run.as_ref().is_some_and(|run| run.phase != Phase::Post)
    }

    pub(super) fn is_running_delete_hooks(&self) -> bool {
        !self.hooks.on_delete.is_empty() && self.hooks.run.as_ref().is_some_and(|run| run.event == Some(Event::Delete))
    }

    /// Clears the errors of objects that reached their desired state by other means, and ends waits for a status.
    pub(super) fn refresh_objects(&mut self, now: u64) {
        let mut is_changed = false;
        for object in self.objects.values_mut() {
            if object.target.is_some() && object.requests.retry.is_some() && object.next_action() == SyncAction::InSync
            {
                object.requests.retry = None;
            }
            if object.tracked.awaits_status && !object.judged().awaits_analysis() {
                match object.poll_status_wait(now) {
                    Some(deadline) => self.timer.wake_at(deadline),
                    None => is_changed = true,
                }
            }
        }
        if is_changed {
            self.mark_unsaved(now);
        }
    }

    /// Ends the backoff of everything that failed for `reason`. Returns whether anything had.
    pub(super) fn retry_now(&mut self, reason: Reason, now: u64) -> bool {
        let namespace = if let Plan::Ready(desired) = &mut self.plan { desired.namespace_retry.as_mut() } else { None };
        let retries = self.objects.values_mut().filter_map(|object| object.requests.retry.as_mut()).chain(namespace);
        let mut has_match = false;
        for retry in retries.filter(|retry| retry.reason == Some(reason)) {
            (retry.retry_at, has_match) = (now, true);
        }
        has_match
    }
}
