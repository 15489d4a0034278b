//! A change for which the ledger has no room: it gives way to the next one.
//!
//! The hub hears that it was refused, and sends it again from time to time. It stays in memory meanwhile, so that
//! its content need not come again.

use std::collections::BTreeSet;

use proto_model::delta::{Delta, ToHub};
use proto_model::{limits, report};

use super::bundle::{Attempt, Trouble};
use super::store::{Pending, Storing};
use super::{Agent, Effect};
use crate::ledger::pack::Content;
use crate::port::{Failure, Reason};
use crate::session::inbox::Change;

/// A change that was refused. Packs of it may be durable, the root that names them is not.
#[derive(Debug)]
pub(super) struct PutOff {
    change: Change,
    trouble: Trouble,
}

/// Whether a write ended for want of room, and so before its root.
pub(super) fn lacks_room(failure: &Failure) -> bool {
    matches!(failure.reason, Reason::NoRoom | Reason::Quota)
}

impl Storing {
    /// Why the last change has no room.
    pub(super) fn lack_of_room(&self) -> Option<&Trouble> {
        let put_off = self.put_off.as_ref().map(|one| &one.trouble);
        put_off.or_else(|| self.pending.as_ref()?.before.as_ref())
    }

    /// Whether it is the change that had no room.
    pub(super) fn is_put_off(&self, delta: &Delta) -> bool {
        let is_it = |ledger: &crate::ledger::Ledger| ledger.fence == delta.fence && ledger.root() == delta.root;
        self.put_off.as_ref().is_some_and(|one| is_it(&one.change.ledger))
    }
}

impl Agent {
    /// Refuses the change that had no room. What was durable before stays in force.
    pub(super) fn put_off(&mut self, failure: &Failure) {
        let Some(Pending { change, session, before, .. }) = self.store.pending.take() else {
            return;
        };
        let mut trouble =
            Trouble::next(before.as_ref(), Attempt::Apply, failure, &self.cluster_uid, self.now.mono_millis);
        // The hub asks twice, and then after a while.
        trouble.retry_at = self.now.mono_millis + limits::NACK_RETRY_SECS * 500;
        if self.session.as_ref().is_some_and(|current| current.id == session) {
            let (generation, message) = (change.ledger.fence.generation, report::cut(&trouble.message));
            self.out.push(Effect::Send(ToHub::Nack { generation, message }));
        }
        self.store.put_off = Some(PutOff { change, trouble });
        self.dirty.append(&mut self.store.after_change);
        self.speak();
    }

    /// The hub sends it again: it is written again, unless that was tried a moment ago.
    pub(super) fn take_up(&mut self, session: u64) -> Result<(), String> {
        let now = self.now.mono_millis;
        match self.store.put_off.take() {
            Some(one) if one.trouble.retry_at > now => {
                let message = one.trouble.message.clone();
                self.store.put_off = Some(one);
                Err(message)
            }
            Some(PutOff { change, trouble }) => {
                self.store.pending = Some(Pending { before: Some(trouble), ..Pending::new(change, session) });
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// The hub sends another one: what is there of this one goes.
    pub(super) fn give_way(&mut self) {
        let Some(PutOff { change, .. }) = self.store.put_off.take() else {
            return;
        };
        let named: BTreeSet<String> = self.ledger.pack_keys().collect();
        let packs = change.fresh.iter().map(|(name, content)| Content::key(name, &content.digest()));
        self.store.garbage.extend(packs.filter(|key| !named.contains(key)));
    }
}
