//! Rule 6, on the spoke: a spoke reports Applied only when the last apply of each object in the bundle matches the
//! assignment.

use std::collections::BTreeMap;

use proto_model::delta::ToHub;
use proto_model::{Identity, Sync, object};
use spoke_core::port::{Op, Outcome};

use super::{Context, Invariant, Occurrence, bundle_of};
use crate::bodies::payload;

/// Tracks the last applied content of each object, by cluster and bundle.
#[derive(Debug, Default)]
pub struct AppliedReports {
    applied: BTreeMap<(String, String), BTreeMap<Identity, String>>,
}

impl Invariant for AppliedReports {
    fn name(&self) -> &'static str {
        "applied_reports"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::RequestCompleted {
                cluster,
                op: Op::Apply { manifest, manager, dry_run: false },
                outcome: Outcome::Applied(_),
            } => {
                let Ok(identity) = object::identity(manifest) else { return Ok(()) };
                let key = ((*cluster).to_owned(), bundle_of(manager).to_owned());
                self.applied.entry(key).or_default().insert(identity, payload(manifest));
                Ok(())
            }
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) } if report.sync == Sync::Applied => {
                let Some(variant) = report.variant else { return Ok(()) };
                let ledger = context.ledger(cluster)?;
                let run = ledger.current().iter().find_map(|root| {
                    let all = crate::history::expected(context.bodies, root.entries.get(&report.bundle))?;
                    let is_reported = matches!(
                        root.entries.get(&report.bundle),
                        Some(proto_model::assign::Entry::Run(run))
                            if run.variant == variant && run.variables.digest() == report.variables
                    );
                    is_reported.then_some(all)
                });
                let Some(run) = run else {
                    return Err(format!(
                        "{cluster} reported {} as Applied at variant {variant:?}, which is not in its ledger",
                        report.bundle
                    ));
                };
                let key = ((*cluster).to_owned(), report.bundle.clone());
                let applied = self.applied.get(&key);
                for (identity, wanted) in &*run {
                    let last = applied.and_then(|all| all.get(identity));
                    // A create-only object keeps its original content, which may come from another client.
                    if last != Some(&wanted.text) && !wanted.is_create_only {
                        return Err(format!(
                            "{cluster} reported {} as Applied, but {identity} was last applied as {last:?}, \
                                 not as {}",
                            report.bundle, wanted.text
                        ));
                    }
                }
                Ok(())
            }
            // The cluster was replaced.
            Occurrence::LedgerLost { .. } => Ok(()),
            _ => Ok(()),
        }
    }
}
