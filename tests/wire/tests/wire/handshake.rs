//! Tests that peers which never start a TLS handshake time out, and block other clients only until then.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto_model::limits;
use proto_wire::control::StatusRequest;
use tests_wire::hub::Hub;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Allowance on top of the handshake timeout for a slow, busy machine.
const SLACK: Duration = Duration::from_secs(15);

async fn until_closed(mut socket: TcpStream) -> Result<()> {
    let mut bytes = [0; 64];
    // A reset also counts as closed.
    while socket.read(&mut bytes).await.unwrap_or(0) > 0 {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closes_silent_peers_and_then_serves_clients() -> Result<()> {
    let hub = Hub::start()?;
    let address: SocketAddr = hub.address()?.parse()?;
    let started = Instant::now();
    let mut silent = JoinSet::new();
    // Exceed the concurrent handshake limit, so that a new client has to wait for these to time out.
    for _ in 0..limits::TLS_HANDSHAKES_MAX + 44 {
        silent.spawn(until_closed(TcpStream::connect(address).await?));
    }
    let handshake = Duration::from_secs(limits::TLS_HANDSHAKE_SECS_MAX);
    let mut control = hub.control(Some(&hub.admin()))?;
    let served = timeout(handshake + SLACK, async {
        // The client's own attempts time out in the meantime, so retry.
        while control.status(StatusRequest::default()).await.is_err() {}
    });
    served.await.context("silent peers blocked a new client")?;
    // Connections that were accepted late get their own full timeout.
    timeout(2 * handshake + SLACK, async { while silent.join_next().await.is_some() {} })
        .await
        .context("silent peers are not closed")?;
    ensure!(started.elapsed() >= handshake, "silent peers were closed before the handshake timeout");
    Ok(())
}
