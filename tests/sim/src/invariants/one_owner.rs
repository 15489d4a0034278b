//! Rule 11: an object has one owning bundle per cluster. A bundle applies over an object only if it owns it, or has
//! first recorded the transfer or adoption in its durable inventory. A transfer requires that the previous owner no
//! longer declares the object, and an adoption must be allowed by the bundle's settings. An owner label alone never
//! puts an object in an inventory.

use std::collections::BTreeSet;

use proto_model::Identity;
use proto_model::assign::Entry;
use proto_model::variant::Adopt;
use serde_json::Value as Json;
use spoke_core::ledger::inventory::{Inventory, PreviousOwner};
use spoke_core::port::{Op, Outcome};

use crate::history::{self, History};

use super::last_read::LastRead;
use super::{Context, Invariant, Occurrence, bundle_of, owners, written};

#[derive(Debug, Default)]
pub struct OneOwner {
    /// The uids of all objects that a bundle ever applied. Uids are unique across clusters.
    applied: BTreeSet<String>,
    /// The uids of objects that already matched a bundle's dry run.
    identical: BTreeSet<String>,
    last_read: LastRead,
}

impl OneOwner {
    fn check_request(
        &mut self,
        cluster: &str,
        op: &Op,
        live: &Json,
        foreign_since: Option<u64>,
        context: &Context<'_>,
    ) -> Result<(), String> {
        if let Op::Apply { manifest, dry_run: true, .. } = op {
            let uid = live.pointer("/metadata/uid").and_then(Json::as_str);
            // The manifest omits ignored fields.
            let mut sent = manifest["data"].as_object().into_iter().flatten();
            let is_identical = sent.all(|(key, value)| live["data"][key] == *value);
            self.identical.extend(uid.filter(|_| is_identical).map(str::to_owned));
        }
        let Op::Apply { manager, dry_run: false, .. } = op else { return Ok(()) };
        let Some(identity) = written(op).filter(|identity| !identity.kind.is_shared()) else {
            return Ok(());
        };
        let (bundle, labelled_owners) = (bundle_of(manager), owners(live));
        if labelled_owners.iter().any(|owner| owner == bundle) {
            return Ok(());
        }
        let ledger = context.ledger(cluster)?;
        if let Some(other) = labelled_owners.first() {
            let tracked = ledger.inventories.get(bundle).and_then(|all| all.objects.get(&identity));
            let uid = live.pointer("/metadata/uid").and_then(|uid| uid.as_str());
            let is_taken_over = tracked.is_some_and(|record| {
                record.uid.as_deref() == uid
                    && record.previous_owner == Some(PreviousOwner::Bundle((*other).to_owned()))
            });
            let is_given_up = ledger.current().iter().any(|root| match root.entries.get(other.as_str()) {
                Some(Entry::Remove(_)) => true,
                // The previous owner has no ledger entry because it was renamed.
                None => {
                    let settings = history::settings(context.bodies, root.entries.get(bundle));
                    settings.is_some_and(|settings| settings.replaces.contains(other))
                }
                entry => history::expected(context.bodies, entry).is_some_and(|all| !all.contains_key(&identity)),
            });
            return match is_taken_over && is_given_up {
                true => Ok(()),
                false => Err(format!("{bundle} took {identity} in {cluster} from {other} without a valid transfer")),
            };
        }
        // The bundle may have created the object before its owner labels were removed.
        let uid = live.pointer("/metadata/uid").and_then(Json::as_str).unwrap_or_default();
        let tracked = ledger.inventories.get(bundle).and_then(|all| all.objects.get(&identity));
        let tracked = tracked.filter(|record| record.uid.as_deref() == Some(uid));
        let is_made_by_us = tracked.is_some() && self.applied.contains(uid) || manages(live, manager);
        // Another client may create the object between the read and the apply. Server-side apply has no precondition
        // that prevents this.
        let is_race = self.last_read.may_be_unknown(cluster, &identity, foreign_since, context);
        let is_adopted = tracked.is_some_and(|record| record.previous_owner == Some(PreviousOwner::People));
        if is_made_by_us || is_race && !is_adopted {
            return Ok(());
        }
        if is_adopted && self.may_adopt(uid, bundle, &identity, context, ledger) {
            return Ok(());
        }
        Err(format!("{bundle} applied over the unowned object {identity} in {cluster}"))
    }

    /// Whether a bundle may adopt an object that another client created.
    fn may_adopt(&self, uid: &str, bundle: &str, identity: &Identity, context: &Context<'_>, ledger: &History) -> bool {
        // The settings may have changed between the decision to adopt and the apply, so any root counts.
        let settings = ledger.roots.iter().filter_map(|root| {
            let entry = root.entries.get(bundle);
            let names = history::expected(context.bodies, entry)?.contains_key(identity);
            history::settings(context.bodies, entry).filter(|_| names)
        });
        let is_compared = identity.kind.is("", "ConfigMap") || identity.kind.is("", "Secret");
        let is_identical = !is_compared || self.identical.contains(uid);
        let mut adopts = settings.map(|settings| settings.adopt);
        adopts.any(|adopt| adopt == Adopt::Always || adopt == Adopt::IfNoDiff && is_identical)
    }

    /// Checks that every object in an inventory was applied by a bundle, or is being transferred or adopted.
    fn check_inventory(&self, cluster: &str, bundle: &str, context: &Context<'_>) -> Result<(), String> {
        let inventory = context.ledger(cluster)?.inventories.get(bundle);
        for (identity, record) in inventory.into_iter().flat_map(|all| &all.objects) {
            if let Some(uid) = &record.uid
                && record.previous_owner.is_none()
                && !self.applied.contains(uid)
            {
                return Err(format!(
                    "the inventory of {bundle} in {cluster} lists {identity}, which no bundle ever applied"
                ));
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
        self.last_read.observe(seen, context);
        match seen {
            Occurrence::RequestArrived { cluster, op, live: Some(live), foreign_since } => {
                self.check_request(cluster, op, live, *foreign_since, context)
            }
            Occurrence::RequestCompleted {
                op: Op::Apply { dry_run: false, .. },
                outcome: Outcome::Applied(live),
                ..
            } => {
                self.applied.insert(live.uid.clone());
                Ok(())
            }
            Occurrence::Durable { cluster, key, bytes: Some(_) } => match Inventory::bundle_of(key) {
                Some(bundle) => self.check_inventory(cluster, bundle, context),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

fn manages(live: &Json, manager: &str) -> bool {
    let entries = live.pointer("/metadata/managedFields").and_then(|all| all.as_array());
    let is_manager = |entry: &Json| entry.get("manager").is_some_and(|name| name == manager);
    entries.is_some_and(|all| all.iter().any(is_manager))
}
