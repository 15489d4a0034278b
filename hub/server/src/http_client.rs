//! Sets up HTTP clients for the servers that Git declarations name.

use std::time::Duration;

use hub_core::source::credentials::Access;
use reqwest::{Certificate, ClientBuilder, Identity, Url, redirect};
use zeroize::Zeroizing;

/// A client for `url` with the CAs and client certificate of `access`. It follows no redirects, which could lead the
/// credentials to a server that nobody declared.
pub(crate) fn builder(url: &Url, access: &Access, timeout_secs: u64) -> reqwest::Result<ClientBuilder> {
    let mut builder = reqwest::Client::builder()
        .user_agent(concat!("drover-hub/", env!("CARGO_PKG_VERSION")))
        .timeout(Duration::from_secs(timeout_secs))
        .redirect(redirect::Policy::none());
    if let Some(pem) = &access.ca_certificates {
        builder = builder.tls_certs_only(Certificate::from_pem_bundle(pem)?);
    } else if url.scheme() == "http" {
        // Plain HTTP must also work on a machine without CA certificates.
        builder = builder.tls_certs_only([]);
    }
    if let Some((certificate, key)) = &access.client_identity {
        builder = builder.identity(Identity::from_pem(&Zeroizing::new([certificate, &b"\n"[..], key].concat()))?);
    }
    if matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")) {
        builder = builder.no_proxy();
    }
    Ok(builder)
}
