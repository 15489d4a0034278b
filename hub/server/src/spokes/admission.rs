//! Decides whether this replica accepts a spoke's Hello.
//!
//! **Invariant:** revocation is checked at Hello and at each renewal, and expiry on every new stream, because a resumed
//! TLS session skips certificate verification.

use hub_core::state::SessionId;
use hub_core::sync::admission::{self, Admitted, Denied};
use hub_core::sync::blocker::Blocker;
use proto_model::delta::{Hello, Refusal};
use tracing::{error, warn};

use super::SpokeServer;
use super::stream::End;
use crate::identity::Peer;

/// Checks a Hello against Fleet and returns the session to open. `confirmed` must be from when the Hello arrived: while
/// it waits for its turn, its spoke may give up and open a session on another replica.
pub(super) async fn admitted(
    server: &SpokeServer,
    cluster: &str,
    peer: &Peer,
    hello: &Hello,
    confirmed: &[SessionId],
) -> Result<Admitted, End> {
    let state = server.log.state();
    let known = match admission::check_identity(state.fleet(), cluster, peer.key) {
        Ok(known) => known,
        // A follower may not have applied a recent enrollment yet, so only the leader refuses.
        Err(_) if !server.replicas.is_leader() => return Err(End::Redirect),
        Err(refusal) => return Err(End::Refused(refusal)),
    };
    let confirmed = admission::newest_confirmed(known, confirmed);
    let mac = &server.identity.mac;
    match admission::admit(state.fleet(), known, cluster, hello, mac, confirmed) {
        Ok(admitted) => Ok(admitted),
        Err(Denied::Refused(reason)) => Err(End::Refused(reason)),
        // A follower may just be lagging; the leader is not.
        Err(Denied::Ahead) if !server.replicas.is_leader() => Err(End::Redirect),
        Err(Denied::Ahead) => {
            error!(cluster, generation = hello.fence.generation, "a spoke is ahead: {}", Blocker::OldDirectory);
            server.leader.stop_planning().await;
            Err(End::Blocked(Blocker::OldDirectory))
        }
        Err(Denied::Quarantined(reason)) => {
            let refusal = admission::refusal(reason);
            let command = admission::quarantine(known, cluster, reason);
            if let Err(error) = server.leader.command(command).await {
                // The cluster may have been replaced in the meantime.
                warn!(cluster, reason = refusal.message(), %error, "cannot record the quarantine");
                return Err(End::Refused(Refusal::Retry));
            }
            warn!(cluster, reason = refusal.message(), "identity quarantined");
            Err(End::Refused(refusal))
        }
    }
}

/// Records why a spoke cannot send a Hello. It gets no session.
pub(super) fn record_failure(server: &SpokeServer, cluster: &str, peer: &Peer, cause: String) -> End {
    match admission::check_identity(server.log.state().fleet(), cluster, peer.key) {
        Ok(_) if server.status.record_spoke_failure(cluster, cause) => End::Refused(Refusal::Retry),
        Err(refusal) if server.replicas.is_leader() => End::Refused(refusal),
        _ => End::Redirect,
    }
}
