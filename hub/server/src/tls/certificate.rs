//! Builds the rustls configuration and renews the hub's server certificate without dropping connections.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs;
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use tracing::{error, info};

use crate::identity::{Authority, Error};
use crate::limits;

/// Most of the lifetime is always left, so that a spoke whose clock is days ahead accepts the certificate.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(limits::SERVER_CERTIFICATE_RENEWAL_SECS);

/// The server certificate. It exists only in memory.
#[derive(Debug)]
pub struct Certificate {
    key: RwLock<Arc<CertifiedKey>>,
}

impl Certificate {
    /// Issues the first certificate and returns it with its renewal time.
    pub fn make(authority: &Authority, hosts: &[String], now: SystemTime) -> Result<(Arc<Self>, SystemTime), Error> {
        let issued = authority.server(hosts, now)?;
        let renew_at = renew_at(now, issued.not_after);
        Ok((Arc::new(Self { key: RwLock::new(issued.key) }), renew_at))
    }

    /// Issues a certificate for future connections and returns the next renewal time.
    pub fn renew(&self, authority: &Authority, hosts: &[String], now: SystemTime) -> Result<SystemTime, Error> {
        let issued = authority.server(hosts, now)?;
        *self.key.write() = issued.key;
        Ok(renew_at(now, issued.not_after))
    }

    /// Renews the certificate whenever it is due.
    pub async fn keep_current(
        self: Arc<Self>,
        authority: Arc<Authority>,
        hosts: Vec<String>,
        mut renew_at: SystemTime,
    ) {
        loop {
            // Check often: a timer of several days would not count time during which the machine was suspended.
            tokio::time::sleep(Duration::from_secs(limits::CERTIFICATE_CHECK_SECS)).await;
            let now = SystemTime::now();
            // A longer wait means that the certificate is from a clock that was ahead, and is not valid yet.
            if renew_at.duration_since(now).is_ok_and(|wait| wait <= RENEWAL_INTERVAL) {
                continue;
            }
            match self.renew(&authority, &hosts, now) {
                Ok(next) => {
                    renew_at = next;
                    info!("renewed the server certificate");
                }
                Err(error) => error!(%error, "cannot renew the server certificate"),
            }
        }
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.key.read()))
    }
}

/// TLS 1.3 and HTTP/2. A client certificate from this hub's CA is optional here, because joining needs none; each call
/// is authorized separately.
pub fn config(authority: &Authority, certificate: Arc<Certificate>) -> Result<Arc<ServerConfig>, Error> {
    let tls = |error: String| Error::Tls(error);
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    for root in authority.roots() {
        roots.add(root.clone()).map_err(|error| tls(error.to_string()))?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider))
        .allow_unauthenticated()
        .build()
        .map_err(|error| tls(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| tls(error.to_string()))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(certificate);
    config.alpn_protocols = vec![b"h2".to_vec()];
    // A resumed handshake costs half as much as a full one, which matters when the whole fleet reconnects.
    config.ticketer = aws_lc_rs::Ticketer::new().map_err(|error| tls(error.to_string()))?;
    config.send_tls13_tickets = 1;
    Ok(Arc::new(config))
}

fn renew_at(now: SystemTime, not_after: SystemTime) -> SystemTime {
    now + RENEWAL_INTERVAL.min(not_after.duration_since(now).unwrap_or_default() * 2 / 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn six_days_are_left_at_renewal_and_a_short_lifetime_is_renewed_in_time() {
        let hour = |hours: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(hours * 3_600);
        let not_after = hour(0) + Duration::from_secs(limits::SERVER_CERTIFICATE_SECS);
        assert_eq!(renew_at(hour(0), not_after) + Duration::from_secs(6 * 86_400), not_after);
        assert_eq!(renew_at(hour(0), hour(3)), hour(2));
    }
}
