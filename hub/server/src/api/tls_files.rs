//! Serves the TLS certificate of an HTTP listener from files, and reloads it when they change.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use parking_lot::RwLock;
use rustls::crypto::aws_lc_rs;
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::task::spawn_blocking;
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use crate::args::TlsFiles;
use crate::limits;
use crate::runtime::{StopSignal, spawn, stopping};

/// Loads the files that `flag` names, and keeps reloading them until the hub stops. `protocols` are offered by ALPN.
pub(crate) async fn acceptor(
    flag: &'static str,
    files: TlsFiles,
    protocols: &[&str],
    mut stop: StopSignal,
) -> anyhow::Result<TlsAcceptor> {
    let load = move || {
        let key = RwLock::new(Arc::new(files.read(flag)?));
        anyhow::Ok(Arc::new(ReloadingCertificate { flag, files, key }))
    };
    let certificate = spawn_blocking(load).await.context("read a certificate")??;
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
        .context(flag)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::clone(&certificate) as Arc<dyn ResolvesServerCert>);
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    spawn(async move {
        tokio::select! {
            () = certificate.keep_current() => {}
            () = stopping(&mut stop) => {}
        }
    });
    Ok(TlsAcceptor::from(Arc::new(config)))
}

#[derive(Debug)]
struct ReloadingCertificate {
    flag: &'static str,
    files: TlsFiles,
    key: RwLock<Arc<CertifiedKey>>,
}

impl ReloadingCertificate {
    /// Reloads the files periodically.
    async fn keep_current(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(limits::CERTIFICATE_CHECK_SECS)).await;
            let (flag, files) = (self.flag, self.files.clone());
            match spawn_blocking(move || files.read(flag)).await {
                Ok(Ok(read)) => self.replace(read),
                // Keep serving the previous certificate, which may still be valid.
                Ok(Err(error)) => warn!("{error:#}"),
                Err(_) => return,
            }
        }
    }

    fn replace(&self, read: CertifiedKey) {
        let mut key = self.key.write();
        if key.cert != read.cert {
            *key = Arc::new(read);
            info!(certificate = %self.files.certificate.display(), "reloaded the certificate of {}", self.flag);
        }
    }
}

impl ResolvesServerCert for ReloadingCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.key.read()))
    }
}

impl TlsFiles {
    fn read(&self, flag: &str) -> anyhow::Result<CertifiedKey> {
        let at = |path: &Path| format!("{flag} {}", path.display());
        let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_file_iter(&self.certificate)
            .and_then(Iterator::collect)
            .with_context(|| at(&self.certificate))?;
        if chain.is_empty() {
            return Err(anyhow!("{}: the file contains no certificate", at(&self.certificate)));
        }
        let key = PrivateKeyDer::from_pem_file(&self.key).with_context(|| at(&self.key))?;
        CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider()).with_context(|| at(&self.key))
    }
}
