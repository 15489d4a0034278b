//! Serves the webhook listener's TLS certificate from files, and reloads it when they change.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use parking_lot::RwLock;
use proto_model::limits;
use rustls::crypto::aws_lc_rs;
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tracing::{info, warn};

use crate::args::TlsFiles;

#[derive(Debug)]
pub(super) struct ReloadingCertificate {
    files: TlsFiles,
    key: RwLock<Arc<CertifiedKey>>,
}

impl ReloadingCertificate {
    pub(super) fn load(files: TlsFiles) -> anyhow::Result<Arc<Self>> {
        let key = RwLock::new(Arc::new(files.read()?));
        Ok(Arc::new(Self { files, key }))
    }

    pub(super) fn config(self: &Arc<Self>) -> anyhow::Result<Arc<ServerConfig>> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .context("TLS for webhooks")?
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(self) as Arc<dyn ResolvesServerCert>);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }

    /// Reloads the files periodically.
    pub(super) async fn keep_current(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(limits::CERTIFICATE_CHECK_SECS)).await;
            let files = self.files.clone();
            match tokio::task::spawn_blocking(move || files.read()).await {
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
            info!(certificate = %self.files.certificate.display(), "reloaded the webhook certificate");
        }
    }
}

impl ResolvesServerCert for ReloadingCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.key.read()))
    }
}

impl TlsFiles {
    fn read(&self) -> anyhow::Result<CertifiedKey> {
        let at = |path: &Path| format!("--hooks-tls {}", path.display());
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
