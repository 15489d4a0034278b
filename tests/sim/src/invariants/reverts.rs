//! The rules of `revertIfCutOff`:
//!
//! - A revert returns to the content and variables from before the trial.
//! - It deletes no protected kind, and no obsolete object that the bundle did not create during the trial. Creations are taken
//!   from the API server's requests, not from the spoke's marks.
//! - Reverted content runs again only under a new attempt.
//! - A change that can still be reverted is not reported as Applied.

use std::collections::BTreeMap;

use proto_model::assign::{Entry, is_protected};
use proto_model::delta::ToHub;
use proto_model::{Identity, Sync};
use spoke_core::ledger::ROOT_KEY;
use spoke_core::ledger::trial::Fallback;
use spoke_core::port::{Op, Outcome};

use super::{Context, Invariant, Occurrence, bundle_of, owners};
use crate::history::{self, History, Root};

#[derive(Debug, Default)]
pub struct Reverts {
    /// Whether the object of the request that is being executed was missing.
    was_absent: bool,
    /// By cluster and uid: the bundle that created the object, and the trials that it may have been in.
    created: BTreeMap<(String, String), (String, Vec<u64>)>,
}

impl Reverts {
    fn allows(
        &self,
        key: &(String, String),
        identity: &Identity,
        bundle: &str,
        root: &Root,
        context: &Context<'_>,
    ) -> bool {
        let Some(trial) = root.trials.get(bundle).filter(|trial| trial.reverted.is_some()) else { return true };
        let is_created = self.created.get(key).is_some_and(|(by, trials)| by == bundle && trials.contains(&trial.id));
        let is_recreated =
            history::expected(context.bodies, root.entries.get(bundle)).is_some_and(|all| all.contains_key(identity));
        !is_protected(&identity.kind) && (is_created || is_recreated)
    }
}

fn check_roots(ledger: &History) -> Result<(), String> {
    let [.., before, after] = &ledger.roots[..] else { return Ok(()) };
    for (bundle, entry) in &after.entries {
        let Some(now) = entry.assignment() else { continue };
        let (ran, trial) = (before.entries.get(bundle).and_then(Entry::assignment), after.trials.get(bundle));
        let earlier = before.trials.get(bundle);
        if let Some((trial, Fallback::Previous(previous))) = trial.map(|trial| (trial, &trial.fallback)) {
            let is_kept = earlier.is_some_and(|earlier| earlier.fallback == trial.fallback);
            if !is_kept && ran != Some(previous) || trial.reverted.is_some() && !now.runs_same_as(previous) {
                return Err(format!("{bundle} does not return to what it ran before {trial:?}"));
            }
        }
        if let Some(undone) = earlier.and_then(|trial| trial.reverted.as_ref()).map(|reverted| &reverted.assigned)
            && now.runs_same_as(undone)
            && now.permit.revert == undone.permit.revert
            && !ran.is_some_and(|ran| ran.runs_same_as(now))
        {
            return Err(format!("{bundle} runs reverted content again without a retry"));
        }
    }
    Ok(())
}

impl Invariant for Reverts {
    fn name(&self) -> &'static str {
        "reverts"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match *seen {
            Occurrence::RequestArrived { cluster, op: Op::Delete { identity, uid, .. }, live: Some(live), .. } => {
                let (key, roots, owners) =
                    ((cluster.to_owned(), uid.clone()), context.ledger(cluster)?.current(), owners(live));
                let is_allowed =
                    |bundle: &String| roots.iter().any(|root| self.allows(&key, identity, bundle, root, context));
                if !roots.is_empty() && !owners.is_empty() && !owners.iter().any(is_allowed) {
                    return Err(format!("{cluster} deleted {identity} in a revert, but it is protected or older"));
                }
            }
            Occurrence::RequestArrived { live, .. } => self.was_absent = live.is_none(),
            Occurrence::RequestCompleted {
                cluster,
                op: Op::Apply { manager, dry_run: false, .. },
                outcome: Outcome::Applied(live),
            } if self.was_absent => {
                let (bundle, roots) = (bundle_of(manager), context.ledger(cluster)?.current());
                let trials = roots.iter().filter_map(|root| Some(root.trials.get(bundle)?.id)).collect();
                self.created.insert((cluster.to_owned(), live.uid.clone()), (bundle.to_owned(), trials));
            }
            Occurrence::Durable { cluster, key, bytes: Some(_) } if key == ROOT_KEY => {
                return check_roots(context.ledger(cluster)?).map_err(|error| format!("in {cluster}, {error}"));
            }
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) } if report.sync == Sync::Applied => {
                let roots = context.ledger(cluster)?.current();
                if !roots.is_empty() && roots.iter().all(|root| root.trials.contains_key(&report.bundle)) {
                    return Err(format!("{cluster} reported {} as Applied before it was confirmed", report.bundle));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
