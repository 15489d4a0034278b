//! Checks that spokes honor object annotations and ignore rules: create-only objects are never updated, objects with
//! reconciliation disabled are never written, and ignored fields keep the values that other clients set.
//!
//! Annotations about deletion are checked in `deletes`.

use std::collections::BTreeMap;

use proto_model::{Identity, annotations, object};
use serde_json::Value as Json;
use spoke_core::port::{Op, Outcome};

use super::last_read::LastRead;
use super::{Context, Invariant, Occurrence, bundle_of, written};
use crate::history;
use crate::world::MANUAL_VALUE;

/// Another client may annotate or edit an object this long before a write without the spoke noticing.
const RACE_MILLIS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct ObjectPolicyHonored {
    /// By cluster: the object whose data the current request must not change.
    ignored: BTreeMap<String, Identity>,
    last_read: LastRead,
}

impl ObjectPolicyHonored {
    fn check_request(
        &mut self,
        cluster: &str,
        op: &Op,
        live: &Json,
        foreign_since: Option<u64>,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let Some(identity) = written(op) else { return Ok(()) };
        let is_race = foreign_since.is_some_and(|at| context.now_millis < at + RACE_MILLIS);
        let is_unseen = self.last_read.may_be_unknown(cluster, &identity, foreign_since, context);
        if is_race || is_unseen && object::annotation(live, annotations::RECONCILE).is_none() {
            return Ok(());
        }
        if object::annotation(live, annotations::RECONCILE) == Some("disabled") {
            return Err(format!("{cluster} sent {op:?} although reconciliation of {identity} is disabled"));
        }
        let Op::Apply { manifest, manager, dry_run: false } = op else { return Ok(()) };
        let is_terminating = live.pointer("/metadata/deletionTimestamp").is_some();
        if object::annotation(manifest, annotations::APPLY) == Some("createOnly") && !is_terminating {
            return Err(format!("{cluster} updated the create-only object {identity}"));
        }
        // The field counts as ignored only if every root that the spoke may act on ignores it.
        let roots = context.ledger(cluster)?.current();
        let ignores = roots.iter().all(|root| {
            let settings = history::settings(context.bodies, root.entries.get(bundle_of(manager)));
            settings.is_some_and(|settings| !settings.ignore.is_empty())
        });
        if ignores && !roots.is_empty() && has_manual_edit(live) {
            self.ignored.insert(cluster.to_owned(), identity);
        }
        Ok(())
    }
}

fn has_manual_edit(object: &Json) -> bool {
    object.pointer("/data/text").is_some_and(|text| text == MANUAL_VALUE)
}

impl Invariant for ObjectPolicyHonored {
    fn name(&self) -> &'static str {
        "object_policy"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        self.last_read.observe(seen, context);
        match seen {
            Occurrence::RequestArrived { cluster, op, live: Some(live), foreign_since } => {
                self.ignored.remove(*cluster);
                self.check_request(cluster, op, live, *foreign_since, context)
            }
            Occurrence::RequestCompleted { cluster, outcome, .. } => {
                let Some(identity) = self.ignored.remove(*cluster) else { return Ok(()) };
                let Outcome::Applied(after) = outcome else { return Ok(()) };
                if after.object.as_deref().is_none_or(has_manual_edit) {
                    return Ok(());
                }
                Err(format!("{cluster} changed /data/text of {identity}, which its bundle ignores"))
            }
            _ => Ok(()),
        }
    }
}
