//! Reserves loopback ports for programs that bind them later, or again after a restart.
//!
//! A reservation is a socket that is bound with `SO_REUSEADDR` and never listens. Linux then gives the port to no other
//! request for a free one, but a server that sets `SO_REUSEADDR` too, as nearly all do, can listen on it. While none
//! does, connections are refused.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::net::TcpSocket;

static RESERVED: Mutex<Vec<TcpSocket>> = Mutex::new(Vec::new());

/// Reserves a port, or any free one for 0, until this process exits.
pub(crate) fn reserve(port: u16) -> io::Result<u16> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
    let port = socket.local_addr()?.port();
    RESERVED.lock().push(socket);
    Ok(port)
}

/// Reserves the port in a stopped hub's port file. If there is no such file, writes one with a free port.
pub fn reserve_recorded(file: &Path) -> Result<()> {
    if let Ok(text) = fs::read_to_string(file) {
        let port: u16 = text.trim().parse().with_context(|| format!("{} holds no port", file.display()))?;
        // Another process may have the port for a moment, which the hub waits out.
        let _ = reserve(port);
        return Ok(());
    }
    let port = reserve(0).context("cannot find a free port on 127.0.0.1")?;
    fs::write(file, port.to_string()).with_context(|| format!("cannot write {}", file.display()))
}
