//! The backend of `--observe`: it reports each assignment as Waiting, and sends no request to the cluster.
//!
//! **Invariant:** it never changes an inventory, so a later reconciler starts as if the spoke had been stopped meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::assign::Entry;
use proto_model::comparison::OBSERVING;
use proto_model::object_list::{ObjectPage, ObjectQuery};
use proto_model::{Health, Identity, ObjectProblem, Report, Sync, Variables, ansible};

use crate::backend::{Answers, Backend, DiffPolicy, Env, Loaded};
use crate::effect::Now;
use crate::ledger::inventory::Inventory;
use crate::ledger::{Ledger, UnreadableRecord};
use crate::ledger_store::{Commit, LedgerStore};
use crate::limits;
use crate::port::Write;
use crate::status::local::{self, Explanation, Line, Owned};
use crate::status::overview;
use crate::tree::Scope;

#[derive(Default)]
pub(crate) struct Observer {
    policy: DiffPolicy,
    /// From a time when the spoke did not observe.
    inventories: BTreeMap<String, Inventory>,
    reports: BTreeMap<String, Report>,
    changed_reports: BTreeSet<String>,
}

impl Observer {
    fn new_report(&self, ledger: &Ledger, name: &str, entry: &Entry, now: Now) -> Report {
        let inventory = self.inventories.get(name).filter(|_| self.owns_objects(name));
        let (variant, variables, sync) = match entry {
            Entry::Run(assignment) => (Some(assignment.variant), assignment.variables.digest(), Sync::Waiting),
            // A report without a variant tells the hub that the removal is complete.
            Entry::Remove(_) => {
                let variant = inventory.map(|inventory| inventory.variant.unwrap_or_default());
                (variant, Variables::default().digest(), Sync::Removing)
            }
        };
        Report {
            bundle: name.to_owned(),
            generation: ledger.fence.generation,
            variant,
            variables,
            sync,
            health: Health::Unknown,
            drifted: false,
            suspended: ledger.is_suspended(name),
            installed: inventory.is_some_and(|inventory| inventory.installed),
            objects: self.prune_policies(name).len() as u64,
            problems: vec![ObjectProblem::new(None, false, OBSERVING.into())],
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: now.unix_millis,
        }
    }
}

impl Backend for Observer {
    fn kind(&self) -> ansible::Backend {
        ansible::Backend::Kubernetes
    }

    fn is_observing(&self) -> bool {
        true
    }

    fn on_ledger_loaded(&mut self, Loaded { inventories, .. }: Loaded<'_>) -> Result<(), UnreadableRecord> {
        *self = Self { policy: self.policy, inventories, ..Self::default() };
        Ok(())
    }

    fn on_commit(&mut self, _ledger: &Ledger, commit: &Commit, _now: u64) {
        for name in &commit.forgotten {
            if !self.owns_objects(name) {
                self.inventories.remove(name);
            }
        }
        self.reports.clear();
    }

    fn on_suspension_changed(&mut self, _scope: &str, _now: u64) {
        self.reports.clear();
    }

    fn on_age_keys_changed(&mut self, _store: &LedgerStore, _now: Now) {}

    fn reconcile(&mut self, env: &mut Env<'_>) {
        let ledger = env.store.ledger();
        for (name, entry) in &ledger.entries {
            if !self.reports.contains_key(name) {
                self.reports.insert(name.clone(), self.new_report(ledger, name, entry, env.cx.time()));
                self.changed_reports.insert(name.clone());
                env.publisher.mark_dirty(env.cx.now());
            }
        }
    }

    fn next_wake(&self, _ledger: &Ledger) -> Option<u64> {
        None
    }

    /// An object without a uid counts too, because the response to its creation may have been lost.
    fn owns_objects(&self, name: &str) -> bool {
        self.inventories.get(name).is_some_and(|inventory| !inventory.objects.is_empty())
    }

    fn take_due_inventories(&mut self, _ledger: &Ledger, _now: u64) -> Write {
        Write::default()
    }

    fn take_all_inventories(&mut self) -> Write {
        let puts = self.inventories.iter().map(|(name, inventory)| (Inventory::key(name), inventory.encode(name)));
        Write { puts: puts.collect(), deletes: Vec::new() }
    }

    fn on_inventories_written(&mut self, _is_durable: bool, _now: u64) {}

    fn report(&self, name: &str) -> Option<&Report> {
        self.reports.get(name)
    }

    fn reports(&self) -> Vec<&Report> {
        self.reports.values().collect()
    }

    fn take_changed_reports(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed_reports)
    }
}

impl Answers for Observer {
    fn prune_policies(&self, name: &str) -> BTreeMap<Identity, Prune> {
        let objects = self.inventories.get(name).into_iter().flat_map(|inventory| &inventory.objects);
        let owned = objects.filter(|(_, tracked)| tracked.uid.is_some());
        owned.map(|(identity, tracked)| (identity.clone(), tracked.policy.prune)).collect()
    }

    fn bundle_names(&self, ledger: &Ledger) -> Vec<String> {
        let names: BTreeSet<_> =
            ledger.entries.keys().chain(ledger.lost.keys()).chain(self.inventories.keys()).collect();
        names.into_iter().cloned().collect()
    }

    fn bundle_status(&self, ledger: &Ledger, name: &str) -> local::Bundle {
        overview::bundle_status(ledger, name, self.reports.get(name))
    }

    fn explain(&self, store: &LedgerStore, names: &[String], _show_all: bool, _now: u64) -> Vec<Explanation> {
        let bundles = names.iter().map(|name| self.bundle_status(store.ledger(), name));
        bundles.map(|bundle| Explanation { bundle, ..Explanation::default() }).collect()
    }

    fn inventories(&self, _ledger: &Ledger, names: Vec<String>) -> Vec<Owned> {
        let mut budget = limits::LOCAL_OBJECTS_MAX;
        let owned = |name: String| {
            let objects = self.inventories.get(&name).into_iter().flat_map(|inventory| &inventory.objects);
            let lines = objects.map(|(identity, tracked)| Line {
                object: identity.to_string(),
                version: tracked.version.clone(),
                uid: tracked.uid.clone().unwrap_or_default(),
                order: tracked.order,
                applied: tracked.applied.map(|digest| digest.short()).unwrap_or_default(),
                health: Health::Unknown.to_string(),
                is_durable: true,
            });
            let (objects, objects_more) = overview::take_within(lines, &mut budget);
            Owned { bundle: name, objects, objects_more }
        };
        names.into_iter().map(owned).collect()
    }

    fn set_diff_policy(&mut self, policy: DiffPolicy) {
        self.policy = policy;
    }

    fn diff_policy(&self) -> DiffPolicy {
        self.policy
    }

    fn poll_diff(&mut self, env: &mut Env<'_>, request: Option<(u64, String)>) {
        if let Some((id, _)) = request {
            env.cx.answer(id, Err(OBSERVING.into()));
        }
    }

    fn cancel_diff(&mut self) {}

    fn list_objects(&self, _ledger: &Ledger, _name: &str, _query: &ObjectQuery) -> Result<ObjectPage, String> {
        Err(OBSERVING.into())
    }

    fn scope(&self, _store: &LedgerStore, _name: &str) -> Result<Scope, String> {
        Err(OBSERVING.into())
    }
}
