//! Finds the cause of a request that no replica has served.

use std::time::Duration;

use proto_wire::LEADERLESS;
use proto_wire::status::ListReplicasRequest;

use super::{Transport, status_service};
use crate::context::Context;
use crate::error::Error;

/// How long a replica has to say whether it knows a leader.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

/// The failures of one pass over the addresses.
#[derive(Default)]
pub(super) struct Failures {
    /// One for each address, except the slow ones.
    pub(super) reasons: Vec<String>,
    /// The replicas that took the request, and did not answer in time.
    pub(super) slow: Vec<(String, Transport)>,
    /// The replicas that answered that they cannot serve it.
    pub(super) unavailable: Vec<(String, Transport)>,
}

impl Failures {
    pub(super) async fn into_error(self, context: &Context, limit: Duration) -> Error {
        let reached = [self.slow.as_slice(), &self.unavailable].concat();
        if reached.is_empty() {
            return Error::Unreachable {
                reasons: self.reasons.join("; "),
                context: context.path.display().to_string(),
            };
        }
        if are_leaderless(&reached).await {
            let reasons = self.reasons.into_iter().map(|reason| reason + "\n").collect();
            Error::NoQuorum { addresses: addresses(&reached), reasons }
        } else if self.slow.is_empty() {
            Error::Unavailable(self.reasons.join("; "))
        } else {
            Error::TimedOut { addresses: addresses(&self.slow), limit }
        }
    }
}

fn addresses(replicas: &[(String, Transport)]) -> String {
    Vec::from_iter(replicas.iter().map(|(address, _)| address.as_str())).join(", ")
}

/// A write just waits for a majority, while a read says that there is none.
async fn are_leaderless(replicas: &[(String, Transport)]) -> bool {
    for (_, channel) in replicas {
        // With an index above 0, a leader that is only slow does not count as missing.
        let request = ListReplicasRequest { min_applied_index: 1, ..Default::default() };
        let mut replica = status_service(channel.clone());
        let response = tokio::time::timeout(DIAGNOSIS_TIMEOUT, replica.list_replicas(request)).await;
        if !matches!(response, Ok(Ok(response)) if response.metadata().contains_key(LEADERLESS)) {
            return false;
        }
    }
    true
}
