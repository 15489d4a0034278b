//! A Git transport that keeps gix from requesting two protocol features. gix has no option for either.
//!
//! - `thin-pack`: gix-pack 0.77 miscalculates delta offsets in some valid thin packs, and the server sends the same
//!   pack on every retry.
//! - `deepen-relative`: in protocol v0 gix requests it whenever the server offers it. That makes every depth relative,
//!   so a first fetch of one commit downloads the whole history.

use std::any::Any;
use std::borrow::Cow;
use std::io::{self, Write};

use gix::bstr::BStr;
use gix::protocol::transport::client::blocking_io::{RequestWriter, SetServiceResponse, Transport, connect};
use gix::protocol::transport::client::{Capabilities, Error, MessageKind, TransportWithoutIO, WriteMode};
use gix::protocol::transport::{Protocol, Service};
use gix::remote::Direction;
use gix::sec::identity::Credentials;

/// Removed from the server's advertisement in protocols v0 and v1.
const HIDDEN_CAPABILITIES: [&str; 2] = ["thin-pack", "deepen-relative"];
/// Removed from requests in protocol v2, where the feature is not advertised.
const THIN_PACK_LINE: &[u8] = b"000ethin-pack\n";
/// Size of the hexadecimal length that starts each packet line.
const LENGTH_BYTES: usize = 4;

pub(crate) struct FilteredTransport(Box<dyn Transport + Send>);

impl FilteredTransport {
    pub(crate) fn connect(remote: &gix::Remote<'_>) -> gix::Result<Self> {
        let (url, version) = remote.sanitized_url_and_version(Direction::Fetch)?;
        let ssh = remote.repo().ssh_connect_options()?;
        connect::connect(url, connect::Options { version, ssh, trace: false }).map(Self)
    }
}

impl Transport for FilteredTransport {
    fn handshake<'a>(
        &mut self,
        service: Service,
        parameters: &'a [(&'a str, Option<&'a str>)],
    ) -> Result<SetServiceResponse<'_>, Error> {
        let mut response = self.0.handshake(service, parameters)?;
        if response.actual_protocol != Protocol::V2
            && let Some(filtered) = filter_capabilities(&response.capabilities)
        {
            response.capabilities = filtered;
        }
        Ok(response)
    }

    fn request(&mut self, mode: WriteMode, last: MessageKind, trace: bool) -> Result<RequestWriter<'_>, Error> {
        let (inner, reader) = self.0.request(mode, last, trace)?.into_parts();
        Ok(RequestWriter::new_from_bufread(RequestFilter { inner, pending: Vec::new() }, reader, mode, last, trace))
    }
}

impl TransportWithoutIO for FilteredTransport {
    fn set_credentials(&mut self, credentials: Credentials) -> Result<(), Error> {
        self.0.set_credentials(credentials)
    }

    fn to_url(&self) -> Cow<'_, BStr> {
        self.0.to_url()
    }

    fn supported_protocol_versions(&self) -> &[Protocol] {
        self.0.supported_protocol_versions()
    }

    fn connection_persists_across_multiple_requests(&self) -> bool {
        self.0.connection_persists_across_multiple_requests()
    }

    fn configure(&mut self, config: &dyn Any) -> gix::Result<()> {
        self.0.configure(config)
    }
}

/// Returns `None` if no capability remains. gix rejects such a server later.
fn filter_capabilities(advertised: &Capabilities) -> Option<Capabilities> {
    let kept: Vec<String> = advertised
        .iter()
        .filter(|capability| !HIDDEN_CAPABILITIES.iter().any(|hidden| capability.name() == *hidden))
        .map(|capability| match capability.value() {
            Some(value) => format!("{}={value}", capability.name()),
            None => capability.name().to_string(),
        })
        .collect();
    Capabilities::from_bytes(format!("\0{}", kept.join(" ")).as_bytes()).ok().map(|(filtered, _)| filtered)
}

/// Forwards every packet line except [`THIN_PACK_LINE`].
struct RequestFilter<W> {
    inner: W,
    /// gix writes each line in several pieces.
    pending: Vec<u8>,
}

impl<W: Write> Write for RequestFilter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.pending.extend_from_slice(bytes);
        while let Some(prefix) = self.pending.get(..LENGTH_BYTES) {
            let length = usize::from_str_radix(&String::from_utf8_lossy(prefix), 16).map_err(io::Error::other)?;
            // Flush (0000) and delimiter (0001) packets consist of the prefix only.
            let length = length.max(LENGTH_BYTES);
            let Some(line) = self.pending.get(..length) else { break };
            if line != THIN_PACK_LINE {
                self.inner.write_all(line)?;
            }
            self.pending.drain(..length);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
