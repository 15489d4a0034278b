//! Opens gRPC channels to one address of a hub, directly or through a proxy.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use proto_model::token::{WEBSOCKET_SCHEME, websocket_endpoint};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use crate::address::Address;
use crate::error::{Error, Step, root_cause};
use crate::proxy::{Proxy, ProxyServer};
use crate::tls::{CHECK_BACKEND, Tls};
use crate::tunnel::Transport;
use crate::{tcp, websocket};

type Connecting = Pin<Box<dyn Future<Output = Result<TokioIo<TlsStream<Transport>>, Error>> + Send>>;

#[derive(Clone)]
pub struct Dialer {
    pub(crate) address: String,
    tls: Tls,
    timeout: Duration,
    pub(crate) handshake_timeout: Duration,
    proxy: Proxy,
    on_bypass: fn(&Error),
    websocket_ca: Option<String>,
    /// Set once a server has accepted the TCP connection.
    pub(crate) is_accepted: Arc<AtomicBool>,
}

impl Dialer {
    /// Connects directly to `address` (`HOST:PORT` or `wss://HOST[:PORT]`). `timeout` applies to each step.
    #[must_use]
    pub fn new(address: &str, tls: Tls, timeout: Duration) -> Self {
        let address = address.to_owned();
        let websocket_ca = std::env::var(websocket::WEBSOCKET_CA_VAR).ok().filter(|value| !value.trim().is_empty());
        let (proxy, on_bypass) = (Proxy::default(), |_: &Error| {});
        Self {
            address,
            tls,
            timeout,
            handshake_timeout: timeout,
            proxy,
            on_bypass,
            websocket_ca,
            is_accepted: Arc::default(),
        }
    }

    /// Replaces the value of [`WEBSOCKET_CA_VAR`](crate::WEBSOCKET_CA_VAR).
    #[must_use]
    pub fn with_websocket_ca(self, ca: String) -> Self {
        Self { websocket_ca: Some(ca), ..self }
    }

    /// Tries the proxy first, and then a direct connection, because a cluster often sets `HTTPS_PROXY` in every pod
    /// although its hub is internal. `on_bypass` gets the proxy's error if only the direct connection works.
    #[must_use]
    pub fn with_proxy(self, proxy: Proxy, on_bypass: fn(&Error)) -> Self {
        Self { proxy, on_bypass, ..self }
    }

    #[must_use]
    pub fn with_handshake_timeout(self, handshake_timeout: Duration) -> Self {
        Self { handshake_timeout, ..self }
    }

    /// `configure` sets HTTP/2 options, such as pings and windows.
    pub async fn connect(self, configure: impl FnOnce(Endpoint) -> Endpoint) -> Result<Channel, Error> {
        let (endpoint, address) = (self.endpoint(configure)?, self.address.clone());
        Box::pin(endpoint.connect_with_connector(tower::service_fn(self.connector()))).await.map_err(|error| {
            let found = Error::find(&error).cloned();
            found.unwrap_or_else(|| Error::new(address, Step::Tls, root_cause(&error), CHECK_BACKEND))
        })
    }

    /// Connects at the first call, and again after a failure. A failed call's status has the [`Error`] as its message.
    pub fn connect_lazy(self, configure: impl FnOnce(Endpoint) -> Endpoint) -> Result<Channel, Error> {
        Ok(self.endpoint(configure)?.connect_with_connector_lazy(tower::service_fn(self.connector())))
    }

    /// The scheme is `http` because tonic would add its own TLS for `https`.
    fn endpoint(&self, configure: impl FnOnce(Endpoint) -> Endpoint) -> Result<Endpoint, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.authority()?));
        let endpoint = configure(endpoint.map_err(|_| self.invalid_address())?);
        Ok(match self.tls.keepalive {
            Some(interval) => endpoint.http2_keep_alive_interval(interval),
            None => endpoint,
        })
    }

    fn is_websocket(&self) -> bool {
        self.address.starts_with(WEBSOCKET_SCHEME)
    }

    /// The host and port to connect to.
    fn authority(&self) -> Result<String, Error> {
        let authority =
            if self.is_websocket() { websocket_endpoint(&self.address) } else { Some(self.address.clone()) };
        authority.ok_or_else(|| self.invalid_address())
    }

    fn invalid_address(&self) -> Error {
        Error::new(&self.address, Step::Dns, "the address is not valid", "write it as HOST:PORT or wss://HOST[:PORT]")
    }

    fn connector(self) -> impl FnMut(Uri) -> Connecting + Send + 'static {
        move |_| -> Connecting {
            let dialer = self.clone();
            Box::pin(async move {
                let named = |error| match dialer.is_websocket() {
                    true => Error { address: dialer.address.clone(), ..error },
                    false => error,
                };
                dialer.open().await.map(TokioIo::new).map_err(named)
            })
        }
    }

    async fn open(&self) -> Result<TlsStream<Transport>, Error> {
        let uri: Uri = format!("https://{}", self.authority()?).parse().map_err(|_| self.invalid_address())?;
        let address = Address::of(&uri).ok_or_else(|| self.invalid_address())?;
        let proxied = match self.proxy.server_for(&uri) {
            Ok(None) => return self.open_directly(&address).await,
            Ok(Some(server)) => self.open_through(&server, &address).await,
            Err(error) => Err(error),
        };
        let Err(mut error) = proxied else { return proxied };
        match self.open_directly(&address).await {
            Ok(stream) => {
                (self.on_bypass)(&error);
                Ok(stream)
            }
            Err(direct) => {
                error.cause = format!("{} (and without the proxy, {}: {})", error.cause, direct.step, direct.cause);
                Err(error)
            }
        }
    }

    async fn open_directly(&self, address: &Address) -> Result<TlsStream<Transport>, Error> {
        self.handshake(address, tcp::connect(address, self.timeout).await?).await
    }

    async fn open_through(&self, server: &ProxyServer, address: &Address) -> Result<TlsStream<Transport>, Error> {
        let stream = self.handshake(address, server.connect(self.timeout).await?).await;
        stream.map_err(|error| Error { cause: format!("{} through proxy {}", error.cause, server.address()), ..error })
    }

    async fn handshake(&self, address: &Address, socket: TcpStream) -> Result<TlsStream<Transport>, Error> {
        self.is_accepted.store(true, Ordering::Relaxed);
        let limit = self.handshake_timeout;
        let transport: Transport = match self.is_websocket() {
            true => {
                let (ca, time_source) = (self.websocket_ca.clone(), self.tls.time_source.clone());
                Box::new(Box::pin(websocket::open(address, socket, ca, time_source, limit)).await?)
            }
            false => Box::new(socket),
        };
        self.tls.handshake(address, transport, limit).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::Digest;
    use tokio::net::{TcpListener, TcpSocket};
    use tower::ServiceExt as _;

    use super::*;
    use crate::Trust;

    fn dialer(address: &str) -> Dialer {
        Dialer::new(address, Tls::new(Trust::Digest(Digest::of(b"ca")), None).unwrap(), Duration::from_secs(60))
    }

    #[tokio::test]
    async fn error_survives_a_lazy_channel_and_its_status() {
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = refusing.local_addr().unwrap().to_string();
        let channel = dialer(&address).connect_lazy(|endpoint| endpoint).unwrap();
        let error = channel.oneshot(http::Request::new(tonic::body::Body::empty())).await.unwrap_err();
        let status = tonic::Status::from_error(error.into());
        assert_eq!(status.code(), tonic::Code::Unavailable);
        assert_eq!(Error::find(&status).map(|error| (error.step, &error.address)), Some((Step::Tcp, &address)));
        assert_eq!(Step::in_message(status.message()), Some(Step::Tcp));
    }

    #[tokio::test]
    async fn silent_server_fails_the_handshake() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialer = dialer(&silent.local_addr().unwrap().to_string()).with_handshake_timeout(Duration::from_secs(1));
        let error = dialer.connect(|endpoint| endpoint).await.unwrap_err();
        assert_eq!((error.step, error.cause.as_str()), (Step::Tls, "timed out after 1s"));
    }

    #[tokio::test]
    async fn malformed_address_is_reported() {
        for address in ["", "a b:1", "127.0.0.1:port", "wss://", "wss://127.0.0.1/path", "wss://user@127.0.0.1"] {
            let error = dialer(address).connect(|endpoint| endpoint).await.unwrap_err();
            assert_eq!(error.cause, "the address is not valid", "{address}");
        }
    }
}
