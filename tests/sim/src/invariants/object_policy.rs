//! Checks that spokes honor object annotations and ignore rules: create-only objects are never updated, objects with
//! reconciliation disabled are never written, and ignored fields keep the values that other clients set.
//!
//! Annotations about deletion are checked in `deletes`.

use std::collections::BTreeMap;

use proto_model::{Identity, annotations, object};
use serde_json::Value as Json;
use spoke_core::port::{Op, Outcome};

use super::last_read::Looked;
use super::{Context, Invariant, Seen, bundle_of, written};
use crate::history;
use crate::world::BY_HAND;

/// Another client may annotate or edit an object this long before a write without the spoke noticing.
const RACE_MILLIS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct Asked {
    /// By cluster: the object whose data the current request must not change.
    left_alone: BTreeMap<String, Identity>,
    looked: Looked,
}

impl Asked {
    fn reached(
        &mut self,
        cluster: &str,
        op: &Op,
        live: &Json,
        foreign_since: Option<u64>,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let Some(identity) = written(op) else { return Ok(()) };
        let is_race = foreign_since.is_some_and(|at| context.now_millis < at + RACE_MILLIS);
        let is_unseen = self.looked.may_be_unknown(cluster, &identity, foreign_since, context);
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
        if ignores && !roots.is_empty() && is_by_hand(live) {
            self.left_alone.insert(cluster.to_owned(), identity);
        }
        Ok(())
    }
}

fn is_by_hand(object: &Json) -> bool {
    object.pointer("/data/text").is_some_and(|text| text == BY_HAND)
}

impl Invariant for Asked {
    fn name(&self) -> &'static str {
        "object_policy"
    }

    fn see(&mut self, seen: &Seen<'_>, context: &Context<'_>) -> Result<(), String> {
        self.looked.see(seen, context);
        match seen {
            Seen::Reached { cluster, op, live: Some(live), foreign_since } => {
                self.left_alone.remove(*cluster);
                self.reached(cluster, op, live, *foreign_since, context)
            }
            Seen::Happened { cluster, outcome, .. } => {
                let Some(identity) = self.left_alone.remove(*cluster) else { return Ok(()) };
                let Outcome::Applied(after) = outcome else { return Ok(()) };
                if after.object.as_deref().is_none_or(is_by_hand) {
                    return Ok(());
                }
                Err(format!("{cluster} changed /data/text of {identity}, which its bundle ignores"))
            }
            _ => Ok(()),
        }
    }
}
