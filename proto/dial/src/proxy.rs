//! HTTP proxies: reads `HTTPS_PROXY` and `NO_PROXY`, and opens tunnels with `CONNECT`.
//!
//! A proxy's URL can contain a password, so no message quotes more of it than the host and port.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, StatusCode, Uri};
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::address::Address;
use crate::error::{Error, Step, root_cause, timed_out};
use crate::tcp;

const CHECK_URL: &str = "write the proxy as http://USER:PASSWORD@HOST:PORT, or add this host to NO_PROXY";
const CHECK_PROXY: &str = "check the proxy's address, or add this host to NO_PROXY";
const CHECK_PASSWORD: &str = "check the user and password in the proxy's URL; only Basic authentication is supported";
const CHECK_RULES: &str = "allow CONNECT to this host and port in the proxy; many allow only port 443";
const CHECK_UPSTREAM: &str = "check that the proxy can resolve and reach this address, or add the host to NO_PROXY";

/// The proxy settings of a process. The default is no proxy.
#[derive(Clone, Default)]
pub struct Proxy {
    url: String,
    no_proxy: String,
}

impl Proxy {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, or their lower-case forms if those are unset or empty.
    #[must_use]
    pub fn from_env() -> Self {
        let read = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(std::env::var_os);
            values.find(|value| !value.is_empty()).unwrap_or_default().to_string_lossy().into_owned()
        };
        Self::new(&read(["HTTPS_PROXY", "https_proxy"]), &read(["NO_PROXY", "no_proxy"]))
    }

    #[must_use]
    pub fn new(url: &str, no_proxy: &str) -> Self {
        Self { url: url.trim().to_owned(), no_proxy: no_proxy.to_owned() }
    }

    /// The proxy to use for a destination, if any. Fails if there is one and its URL is unusable.
    pub fn server_for(&self, destination: &Uri) -> Result<Option<ProxyServer>, Error> {
        if self.url.is_empty() || self.excludes(destination) {
            return Ok(None);
        }
        ProxyServer::new(&self.url, destination).map(Some)
    }

    /// Whether the destination is on loopback or in `NO_PROXY`.
    #[must_use]
    pub fn excludes(&self, destination: &Uri) -> bool {
        let Some(address) = Address::of(destination).filter(|address| !address.is_loopback()) else { return true };
        // Go programs, and so the rest of a cluster, also accept `*` for IP addresses, `*.domain` and `host:port`.
        let port = format!(":{}", address.port);
        let entries = self.no_proxy.split([',', ' ']).map(|entry| {
            let host = entry.strip_suffix(&port).filter(|host| host.starts_with('[') || !host.contains(':'));
            let host = host.unwrap_or(entry);
            let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
            host.strip_prefix("*.").unwrap_or(host)
        });
        let entries: Vec<&str> = entries.collect();
        // The matcher only tells whether it would use its proxy, so any URL will do.
        let matcher = Matcher::builder().all("http://proxy").no(entries.join(",")).build_lossy();
        entries.contains(&"*") || matcher.intercept(destination).is_none()
    }
}

/// A proxy, and the destination to reach through it.
#[derive(Clone, Debug)]
pub struct ProxyServer {
    address: Address,
    uri: Uri,
    /// Marked as sensitive, which hides it from `Debug`.
    authorization: Option<HeaderValue>,
    destination: Address,
}

impl ProxyServer {
    /// Parses `[http://][USER[:PASSWORD]@]HOST[:PORT][/]`. The user and password may be percent-encoded.
    pub fn new(url: &str, destination: &Uri) -> Result<Self, Error> {
        let invalid = |cause: &str| {
            Error::new(destination.authority().map_or("", |one| one.as_str()), Step::Proxy, cause, CHECK_URL)
        };
        let has_scheme = |(scheme, _): &(&str, &str)| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let (scheme, rest) = url.split_once("://").filter(has_scheme).unwrap_or(("http", url));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(invalid(&format!("{scheme}:// proxies are not supported")));
        }
        // Splitting at the last `@` keeps a password with unencoded `@`, `/` or `#` out of the host.
        let (credentials, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let malformed = || invalid("the proxy's URL has no valid host and port");
        let uri: Uri = format!("http://{host}").parse().map_err(|_| malformed())?;
        Ok(Self {
            address: Address::of(&uri).ok_or_else(malformed)?,
            uri,
            authorization: basic_authorization(credentials),
            destination: Address::of(destination)
                .ok_or_else(|| invalid("the destination has no valid host and port"))?,
        })
    }

    /// The proxy's URL, without credentials.
    #[must_use]
    pub fn uri(&self) -> &Uri {
        &self.uri
    }

    /// The value of the `Proxy-Authorization` header.
    #[must_use]
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.authorization.as_ref()
    }

    /// The error for a proxy that cannot be reached or does not speak HTTP.
    #[must_use]
    pub fn unreachable(&self, cause: &str) -> Error {
        Error::new(&self.destination, Step::Proxy, format!("cannot reach proxy {}: {cause}", self.address), CHECK_PROXY)
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) async fn connect(&self, limit: Duration) -> Result<TcpStream, Error> {
        let stream = tcp::connect(&self.address, limit).await.map_err(|error| self.unreachable(&error.cause))?;
        timeout(limit, self.tunnel(stream)).await.map_err(|_| {
            let cause = format!("CONNECT through proxy {} {}", self.address, timed_out(limit));
            Error::new(&self.destination, Step::Proxy, cause, CHECK_UPSTREAM)
        })?
    }

    /// Turns a connection to the proxy into one to the destination. hyper-util's `Tunnel` would drop the status code,
    /// which tells a forbidden port from an unreachable host.
    pub async fn tunnel(&self, stream: TcpStream) -> Result<TcpStream, Error> {
        let broken = |error: hyper::Error| self.unreachable(&root_cause(&error));
        let mut request = Request::connect(self.destination.to_string()).header(HOST, self.destination.to_string());
        if let Some(authorization) = &self.authorization {
            request = request.header(PROXY_AUTHORIZATION, authorization);
        }
        let request = request.body(String::new()).map_err(|error| self.unreachable(&error.to_string()))?;
        let handshake = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(broken)?;
        // The task ends with the upgrade, or when the request or its response is dropped.
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await.map_err(broken)?;
        if !response.status().is_success() {
            return Err(self.refused(response.status()));
        }
        match hyper::upgrade::on(response).await.map_err(broken)?.downcast::<TokioIo<TcpStream>>() {
            Ok(parts) if parts.read_buf.is_empty() => Ok(parts.io.into_inner()),
            // In TLS and HTTP the client speaks first.
            _ => Err(self.unreachable("it sent unexpected data after its response")),
        }
    }

    fn refused(&self, status: StatusCode) -> Error {
        let hint = match status {
            // tinyproxy answers a wrong password with 401.
            StatusCode::PROXY_AUTHENTICATION_REQUIRED | StatusCode::UNAUTHORIZED => CHECK_PASSWORD,
            _ if status.is_server_error() => CHECK_UPSTREAM,
            _ => CHECK_RULES,
        };
        Error::new(&self.destination, Step::Proxy, format!("proxy {} answered {status}", self.address), hint)
    }
}

fn basic_authorization(credentials: &str) -> Option<HeaderValue> {
    if credentials.is_empty() {
        return None;
    }
    let mut plain: Vec<u8> = percent_decode_str(credentials).collect();
    if !credentials.contains(':') {
        plain.push(b':');
    }
    let mut header = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(plain))).ok()?;
    header.set_sensitive(true);
    Some(header)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn server(url: &str, no_proxy: &str, destination: &str) -> Result<Option<ProxyServer>, Error> {
        Proxy::new(url, no_proxy).server_for(&format!("https://{destination}").parse().unwrap())
    }

    #[test]
    fn no_proxy_and_loopback_select_a_direct_connection() {
        for (no_proxy, destination, is_proxied) in [
            ("", "hub.example.com:7443", true),
            ("", "localhost:7443", false),
            ("", "127.0.0.2:7443", false),
            ("", "[::1]:7443", false),
            ("HUB.example.com", "hub.example.com:7443", false),
            ("a, example.com,", "hub.example.com:7443", false),
            (".example.com", "hub.example.com:7443", false),
            ("*.example.com", "hub.example.com:7443", false),
            ("ample.com", "hub.example.com:7443", true),
            ("hub.example.com:7443", "hub.example.com:7443", false),
            ("hub.example.com:443", "hub.example.com:7443", true),
            ("hub.example.com:443", "hub.example.com", false),
            ("192.0.2.1", "192.0.2.1:7443", false),
            ("192.0.2.0/24", "192.0.2.1:7443", false),
            ("192.0.2.0/24", "198.51.100.1:7443", true),
            ("2001:db8::/32", "[2001:db8::1]:7443", false),
            ("2001:db8::7443", "[2001:db8::7443]:7443", false),
            ("[2001:db8::1]:7443", "[2001:db8::1]:7443", false),
            ("[2001:db8::1]:443", "[2001:db8::1]:7443", true),
            ("*", "192.0.2.1:7443", false),
        ] {
            let server = server("proxy:3128", no_proxy, destination).unwrap();
            assert_eq!(server.is_some(), is_proxied, "{destination} with NO_PROXY={no_proxy}");
        }
        assert!(server("", "", "hub.example.com:7443").unwrap().is_none());
        assert!(server("socks5://proxy", "", "localhost:7443").unwrap().is_none());
    }

    #[test]
    fn reads_the_usual_forms_of_a_url() {
        for (url, address, credentials) in [
            ("proxy:3128", "proxy:3128", None),
            (" HTTP://proxy/\n", "proxy:80", None),
            ("http://[2001:db8::1]:3128", "[2001:db8::1]:3128", None),
            ("ann@proxy:3128", "proxy:3128", Some("ann:")),
            ("http://corp%5Cann:p%40ss%3A@proxy:3128/", "proxy:3128", Some("corp\\ann:p@ss:")),
            ("ann:1/p@s://s#@proxy:3128", "proxy:3128", Some("ann:1/p@s://s#")),
        ] {
            let server = server(url, "", "hub:7443").unwrap().unwrap();
            assert_eq!(server.address.to_string(), address);
            let expected = credentials.map(|plain| format!("Basic {}", STANDARD.encode(plain)));
            assert_eq!(server.authorization().map(|header| header.to_str().unwrap()), expected.as_deref());
            assert!(!format!("{server:?}").contains("Basic") && !format!("{server:?}").contains("ann"));
        }
    }

    #[test]
    fn unusable_url_is_reported_without_its_password() {
        for (url, cause) in [
            ("socks5://ann:swordfish@proxy:1080", "socks5:// proxies are not supported"),
            ("https://ann:swordfish@proxy", "https:// proxies are not supported"),
            ("http://ann:swordfish@", "no valid host and port"),
            ("http://ann:swordfish", "no valid host and port"),
            ("http://ann:swordfish@proxy:99999", "no valid host and port"),
        ] {
            let message = server(url, "", "hub:7443").unwrap_err().to_string();
            assert!(message.starts_with("hub:7443: proxy connection failed: ") && message.contains(cause), "{message}");
            assert!(!message.contains("swordfish"), "{message}");
        }
    }
}
