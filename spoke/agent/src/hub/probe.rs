//! Tests whether the spoke could connect to the hub again, without giving up its stream.

use proto_dial::Tls;

use crate::hub::channel;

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
        let mut first_error = None;
        for address in &self.addresses {
            let Err(error) = channel::connect(address, self.tls.clone()).await else { return Ok(()) };
            first_error.get_or_insert_with(|| format!("{address}: {} failed: {}", error.step, error.cause));
        }
        Err(first_error.unwrap_or_default())
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}
