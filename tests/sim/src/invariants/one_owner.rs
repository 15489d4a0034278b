//! Rule 11: an object has one owning bundle per cluster. Namespaces and CRDs are shared, so only the last rule below
//! applies to them.
//!
//! The owner is the bundle that last applied or marked the object. It is recorded here, because owner labels can be
//! removed or copied.
//!
//! - Another bundle applies or patches the object only after recording the transfer in its durable inventory, and only
//!   if the owner no longer declares it.
//! - An object of another client is adopted only if the adoption is recorded and the bundle's settings allow it.
//! - Only the owner removes the owner labels, and only from an object that it no longer declares.
//! - After a write, the object's owner annotation names the owner alone.
//! - Once the fleet has settled, the object is in the inventory of no other assigned bundle.
//! - An inventory lists only objects that its bundle has written, or is about to take over.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Identity;
use proto_model::assign::Entry;
use proto_model::variant::Adopt;
use serde_json::Value as Json;
use spoke_core::ledger::inventory::{Inventory, PreviousOwner, Tracked};
use spoke_core::port::{OWNER_LABEL, Op, Outcome};

use super::{Context, Invariant, Occurrence, bundle_of, owners, written};
use crate::history::{self, History, Root};

/// Objects are identified by uid, which is unique across clusters.
#[derive(Debug, Default)]
pub struct OneOwner {
    /// The bundles that have applied or marked each object. The last one is its owner.
    writers: BTreeMap<String, Vec<String>>,
    /// The bundle and object of each dry run that changed nothing.
    identical: BTreeSet<(String, String)>,
    /// The target of the dry run that is being executed.
    dry_run_of: Option<Json>,
    /// By cluster and object: the first ledger root that the spoke may have acted on when it first read the object.
    first_read: BTreeMap<(String, String), usize>,
    /// The clusters of the fleet. Those that left need not settle.
    members: Vec<String>,
}

/// An existing object that a request is about to change.
struct Target<'a> {
    cluster: &'a str,
    identity: &'a Identity,
    uid: &'a str,
    live: &'a Json,
    ledger: &'a History,
    context: &'a Context<'a>,
}

impl Target<'_> {
    /// The entry of this very object in a bundle's durable inventory.
    fn record(&self, bundle: &str) -> Option<&Tracked> {
        let record = self.ledger.inventories.get(bundle)?.objects.get(self.identity)?;
        record.uid.as_deref().is_none_or(|uid| uid == self.uid).then_some(record)
    }

    /// Whether `owner` no longer declares the object, or was renamed to `heir`, in a root that the spoke may act on.
    fn is_released(&self, owner: &str, heir: &str) -> bool {
        let bodies = self.context.bodies;
        self.ledger.current().iter().any(|root| match root.entries.get(owner) {
            Some(Entry::Remove(_)) => true,
            None => history::settings(bodies, root.entries.get(heir))
                .is_some_and(|settings| settings.replaces.iter().any(|replaced| replaced == owner)),
            entry => history::expected(bodies, entry).is_some_and(|all| !all.contains_key(self.identity)),
        })
    }

    fn is_declared(&self, bundle: &str, root: &Root) -> bool {
        history::expected(self.context.bodies, root.entries.get(bundle))
            .is_some_and(|all| all.contains_key(self.identity))
    }
}

impl OneOwner {
    fn owner(&self, uid: &str) -> Option<&str> {
        self.writers.get(uid)?.last().map(String::as_str)
    }

    fn check_request(&self, (cluster, op, live): (&str, &Op, &Json), context: &Context<'_>) -> Result<(), String> {
        let Some(identity) = written(op).filter(|identity| !identity.kind.is_shared()) else { return Ok(()) };
        let (uid, ledger) = (metadata(live, "uid"), context.ledger(cluster)?);
        let target = Target { cluster, identity: &identity, uid, live, ledger, context };
        let result = match op {
            Op::Apply { manifest, .. } if fails_precondition(manifest, live) => Ok(()),
            Op::Apply { manager, .. } => self.check_write(bundle_of(manager), &target),
            // A patch has no effect if a precondition fails.
            Op::Patch { uid: expected, resource_version, patch, .. }
                if expected == uid && resource_version == metadata(live, "resourceVersion") =>
            {
                self.check_patch(patch, &target)
            }
            _ => Ok(()),
        };
        result.map_err(|message| format!("{identity} in {cluster}: {message}"))
    }

    /// A patch does not name its bundle. It is the one that gains the owner label or fields, and otherwise the owner.
    fn check_patch(&self, patch: &Json, target: &Target<'_>) -> Result<(), String> {
        if patch["metadata"]["labels"].get(OWNER_LABEL) == Some(&Json::Null) {
            let may_orphan = |owner: &str| target.record(owner).is_some() && target.is_released(owner, owner);
            return match self.owner(target.uid).is_some_and(may_orphan) {
                true => Ok(()),
                false => Err("its owner labels were removed, but no owner has given it up".into()),
            };
        }
        let mut gaining = owners(patch);
        gaining.extend(managing_bundles(patch).difference(&managing_bundles(target.live)).cloned());
        let mut candidates = target.ledger.inventories.keys().filter(|bundle| target.record(bundle).is_some());
        if gaining.is_empty() && !candidates.any(|bundle| self.check_write(bundle, target).is_ok()) {
            return Err("it was patched, but no bundle may write it".into());
        }
        gaining.iter().try_for_each(|bundle| self.check_write(bundle, target))
    }

    fn check_write(&self, bundle: &str, target: &Target<'_>) -> Result<(), String> {
        let (owner, labelled) = (self.owner(target.uid), owners(target.live));
        let is_marked = owner.is_some_and(|owner| labelled.iter().any(|one| one == owner));
        if owner == Some(bundle) && is_marked {
            return Ok(());
        }
        let record = target.record(bundle);
        let previous = record.and_then(|record| record.previous_owner.as_ref());
        if let Some(owner) = owner.filter(|owner| *owner != bundle) {
            let is_recorded = matches!(previous, Some(PreviousOwner::Bundle(previous)) if previous == owner);
            // Without its labels, the object is the owner's only while the owner tracks and declares it.
            let is_held = target.record(owner).is_some_and(|record| record.uid.is_some())
                && target.ledger.current().iter().all(|root| target.is_declared(owner, root));
            let is_free = if is_marked { is_recorded && target.is_released(owner, bundle) } else { !is_held };
            if !is_free {
                return Err(format!("{bundle} took it from {owner} without a valid transfer"));
            }
        }
        let has_written = self.writers.get(target.uid).is_some_and(|all| all.iter().any(|one| one == bundle));
        let is_allowed = match previous {
            Some(PreviousOwner::People) => self.may_adopt(bundle, target),
            Some(PreviousOwner::Bundle(_)) => owner.is_some(),
            // The bundle restores its own labels.
            None => record.is_some() && has_written,
        };
        is_allowed
            .then_some(())
            .ok_or_else(|| format!("{bundle} wrote it without owning it or being allowed to adopt it"))
    }

    /// The settings may change between the decision to adopt and the write, so any root since the first read counts.
    fn may_adopt(&self, bundle: &str, target: &Target<'_>) -> bool {
        let Some(first) = self.first_read.get(&(target.cluster.to_owned(), target.uid.to_owned())) else {
            return false;
        };
        let is_identical = self.identical.contains(&(bundle.to_owned(), target.uid.to_owned()));
        let roots = target.ledger.roots.iter().skip(*first).filter(|root| target.is_declared(bundle, root));
        let mut settings = roots.filter_map(|root| history::settings(target.context.bodies, root.entries.get(bundle)));
        settings.any(|settings| settings.adopt == Adopt::Always || settings.adopt == Adopt::IfNoDiff && is_identical)
    }

    fn record_outcome(&mut self, cluster: &str, op: &Op, outcome: &Outcome) -> Result<(), String> {
        let before = self.dry_run_of.take();
        let (Outcome::Applied(after) | Outcome::Patched(after)) = outcome else { return Ok(()) };
        let writer = match op {
            Op::Apply { manager, dry_run: true, .. } => {
                if before
                    .zip(after.object.as_deref())
                    .is_some_and(|(before, after)| content(&before).eq(content(after)))
                {
                    self.identical.insert((bundle_of(manager).to_owned(), after.uid.clone()));
                }
                None
            }
            Op::Apply { manager, .. } => Some(bundle_of(manager).to_owned()),
            Op::Patch { patch, .. } => owners(patch).pop(),
            _ => None,
        };
        let Some(writer) = writer else { return Ok(()) };
        let labelled: Vec<&String> = after.owners.iter().map(|mark| &mark.bundle).collect();
        if !after.identity.kind.is_shared() && labelled != [&writer] {
            return Err(format!("{} in {cluster} has the owners {labelled:?} after {writer} wrote it", after.identity));
        }
        let writers = self.writers.entry(after.uid.clone()).or_default();
        writers.retain(|one| *one != writer);
        writers.push(writer);
        Ok(())
    }

    fn check_inventory(&self, cluster: &str, bundle: &str, context: &Context<'_>) -> Result<(), String> {
        for (identity, uid, record) in listed(context.ledger(cluster)?, bundle) {
            let mut writers = self.writers.get(uid).into_iter().flatten();
            if record.previous_owner.is_none() && !writers.any(|one| one == bundle || identity.kind.is_shared()) {
                return Err(format!("the inventory of {bundle} in {cluster} lists {identity}, which it never wrote"));
            }
        }
        Ok(())
    }

    /// A bundle that the hub does not know keeps its inventory as it is.
    fn check_settled(&self, cluster: &str, context: &Context<'_>) -> Result<(), String> {
        let Some((ledger, root)) = context.ledgers.get(cluster).and_then(|one| Some((one, one.last()?))) else {
            return Ok(());
        };
        for bundle in root.entries.keys() {
            for (identity, uid, _) in listed(ledger, bundle).filter(|(identity, ..)| !identity.kind.is_shared()) {
                if let Some(owner) = self.owner(uid).filter(|owner| owner != bundle) {
                    return Err(format!("the inventory of {bundle} in {cluster} still lists {identity} of {owner}"));
                }
            }
        }
        Ok(())
    }
}

impl Invariant for OneOwner {
    fn name(&self) -> &'static str {
        "one_owner"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::RequestArrived { op: Op::Apply { dry_run: true, .. }, live, .. } => {
                self.dry_run_of = live.cloned();
            }
            Occurrence::RequestArrived { cluster, op, live: Some(live), .. } => {
                return self.check_request((cluster, op, live), context);
            }
            Occurrence::RequestCompleted { cluster, op, outcome } => return self.record_outcome(cluster, op, outcome),
            Occurrence::ResponseReceived { cluster, outcome: Outcome::Got(Some(live)) } => {
                let first = context.ledger(cluster)?.first_current();
                self.first_read.entry(((*cluster).to_owned(), live.uid.clone())).or_insert(first);
            }
            Occurrence::LedgerLost { cluster } => self.first_read.retain(|(of, _), _| of != cluster),
            Occurrence::Durable { cluster, key, bytes: Some(_) } => {
                return Inventory::bundle_of(key)
                    .map_or(Ok(()), |bundle| self.check_inventory(cluster, bundle, context));
            }
            Occurrence::Applied { after, .. } => self.members = after.clusters().keys().cloned().collect(),
            Occurrence::QuietEnded => {
                return self.members.iter().try_for_each(|cluster| self.check_settled(cluster, context));
            }
            _ => {}
        }
        Ok(())
    }
}

/// The objects whose uid is in a bundle's durable inventory.
fn listed<'a>(ledger: &'a History, bundle: &str) -> impl Iterator<Item = (&'a Identity, &'a str, &'a Tracked)> {
    let objects = ledger.inventories.get(bundle).into_iter().flat_map(|inventory| &inventory.objects);
    objects.filter_map(|(identity, record)| Some((identity, record.uid.as_deref()?, record)))
}

fn metadata<'a>(object: &'a Json, field: &str) -> &'a str {
    object["metadata"][field].as_str().unwrap_or_default()
}

/// Whether the API server refuses the apply, because it was meant for another object or version.
fn fails_precondition(manifest: &Json, live: &Json) -> bool {
    ["uid", "resourceVersion"].iter().any(|field| !["", metadata(live, field)].contains(&metadata(manifest, field)))
}

/// The fields that an adoption compares.
fn content(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten().filter(|(name, _)| *name != "metadata" && *name != "status")
}

/// The bundles among an object's field managers.
fn managing_bundles(object: &Json) -> BTreeSet<String> {
    let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    entries.filter_map(|entry| entry["manager"].as_str()?.strip_prefix("drover/")).map(str::to_owned).collect()
}
