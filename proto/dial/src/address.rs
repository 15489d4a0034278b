//! A host and port to connect to.

use std::fmt;
use std::net::IpAddr;

use http::Uri;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Address {
    /// The port defaults to that of the scheme, and the scheme to `https`.
    pub(crate) fn of(uri: &Uri) -> Option<Self> {
        let host = uri.host().filter(|host| !host.is_empty())?;
        // `Uri::port` is also `None` for a port that is not a number.
        let port = match uri.authority()?.as_str().rsplit('@').next()?.strip_prefix(host)?.strip_prefix(':') {
            Some(port) => port.parse().ok()?,
            None if uri.scheme_str() == Some("http") => 80,
            None => 443,
        };
        Some(Self { host: host.trim_matches(['[', ']']).to_owned(), port })
    }

    /// Whether it names this machine, which a proxy would take for the proxy's own.
    pub(crate) fn is_loopback(&self) -> bool {
        match self.host.parse::<IpAddr>() {
            Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
            Err(_) => self.host.trim_end_matches('.').eq_ignore_ascii_case("localhost"),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(formatter, "[{host}]:{port}") } else { write!(formatter, "{host}:{port}") }
    }
}
