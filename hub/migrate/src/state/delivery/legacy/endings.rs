//! Recovers who rolled back or superseded a rollout that was stored below level 12. Only the audit log has that, as sentences.
//!
//! The rise to level 12 stores what it finds here, and nothing reads the audit log afterwards.

use std::sync::Arc;

use imbl::Vector;

use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Attribution, State};
use crate::state::{Audit, Bundle, RolloutRecord};

/// Completes the records of a bundle, which are oldest first, as far as the log reaches back.
pub(in crate::state) fn read_endings(audit: &Vector<Audit>, name: &str, records: &mut [RolloutRecord]) {
    let mut previous_end = 0;
    for record in records {
        if record.is_rollback {
            let start = record.waves.first().map_or(u64::MAX, |wave| wave.began_unix_millis);
            let prefix = format!("rolled {name} back to release ");
            let mut lines = audit.iter().filter(|line| (previous_end..=start).contains(&line.at_unix_millis));
            let line = lines.find(|line| line.action.starts_with(&prefix));
            record.requested_by =
                line.map(|line| Attribution { actor: line.actor.clone(), reason: line.reason.clone() });
        }
        if matches!(record.state, State::Aborted(_)) {
            let prefix = format!("superseded the rollout of {name}: number {},", record.number);
            record.is_superseded = audit.iter().any(|line| line.action.starts_with(&prefix));
        }
        previous_end = record.ended_unix_millis;
    }
}

pub(super) fn seed_endings(handler: &DeliveryHandler<'_>, audit: &Vector<Audit>, name: &str, bundle: &mut Bundle) {
    let mut records = handler.view().rollout_records(bundle);
    read_endings(audit, name, &mut records);
    if let Some((rollout, own)) = bundle.rollout.as_mut().and_then(|rollout| Some((rollout, records.pop()?))) {
        let rollout = Arc::make_mut(rollout);
        (rollout.requested_by, rollout.is_superseded) = (own.requested_by, own.is_superseded);
    }
    bundle.past.rollouts = records.into();
}
