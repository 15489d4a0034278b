//! Sends Git webhooks over raw sockets, so that tests can also send malformed requests.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context as _, Result};
use aws_lc_rs::hmac;
use serde_json::{Value as Json, json};

use crate::STEP_TIMEOUT;
use crate::hub::Hub;

/// HTTP status and body.
pub type HookResponse = (u16, Json);

/// A push payload in the GitHub and Gitea format.
#[must_use]
pub fn push_payload(url: &str, branch: &str) -> String {
    json!({"ref": format!("refs/heads/{branch}"), "repository": {"clone_url": url, "default_branch": "main"}})
        .to_string()
}

/// GitHub-style event and signature headers.
#[must_use]
pub fn signed_headers(secret: &str, event: &str, body: &str) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), body.as_bytes());
    format!("X-GitHub-Event: {event}\r\nX-Hub-Signature-256: sha256={}\r\n", hex::encode(tag))
}

/// Reads a listen address from the hub's ready message.
pub fn address(hub: &Hub, listener: &str) -> Result<SocketAddr> {
    let log = hub.fleet.hub_log();
    let line = log.lines().find(|line| line.contains("\"ready\":true")).context("the hub is not ready")?;
    let ready: Json = serde_json::from_str(line)?;
    Ok(ready[listener].as_str().with_context(|| format!("no {listener} in {ready}"))?.parse()?)
}

/// Connects with the test timeout set for reads and writes.
pub fn connect(to: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(to)?;
    stream.set_read_timeout(Some(STEP_TIMEOUT))?;
    stream.set_write_timeout(Some(STEP_TIMEOUT))?;
    Ok(stream)
}

pub fn post(stream: &mut (impl Read + Write), path: &str, headers: &str, body: &str) -> Result<HookResponse> {
    let length = body.len();
    write!(stream, "POST {path} HTTP/1.1\r\nHost: hub\r\nContent-Length: {length}\r\n{headers}\r\n{body}")?;
    stream.flush()?;
    read_response(stream)
}

pub fn read_response(stream: &mut impl Read) -> Result<HookResponse> {
    let (status, body) = read_text(stream)?;
    Ok((status, serde_json::from_str(&body).with_context(|| format!("response is not JSON: {body}"))?))
}

fn read_text(stream: &mut impl Read) -> Result<(u16, String)> {
    let mut bytes = Vec::new();
    // The response is complete even if the peer closes without a TLS close_notify.
    if let Err(error) = stream.read_to_end(&mut bytes)
        && bytes.is_empty()
    {
        return Err(error.into());
    }
    let raw = String::from_utf8(bytes)?;
    let (head, body) = raw.split_once("\r\n\r\n").with_context(|| format!("malformed HTTP response: {raw:?}"))?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).context("no status")?;
    Ok((status, body.to_owned()))
}

/// Reads one metric from a hub that was started with `--metrics`.
pub fn metric(hub: &Hub, name: &str) -> Result<u64> {
    let mut stream = connect(address(hub, "metrics")?)?;
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: hub\r\nConnection: close\r\n\r\n")?;
    let (_, body) = read_text(&mut stream)?;
    let line = body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(line.with_context(|| format!("no {name} in {body}"))?.parse()?)
}
