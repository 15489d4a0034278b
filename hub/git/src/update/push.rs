//! Updates one ref with Git's receive-pack protocol, which gix does not implement.

use std::io::Write as _;

use gix::ObjectId;
use gix::bstr::ByteSlice as _;
use gix::protocol::transport::Service;
use gix::protocol::transport::client::blocking_io::{ReadlineBufRead, Transport};
use gix::protocol::transport::client::{MessageKind, WriteMode};

use crate::error::{FetchError, STDERR_CHARS_MAX, printable};
use crate::remote::Remote;

/// Size of the hexadecimal length that starts each packet line.
const LENGTH_BYTES: usize = 4;
/// The server's report and messages are truncated to this size.
const REPLY_BYTES_MAX: usize = 64 * 1024;

/// Moves a ref from `old` to `new`. The server refuses if the ref has another value.
pub(super) struct Push<'a> {
    pub(super) name: &'a str,
    /// `None` creates the ref.
    pub(super) old: Option<ObjectId>,
    pub(super) new: ObjectId,
    pub(super) pack: &'a [u8],
}

pub(super) enum Pushed {
    Accepted,
    /// The ref no longer has the old value.
    Stale,
    /// With the server's reason.
    Rejected(String),
}

impl Push<'_> {
    pub(super) fn send(&self, remote: &Remote<'_>, repository: &gix::Repository) -> Result<Pushed, FetchError> {
        let mut transport = remote.push_transport(repository)?;
        self.exchange(&mut *transport).map_err(|error| remote.classify_error(&error))
    }

    fn exchange(&self, transport: &mut dyn Transport) -> gix::Result<Pushed> {
        let mut advertised = transport.handshake(Service::ReceivePack, &[]).map_err(gix::Error::from_error)?;
        let has_sideband = advertised.capabilities.contains("side-band-64k");
        let mut current = None;
        if let Some(refs) = &mut advertised.refs {
            read_lines(refs, |line| {
                if let Some((id, _)) =
                    line.trim_end().split_once_str(" ").filter(|(_, name)| *name == self.name.as_bytes())
                {
                    current = ObjectId::from_hex(id).ok();
                }
            })?;
        }
        drop(advertised);
        if current != self.old {
            return Ok(Pushed::Stale);
        }
        let old = self.old.unwrap_or_else(|| self.new.kind().null());
        let sideband = if has_sideband { " side-band-64k" } else { "" };
        let command = format!("{old} {} {}\0 report-status{sideband}", self.new, self.name);
        let command = format!("{:04x}{command}0000", command.len() + LENGTH_BYTES);
        // This mode sends a Content-Length, which more proxies accept than a chunked body.
        let request = transport.request(WriteMode::OneLfTerminatedLinePerWriteCall, MessageKind::Flush, false);
        let (mut writer, mut reader) = request.map_err(gix::Error::from_error)?.into_parts();
        let written = writer.write_all(&[command.as_bytes(), self.pack].concat()).and_then(|()| writer.flush());
        written.map_err(gix::Error::from_error)?;
        drop(writer);
        let (mut report, mut messages) = (Vec::new(), Vec::new());
        read_lines(&mut reader, |line| match line.split_first() {
            _ if report.len() + messages.len() > REPLY_BYTES_MAX => {}
            Some((1, data)) if has_sideband => report.extend_from_slice(data),
            Some((_, data)) if has_sideband => messages.extend_from_slice(data),
            _ => report.extend([format!("{:04x}", line.len() + LENGTH_BYTES).as_bytes(), line].concat()),
        })?;
        Ok(self.result(&report, &messages))
    }

    fn result(&self, mut report: &[u8], messages: &[u8]) -> Pushed {
        let mut reasons = Vec::new();
        while let Some(length) =
            report.get(..LENGTH_BYTES).and_then(|hex| usize::from_str_radix(&hex.to_str_lossy(), 16).ok())
            && let Some(line) = report.get(LENGTH_BYTES..length)
        {
            let line = line.trim_end().to_str_lossy();
            if line.strip_prefix("ok ") == Some(self.name) {
                return Pushed::Accepted;
            }
            if line != "unpack ok" {
                reasons.push(line.strip_prefix(&format!("ng {} ", self.name)).unwrap_or(&line).to_owned());
            }
            report = &report[length..];
        }
        let messages = messages.to_str_lossy().split_whitespace().collect::<Vec<_>>().join(" ");
        reasons.extend(Some(messages).filter(|text| !text.is_empty()));
        let reason = if reasons.is_empty() { "no status was reported".to_owned() } else { reasons.join(": ") };
        Pushed::Rejected(printable(&reason, STDERR_CHARS_MAX))
    }
}

/// Reads packet lines up to the next flush.
fn read_lines(reader: &mut impl ReadlineBufRead, mut each: impl FnMut(&[u8])) -> gix::Result<()> {
    while let Some(line) = reader.readline() {
        each(line.map_err(gix::Error::from_error)??.as_slice().unwrap_or_default());
    }
    Ok(())
}
