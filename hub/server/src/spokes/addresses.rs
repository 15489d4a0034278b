//! Tells connected spokes when the replicas' addresses change, on their open streams.

use std::sync::atomic::Ordering;
use std::time::Duration;

use proto_model::Digest;

use super::SpokeServer;
use super::wakes::WAKES_PER_TURN;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Spreads 50,000 streams over about four seconds.
const TURN_INTERVAL: Duration = Duration::from_millis(10);

pub(super) fn digest(addresses: &[String]) -> Digest {
    Digest::of_parts(addresses.iter().map(String::as_bytes))
}

/// Never returns.
pub(super) async fn announce_changes(server: &SpokeServer) {
    let mut announced = Vec::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = server.replicas.addresses();
        if current == announced {
            continue;
        }
        announced = current;
        let streams = server.registry.sample(usize::MAX);
        for turn in streams.chunks(WAKES_PER_TURN) {
            for (_, stream) in turn {
                stream.must_check_addresses.store(true, Ordering::Release);
                stream.changed.notify_one();
            }
            tokio::time::sleep(TURN_INTERVAL).await;
        }
    }
}
