//! Rule 9: an assignment is durable in the ledger before it is first applied, and the ledger never returns to an older
//! epoch, incarnation or generation.

use proto_model::object;
use spoke_core::ledger::ROOT_KEY;
use spoke_core::port::Op;

use super::{Context, Invariant, Occurrence, bundle_of};
use crate::bodies::payload;

#[derive(Debug, Default)]
pub struct LedgerFirst;

impl Invariant for LedgerFirst {
    fn name(&self) -> &'static str {
        "ledger_first"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::RequestSent { cluster, op: Op::Apply { manifest, manager, dry_run: false } } => {
                let Ok(identity) = object::identity(manifest) else { return Ok(()) };
                let (bundle, wanted) = (bundle_of(manager), payload(manifest));
                if context.ledger(cluster)?.assigns(context.bodies, bundle, &identity, &wanted) {
                    return Ok(());
                }
                Err(format!("{cluster} applied {identity} of {bundle} as {wanted}, which is not in its durable ledger"))
            }
            Occurrence::Durable { cluster, key, bytes: Some(_) } if *key == ROOT_KEY => {
                let roots = &context.ledger(cluster)?.roots;
                let [.., before, after] = &roots[..] else { return Ok(()) };
                let order =
                    |root: &crate::history::Root| (root.fence.epoch, root.fence.incarnation, root.fence.generation);
                // A cluster that left the fleet has an empty ledger and belongs to no hub.
                let has_left = before.entries.is_empty() && after.fence == proto_model::Fence::default();
                if before.fence.hub_id.is_empty()
                    || has_left
                    || before.fence.hub_id == after.fence.hub_id && order(before) <= order(after)
                {
                    return Ok(());
                }
                Err(format!("the ledger fence of {cluster} regressed from {:?} to {:?}", before.fence, after.fence))
            }
            _ => Ok(()),
        }
    }
}
