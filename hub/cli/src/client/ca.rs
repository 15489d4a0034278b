//! Moves a context to the hub's new CA after a rotation.
//!
//! The new CA arrives over a connection that the context's CA has verified, and the private key stays the same.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use proto_model::{Digest, limits};
use proto_wire::access::MoveToCurrentCaRequest;
use proto_wire::access::access_service_client::AccessServiceClient;
use rcgen::{CertificateParams, KeyPair};
use x509_parser::pem::Pem;

use super::{Client, Transport};
use crate::context::{Context, TOKEN_ENV_VAR};
use crate::error::Error;
use crate::output;

impl Client {
    /// Moves to the CA with this digest, unless the context has it already. A failure is only a warning, because the
    /// context works until the overlap ends.
    pub(super) async fn follow_ca(&mut self, channel: Transport, current: Digest) {
        if is_only(&self.context.ca, current) || std::mem::replace(&mut self.has_followed_ca, true) {
            return;
        }
        let path = self.context.path.display().to_string();
        output::write_stderr(&match self.move_context(channel).await {
            Ok(()) => format!("The hub has rotated its CA. Updated {path}; replace any other copies of that file."),
            Err(error) => format!(
                "warning: the hub has rotated its CA, but {path} was not updated: {error:#}\nthe file stops working \
                 when the overlap ends (`drover hub rotate-ca --status`); run `drover whoami` with a writable copy of \
                 it, and use that copy from then on"
            ),
        });
    }

    /// Like [`Self::follow_ca`], after a response that named the CA on a connection that predates it.
    pub async fn follow_rotation(&mut self, current: Digest) {
        let (Some((_, channel)), Ok(header)) = (&self.connection, super::BearerHeader::new(&self.context)) else {
            return;
        };
        Box::pin(self.follow_ca(Transport::new(channel.clone(), header), current)).await;
    }

    async fn move_context(&mut self, channel: Transport) -> Result<()> {
        // The file is read again, because the context in memory may have a token from the environment.
        let mut stored = Context::load(Some(&self.context.path))?;
        let has_certificate = stored.token.is_empty() && !stored.certificate.is_empty();
        ensure!(
            !has_certificate || self.context.token.is_empty(),
            "its certificate cannot be renewed while ${TOKEN_ENV_VAR} is set"
        );
        // Checked first, so that the hub does not count a context as moved that cannot be saved.
        let file = writable(&stored.path)?;
        let signing_request = if has_certificate { signing_request(&stored.key)? } else { String::new() };
        let mut hub = AccessServiceClient::new(channel);
        let response = hub.move_to_current_ca(MoveToCurrentCaRequest { signing_request });
        let response = tokio::time::timeout(Duration::from_secs(limits::CA_MOVE_SECS_MAX), response).await;
        let response = response.map_err(|_| anyhow!("the hub did not answer in time"))?;
        let response = response.map_err(|status| Error::from_status(&status))?.into_inner();
        ensure!(!digests(&response.ca).is_empty(), "the hub sent no CA certificate");
        stored.ca.clone_from(&response.ca);
        if !response.certificate.is_empty() {
            stored.certificate.clone_from(&response.certificate);
        }
        stored.save(&file)?;
        self.context.ca = response.ca;
        if has_certificate {
            self.context.certificate = stored.certificate;
        }
        self.connection = None;
        Ok(())
    }
}

fn digests(pem: &str) -> Vec<Digest> {
    Pem::iter_from_buffer(pem.as_bytes()).map_while(Result::ok).map(|block| Digest::of(&block.contents)).collect()
}

fn is_only(pem: &str, ca: Digest) -> bool {
    digests(pem) == [ca]
}

/// The file behind `path`, if it may be replaced.
fn writable(path: &Path) -> Result<PathBuf> {
    let file = fs::canonicalize(path).context("cannot resolve its path")?;
    ensure!(!fs::metadata(&file).context("cannot read its permissions")?.permissions().readonly(), "it is read-only");
    tempfile::tempfile_in(file.parent().unwrap_or(&file)).context("its directory is not writable")?;
    Ok(file)
}

fn signing_request(key: &str) -> Result<String> {
    let key = KeyPair::from_pem(key).context("cannot read its private key")?;
    let request = CertificateParams::default().serialize_request(&key).and_then(|request| request.pem());
    request.context("cannot create a certificate signing request")
}
