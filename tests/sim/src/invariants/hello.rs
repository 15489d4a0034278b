//! Rules 5 and 9: a Hello carries the fence and root of the durable ledger, never of a write that is still pending.

use proto_model::delta::ToHub;

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Hello;

impl Invariant for Hello {
    fn name(&self) -> &'static str {
        "hello"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        let Occurrence::SpokeSent { cluster, message: ToHub::Hello(hello) } = seen else { return Ok(()) };
        // A spoke with an empty or damaged ledger sends an empty fence.
        if hello.fence.hub_id.is_empty() {
            return Ok(());
        }
        let ledger = context.ledger(cluster)?;
        let is_held = |root: &crate::history::Root| root.fence == hello.fence && root.root == hello.root;
        if ledger.current().iter().any(is_held) {
            return Ok(());
        }
        Err(format!(
            "{cluster} sent a Hello with fence {:?} and root {:?}, but its ledger has {:?}",
            hello.fence,
            hello.root,
            ledger.last().map(|root| (&root.fence, root.root))
        ))
    }
}
