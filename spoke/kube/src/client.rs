//! Builds the kube client with TCP keepalive. A watch can be idle indefinitely, so keepalive is the only way to tell an
//! idle connection from a dead one.

use std::time::Duration;

use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use kube::client::ConfigExt as _;
use kube::{Client, Config, Error};
use proto_model::limits;
use tower::{BoxError, ServiceBuilder};

/// The client never retries: `spoke_core` knows what a request is for and decides when to retry. A retry here would
/// hold a slot that other requests are waiting for.
pub(crate) fn client(config: Config) -> Result<Client, Error> {
    if let Some(proxy_url) = &config.proxy_url {
        return Err(Error::ProxyProtocolUnsupported { proxy_url: Box::new(proxy_url.clone()) });
    }
    let mut connector = TimeoutConnector::new(config.rustls_https_connector_with_connector(connector())?);
    connector.set_connect_timeout(config.connect_timeout);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(legacy::Client::builder(TokioExecutor::new()).build(connector));
    Ok(Client::new(service, config.default_namespace))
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
