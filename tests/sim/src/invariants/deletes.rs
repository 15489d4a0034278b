//! Rule 12: a spoke deletes an object only if all of these hold:
//!
//! - It is in the inventory of the bundle named by its owner label, with the recorded uid.
//! - Drover applied or adopted it. An owner label alone is not enough.
//! - The bundle's variant no longer declares it, or the bundle is being removed, or it must be recreated.
//! - The assignment's permit allows the deletion, and confirms it if the object requires confirmation.
//! - It is not annotated to be kept, its reconciliation is not disabled, and its bundle does not orphan it.
//!
//! The check uses only durable ledger records and the hub's bodies.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::assign::{Entry, is_protected};
use proto_model::{Identity, Permit, annotations, object};
use serde_json::Value as Json;
use spoke_core::port::Op;

use super::{Context, Invariant, Occurrence, owners};
use crate::history::{self, History, Root};

/// Counts the deletions made under each ledger entry.
#[derive(Debug, Default)]
pub struct Deletes {
    /// The uids of deleted objects, by cluster, bundle and the entry's index in the ledger history.
    deleted: BTreeMap<(String, String, usize), BTreeSet<String>>,
}

impl Deletes {
    fn check(&mut self, cluster: &str, identity: &Identity, live: &Json, context: &Context<'_>) -> Result<(), String> {
        let uid = live.pointer("/metadata/uid").and_then(Json::as_str).unwrap_or_default();
        let ledger = context.ledger(cluster)?;
        let labelled_owners = owners(live);
        let in_inventory = |bundle: &&String| {
            let tracked = ledger.inventories.get(*bundle).and_then(|all| all.objects.get(identity));
            tracked.is_some_and(|record| record.uid.as_deref().is_none_or(|known| known == uid))
        };
        // An object of a shared kind has owner labels of all current and former owners.
        let holders: Vec<&String> = if identity.kind.is_shared() {
            ledger.inventories.keys().filter(in_inventory).collect()
        } else {
            labelled_owners.iter().filter(in_inventory).collect()
        };
        if labelled_owners.is_empty() {
            return Err("it has no Drover owner label".into());
        }
        if holders.is_empty() {
            return Err(format!("it is not in the inventory of any of its owners {labelled_owners:?} with uid {uid}"));
        }
        let has_annotation = |name: &str, value: &str| object::annotation(live, name) == Some(value);
        if has_annotation(annotations::PRUNE, "keep") || has_annotation(annotations::RECONCILE, "disabled") {
            return Err("it is annotated to be kept or not reconciled".into());
        }
        let is_taken_over = |bundle: &&String| {
            let tracked = ledger.inventories.get(*bundle).and_then(|all| all.objects.get(identity));
            tracked.is_some_and(|record| record.previous_owner.is_some())
        };
        if !managers(live).any(|manager| manager.starts_with("drover/")) && !holders.iter().any(is_taken_over) {
            return Err("it has an owner label, but no bundle ever applied it".into());
        }
        if let Some(new_owner) = transfer_target(identity, &holders, ledger, context) {
            return Err(format!("it should be transferred to {new_owner}, which declares it"));
        }
        let mut reasons = Vec::new();
        for bundle in holders {
            for root in ledger.current() {
                match self.allows(cluster, bundle, (identity, live), root, context) {
                    Ok(()) => return Ok(()),
                    Err(reason) => reasons.push(reason),
                }
            }
        }
        Err(reasons.join("; "))
    }

    fn allows(
        &mut self,
        cluster: &str,
        bundle: &str,
        (identity, live): (&Identity, &Json),
        root: &Root,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let uid = live.pointer("/metadata/uid").and_then(Json::as_str).unwrap_or_default();
        let Some(entry) = root.entries.get(bundle) else {
            return Err(format!("the ledger has no entry for {bundle}"));
        };
        let permit: &Permit = match entry {
            Entry::Run(run) => {
                let wanted = history::expected(context.bodies, Some(entry))
                    .ok_or_else(|| format!("the variables of {bundle} cannot be bound"))?;
                if let Some(expected) = wanted.get(identity) {
                    // A declared object may be deleted only to recreate it.
                    return if expected.may_recreate { Ok(()) } else { Err(format!("{bundle} still declares it")) };
                }
                &run.permit
            }
            Entry::Remove(permit) if permit.orphan => return Err(format!("the objects of {bundle} must be orphaned")),
            Entry::Remove(permit) => permit,
        };
        if object::annotation(live, annotations::PRUNE) == Some("confirm") && !permit.confirmed {
            return Err(format!("it requires confirmation, and the permit of {bundle} is not confirmed"));
        }
        if is_protected(&identity.kind) && !permit.protected.contains(&identity.kind) {
            return Err(format!("its kind is protected, and the permit of {bundle} does not list it"));
        }
        let since = context.ledger(cluster)?.unchanged_since(bundle, root);
        let key = (cluster.to_owned(), bundle.to_owned(), since);
        let deleted = self.deleted.entry(key).or_default();
        deleted.insert(uid.to_owned());
        if deleted.len() as u64 > permit.deletions {
            return Err(format!("the permit of {bundle} allows only {} deletions", permit.deletions));
        }
        Ok(())
    }
}

/// Names of all field managers of an object.
fn managers(live: &Json) -> impl Iterator<Item = &str> {
    let entries = live.pointer("/metadata/managedFields").and_then(Json::as_array);
    entries.into_iter().flatten().filter_map(|entry| entry.get("manager")?.as_str())
}

/// Another bundle that declares the object in every root that the spoke may be acting on.
fn transfer_target(
    identity: &Identity,
    holders: &[&String],
    ledger: &History,
    context: &Context<'_>,
) -> Option<String> {
    if identity.kind.is_shared() {
        return None;
    }
    let wants = |root: &Root| {
        let mut wanting = root.entries.iter().filter(|(_, entry)| {
            history::expected(context.bodies, Some(entry)).is_some_and(|all| all.contains_key(identity))
        });
        // An object that its current owner still declares is being recreated, not transferred.
        let others = wanting.clone().find(|(bundle, _)| !holders.contains(bundle));
        others.filter(|_| !wanting.any(|(bundle, _)| holders.contains(&bundle))).map(|(bundle, _)| bundle.clone())
    };
    let roots = ledger.current();
    let all: Option<Vec<String>> = roots.iter().map(wants).collect();
    all.and_then(|all| all.into_iter().next())
}

impl Invariant for Deletes {
    fn name(&self) -> &'static str {
        "deletes"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        if let Occurrence::LedgerLost { cluster } = seen {
            self.deleted.retain(|(of, ..), _| of != cluster);
        }
        let Occurrence::RequestArrived {
            cluster,
            op: Op::Delete { identity, uid, resource_version, .. },
            live: Some(live),
            ..
        } = seen
        else {
            return Ok(());
        };
        let live_uid = live.pointer("/metadata/uid").and_then(Json::as_str);
        let is_terminating = live.pointer("/metadata/deletionTimestamp").is_some();
        let live_version = live.pointer("/metadata/resourceVersion").and_then(Json::as_str);
        // The request has no effect if a precondition fails or the object is already terminating.
        if live_uid != Some(uid) || live_version != Some(resource_version) || is_terminating {
            return Ok(());
        }
        self.check(cluster, identity, live, context)
            .map_err(|reasons| format!("{cluster} deleted {identity}, but {reasons}"))
    }
}
