//! Whether a spoke that says Hello is served here.

use hub_core::sync::admission::{self, Admitted, Denied};
use proto_model::delta::{Hello, Refusal};
use tracing::{error, warn};

use super::stream::End;
use crate::hub::Hub;
use crate::identity::Peer;

/// Checks a Hello against Fleet; gives the session that it may open.
pub(super) async fn admitted(hub: &Hub, cluster: &str, peer: &Peer, hello: &Hello) -> Result<Admitted, End> {
    let state = hub.state();
    let known = match admission::standing(state.fleet(), cluster, peer.key) {
        Ok(known) => known,
        // Who joined a moment ago may not be known here yet: the leader's word counts.
        Err(_) if !hub.replicas.leads() => return Err(End::Elsewhere),
        Err(refusal) => return Err(End::Refused(refusal)),
    };
    let confirmed = hub.node.confirmed(cluster, known.incarnation);
    let mac = &hub.identity.mac;
    match admission::admit(state.fleet(), known, cluster, hello, mac, confirmed) {
        Ok(admitted) => Ok(admitted),
        Err(Denied::Refused(reason)) => Err(End::Refused(reason)),
        // This replica may only be behind; the leader is not.
        Err(Denied::Ahead) if !hub.replicas.leads() => Err(End::Elsewhere),
        Err(Denied::Ahead) => {
            error!(
                cluster,
                generation = hello.fence.generation,
                "a spoke is ahead of this hub, whose directory is older than the fleet: nothing is \
                 planned any more; stop it, and start it on the newest directory or run `drover-hub recover`"
            );
            hub.leader.stop_planning().await;
            Err(End::Refused(Refusal::ForeignFence))
        }
        Err(Denied::Quarantined(reason)) => {
            let refusal = admission::refusal(reason);
            let command = admission::quarantine(state.fleet(), known, cluster, reason);
            if let Err(error) = hub.leader.command(command).await {
                // It may be about a cluster that was replaced meanwhile.
                warn!(cluster, reason = refusal.message(), %error, "a quarantine is not in the log");
                return Err(End::Refused(Refusal::Retry));
            }
            warn!(cluster, reason = refusal.message(), "identity quarantined");
            Err(End::Refused(refusal))
        }
    }
}
