//! Opens the outer connection of a `wss://` address: ordinary HTTPS, and the upgrade to a WebSocket.
//!
//! The outer certificate identifies a load balancer or proxy. The hub is identified by the TLS inside, so whoever ends the
//! outer connection can neither read nor forge the traffic.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder};

use crate::address::Address;
use crate::error::{Error, Step, timed_out};
use crate::known_time::{KnownTimeVerifier, TimeSource};
use crate::tls::{CHECK_CLOCK, certificates};
use crate::tunnel::{self, Tunnel};

/// The variable with the CAs of the outer connection, which replace the system's: a PEM file, or its content.
pub const WEBSOCKET_CA_VAR: &str = "DROVER_WEBSOCKET_CA";

/// Web application firewalls refuse a request without one.
const USER_AGENT: &str = concat!("drover/", env!("CARGO_PKG_VERSION"));

const CHECK_CA: &str = "set DROVER_WEBSOCKET_CA to a PEM file with the CA of the load balancer, or of the proxy that \
                        inspects TLS; it is not the hub's own CA";
const CHECK_NAME: &str = "use a host name that the load balancer's certificate has";
const CHECK_HTTPS: &str = "check that this address serves HTTPS: a load balancer in front of the hub's --websocket \
                           port, or that port itself with --websocket-tls";
const CHECK_ROUTE: &str = "route the path /websocket to the hub's --websocket port, and let load balancers and proxies \
                           pass the headers Upgrade and Connection";
const CHECK_POLICY: &str =
    "ask the owner of the proxy or load balancer to allow WebSockets to this host without a login";
const CHECK_HUB: &str = "check that the hub is running with --websocket, and that the load balancer reaches that port";

pub(crate) async fn open(
    address: &Address,
    socket: TcpStream,
    ca: Option<String>,
    time_source: Option<Arc<dyn TimeSource>>,
    limit: Duration,
) -> Result<Tunnel<TlsStream<TcpStream>>, Error> {
    let failed = |cause: String, hint| Error::new(address, Step::Tls, format!("outer connection: {cause}"), hint);
    // The CAs are read for each connection, so that a rotation needs no restart.
    let connector = tokio::task::spawn_blocking(move || connector(ca.as_deref(), time_source)).await;
    let connector =
        connector.unwrap_or_else(|error| Err(error.to_string())).map_err(|cause| failed(cause, CHECK_CA))?;
    let name = ServerName::try_from(address.host.clone()).map_err(|error| failed(error.to_string(), CHECK_NAME))?;
    let stream = timeout(limit, connector.connect(name, socket)).await;
    let stream = stream.map_err(|_| failed(timed_out(limit), CHECK_HTTPS))?;
    let stream = stream.map_err(|error| failed(error.to_string(), tls_hint(&error)))?;

    let refused = |cause: String, hint| Error::new(address, Step::WebSocket, cause, hint);
    // Some routers do not match a Host header that has the default port.
    let authority = address.to_string();
    let url = format!("wss://{}{}", authority.strip_suffix(":443").unwrap_or(&authority), tunnel::PATH);
    let url = url.parse::<http::Uri>().map_err(|error| refused(error.to_string(), CHECK_NAME))?;
    let request = ClientRequestBuilder::new(url).with_header("User-Agent", USER_AGENT);
    match timeout(limit, tokio_tungstenite::client_async_with_config(request, stream, Some(tunnel::config()))).await {
        Ok(Ok((socket, _))) => Ok(Tunnel::new(socket)),
        Ok(Err(tungstenite::Error::Http(response))) => {
            Err(refused(format!("the server answered {}", response.status()), upgrade_hint(response.status())))
        }
        Ok(Err(error)) => Err(refused(error.to_string(), CHECK_ROUTE)),
        Err(_) => Err(refused(timed_out(limit), CHECK_HUB)),
    }
}

fn connector(ca: Option<&str>, time_source: Option<Arc<dyn TimeSource>>) -> Result<TlsConnector, String> {
    let trusted = match ca {
        None => rustls_native_certs::load_native_certs().certs,
        Some(pem) if pem.contains("-----BEGIN") => {
            certificates(pem).map_err(|_| format!("{WEBSOCKET_CA_VAR} has no valid certificate"))?
        }
        Some(path) => {
            let pem = std::fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))?;
            certificates(&pem).map_err(|_| format!("{path} has no PEM certificate"))?
        }
    };
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(trusted).0 == 0 {
        return Err("no CA certificate is installed".into());
    }
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
    let verifier = verifier.map_err(|error| error.to_string())?;
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    let mut config = builder.with_webpki_verifier(Arc::clone(&verifier)).with_no_client_auth();
    if let Some(source) = time_source {
        config.dangerous().set_certificate_verifier(Arc::new(KnownTimeVerifier { inner: verifier, source }));
    }
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

fn tls_hint(error: &io::Error) -> &'static str {
    use CertificateError::{
        Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext,
    };
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(problem)) => match problem {
            Expired | ExpiredContext { .. } => "renew the load balancer's certificate, or check this machine's clock",
            NotValidYet | NotValidYetContext { .. } => CHECK_CLOCK,
            NotValidForName | NotValidForNameContext { .. } => CHECK_NAME,
            _ => CHECK_CA,
        },
        _ => CHECK_HTTPS,
    }
}

fn upgrade_hint(status: StatusCode) -> &'static str {
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => CHECK_POLICY,
        _ if status.is_server_error() => CHECK_HUB,
        _ => CHECK_ROUTE,
    }
}
