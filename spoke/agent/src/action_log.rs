//! What a spoke writes into its log of what it does, for whoever wants to know it afterwards: what it holds from now on,
//! and each object that it deletes.

use proto_model::delta::ToHub;
use spoke_core::Effect;
use spoke_core::port::Op;
use tracing::info;

/// Writes down an effect that is about to be carried out, where it is one of these.
pub(crate) fn write(effect: &Effect) {
    match effect {
        Effect::Send(ToHub::Ack { generation, root }) => info!(generation, %root, "holds what the hub assigned"),
        Effect::Execute { op, .. } => {
            // Whoever it is made as.
            let op = if let Op::As(_, op) = op { op } else { op };
            if let Op::Delete { identity, uid, .. } = op {
                info!(object = %identity, uid, "deletes an object");
            }
        }
        _ => {}
    }
}
