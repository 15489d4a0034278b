//! Builds the kube client with TCP keepalive. A watch can be idle indefinitely, so keepalive is the only way to tell an
//! idle connection from a dead one.

use std::time::Duration;

use http::header::USER_AGENT;
use http::{HeaderValue, Uri};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use k8s_openapi::jiff::Timestamp;
use kube::client::ConfigExt as _;
use kube::{Client, Config, Error};
use proto_dial::ProxyServer;
use tokio::net::TcpStream;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use crate::credential_plugin::{Plugin, capture_output};
use crate::failure::Chain;
use crate::limits;

const USER_AGENT_VALUE: &str = concat!("drover-spoke/", env!("CARGO_PKG_VERSION"));

/// An API server, its credentials and the route to it.
pub(crate) struct Target {
    pub(crate) config: Config,
    pub(crate) proxy: Option<ProxyServer>,
}

/// The client never retries: `spoke_core` knows what a request is for and decides when to retry. A retry here would
/// hold a slot that other requests are waiting for.
pub(crate) fn client(Target { mut config, proxy }: Target) -> Result<Client, Error> {
    // Identifies the spoke in audit logs and managedFields.
    config.headers.push((USER_AGENT, HeaderValue::from_static(USER_AGENT_VALUE)));
    capture_output(&mut config.auth_info);
    let plugin = Plugin::of(&config.auth_info);
    let authorization = config.auth_layer().map_err(|error| match error {
        Error::Auth(error) => Error::Service(plugin.redact(error.into())),
        other => other,
    })?;
    if authorization.is_some() {
        // The layer renews its token, and such a plugin has no certificate for TLS.
        config.auth_info.exec = None;
    }
    // Read before TLS: each use of `config` runs an exec plugin again, and a later run gives a newer certificate.
    let valid_until = certificate_expiry(&config);
    let tcp = tower::service_fn(move |uri| Box::pin(connect(uri, proxy.clone())));
    let mut connector = TimeoutConnector::new(config.rustls_https_connector_with_connector(tcp)?);
    connector.set_connect_timeout(config.connect_timeout);
    let service = ServiceBuilder::new()
        .map_err(move |error: BoxError| plugin.redact(error))
        .layer(config.base_uri_layer())
        .option_layer(authorization)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(legacy::Client::builder(TokioExecutor::new()).build(connector));
    Ok(Client::new(service, config.default_namespace).with_valid_until(valid_until))
}

/// The end of the client certificate, whether it comes from the kubeconfig, a file or an exec plugin.
fn certificate_expiry(config: &Config) -> Option<Timestamp> {
    let key = config.rustls_client_config().ok()?.client_auth_cert_resolver.resolve(&[], &[])?;
    let (_, certificate) = x509_parser::parse_x509_certificate(key.cert.first()?).ok()?;
    Timestamp::from_second(certificate.validity().not_after.timestamp()).ok()
}

async fn connect(uri: Uri, proxy: Option<ProxyServer>) -> Result<TokioIo<TcpStream>, BoxError> {
    let Some(proxy) = proxy else { return Ok(connector().oneshot(uri).await?) };
    let stream = connector().oneshot(proxy.uri().clone()).await;
    let stream = stream.map_err(|error| proxy.unreachable(&Chain(&error).to_string()))?;
    Ok(TokioIo::new(proxy.tunnel(stream.into_inner()).await?))
}

fn connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    // The TLS connector wraps this one.
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_keepalive(Some(Duration::from_secs(limits::API_KEEPALIVE_SECS)));
    connector.set_keepalive_interval(Some(Duration::from_secs(limits::API_KEEPALIVE_INTERVAL_SECS)));
    connector.set_keepalive_retries(Some(limits::API_KEEPALIVES_MAX));
    connector
}
