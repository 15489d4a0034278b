//! Opens gRPC channels to a hub replica: HTTP/2 over TLS, with small flow-control windows and keepalive pings.

use std::collections::BTreeSet;
use std::error::Error as StdError;
use std::time::Duration;

use proto_dial::{Dialer, Proxy, Tls};
use rustls::AlertDescription;
use tonic::transport::{Channel, Endpoint};
use tracing::warn;

use crate::limits;

/// Sets a spoke's HTTP/2 windows and pings.
#[must_use]
pub fn configure_channel(endpoint: Endpoint) -> Endpoint {
    let ping_millis = rand::random_range(limits::SYNC_PING_SECS_MIN * 1000..limits::SYNC_PING_SECS_MAX * 1000);
    endpoint
        .initial_stream_window_size(limits::SYNC_WINDOW_BYTES)
        .initial_connection_window_size(limits::SYNC_CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(Duration::from_millis(ping_millis))
        .keep_alive_timeout(Duration::from_secs(limits::SYNC_PING_TIMEOUT_SECS))
        .keep_alive_while_idle(true)
}

/// The addresses of one attempt to reach the hub, which may need several connections.
#[derive(Debug)]
pub(crate) struct Candidates {
    /// The address that the last result is about. The next connection prefers it.
    pub(super) current: String,
    others: Vec<String>,
    /// The other addresses that failed during the last connection.
    pub(super) failures: Vec<(String, proto_dial::Error)>,
}

impl Candidates {
    pub(super) fn new(current: String, fallbacks: impl IntoIterator<Item = String>) -> Self {
        let mut seen = BTreeSet::from([current.clone()]);
        let others = fallbacks.into_iter().filter(|address| seen.insert(address.clone())).collect();
        Self { current, others, failures: Vec::new() }
    }

    pub(super) fn count(&self) -> usize {
        1 + self.others.len()
    }

    /// Connects to whichever address answers first.
    pub(super) async fn connect(&mut self, tls: Tls) -> Result<Channel, proto_dial::Error> {
        let on_bypass = |error: &proto_dial::Error| warn!("connected to the hub without the proxy: {error}");
        let timeout = Duration::from_secs(limits::CONNECT_SECS_MAX);
        let dialer =
            |address: &String| Dialer::new(address, tls.clone(), timeout).with_proxy(Proxy::from_env(), on_bypass);
        let dialers = std::iter::once(&self.current).chain(&self.others).map(dialer).collect();
        let race = Box::pin(proto_dial::race(dialers, configure_channel)).await;
        self.failures = race.failures;
        // Without a winner every address has failed, and `current` is listed first.
        let (winner, channel) = race.winner.ok_or_else(|| self.failures.remove(0).1)?;
        if let Some(other) = self.others.iter_mut().find(|other| **other == winner) {
            std::mem::swap(other, &mut self.current);
        }
        Ok(channel)
    }
}

/// Formats an error and all its causes on one line.
pub(crate) fn chain(error: &(dyn StdError + 'static)) -> String {
    let mut text = error.to_string();
    for cause in causes(error).skip(1) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

/// Whether the hub rejected the TLS handshake because our certificate has expired by the hub's clock.
pub(crate) fn is_expired(error: &(dyn StdError + 'static)) -> bool {
    // TLS 1.3 sends this alert after the handshake, so it arrives through h2, which keeps only the text of an I/O error.
    chain(error).contains(&rustls::Error::AlertReceived(AlertDescription::CertificateExpired).to_string())
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    let mut next = Some(error);
    std::iter::from_fn(move || {
        let current = next?;
        next = current.source();
        Some(current)
    })
}
