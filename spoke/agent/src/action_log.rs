//! Logs an audit trail of the spoke's actions: each generation that it accepts, each object that it deletes and each
//! playbook that it runs.

use proto_model::delta::ToHub;
use spoke_core::Effect;
use spoke_core::port::Op;
use tracing::info;

/// Logs an effect that is about to be executed, if it is an acknowledgement, a deletion or a playbook run.
pub(crate) fn write(effect: &Effect) {
    match effect {
        Effect::Send(ToHub::Ack { generation, root }) => info!(generation, %root, "accepted assignments from the hub"),
        Effect::Execute { op, .. } => {
            // Impersonated deletions are logged too.
            let op = if let Op::As(_, op) = op { op } else { op };
            if let Op::Delete { identity, uid, .. } = op {
                info!(object = %identity, uid, "deleting object");
            }
        }
        Effect::RunPlaybook(run) => {
            info!(bundle = run.bundle, playbook = run.playbook, purpose = ?run.purpose, "running a playbook");
        }
        _ => {}
    }
}
