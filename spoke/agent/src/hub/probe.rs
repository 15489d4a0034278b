//! Tests whether the spoke could connect to the hub again, without giving up its stream.

use proto_dial::Tls;

use crate::hub::channel::Candidates;

/// How the current stream was opened.
#[derive(Clone)]
pub(crate) struct Route {
    /// The stream's own address comes first.
    pub(super) addresses: Vec<String>,
    pub(super) tls: Tls,
}

impl Route {
    /// Takes the steps of a reconnect up to the TLS handshake, which only the hub can complete. Any replica will do.
    pub(super) async fn probe(self) -> Result<(), String> {
        let own = self.addresses.first().cloned().unwrap_or_default();
        let connected = Candidates::new(own.clone(), self.addresses).connect(self.tls).await;
        connected.map(drop).map_err(|error| format!("{own}: {} failed: {}", error.step, error.cause))
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}
