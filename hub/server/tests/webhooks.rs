//! Tests the timeouts of the webhook listener, with a clock that only the test moves.

use std::net::SocketAddr;
use std::time::Duration;

use aws_lc_rs::hmac;
use hub_server::limits::{WEBHOOK_BODY_SECS_MAX, WEBHOOK_HEADER_SECS_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::common::{TIMEOUT, World};

const SECRET: &str = "shared webhook secret";
const START: &str = "POST /hooks/github HTTP/1.1\r\nHost: hub\r\n";

/// Stops the runtime's clock until it is dropped. A paused clock jumps ahead whenever all tasks wait, as they do for a
/// socket, but not while a blocking task runs.
struct StoppedClock(#[allow(dead_code, reason = "the blocking task ends with it")] std::sync::mpsc::Sender<()>);

impl StoppedClock {
    fn new() -> Self {
        tokio::time::pause();
        let (sender, dropped) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || dropped.recv_timeout(TIMEOUT));
        Self(sender)
    }

    /// Moves it just past a timeout of this length.
    async fn pass(&self, secs: u64) {
        tokio::time::advance(Duration::from_secs(secs) + Duration::from_millis(10)).await;
    }
}

fn signed_head(body: &str) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), body.as_bytes());
    let (length, signature) = (body.len(), hex::encode(tag));
    format!("{START}Content-Length: {length}\r\nX-GitHub-Event: push\r\nX-Hub-Signature-256: sha256={signature}\r\n")
}

async fn send(to: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn read_to_end(mut stream: TcpStream) -> String {
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

fn is_pending(stream: &TcpStream) -> bool {
    stream.try_read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

#[tokio::test]
async fn slow_webhooks_time_out_without_delaying_others() {
    let mut world = World::start(&[]).await;
    world.stop().await;
    let secret = world.temp.path().join("secret");
    proto_os::file::write_durably(&secret, SECRET.as_bytes()).unwrap();
    world
        .boot_with(|run| {
            run.hooks = Some("127.0.0.1:0".parse().unwrap());
            run.hook_secret_file = Some(secret);
        })
        .await;
    let head = world.commit(&[("README.md", "The leader polls this source once it has read the commit.")]);
    world.status_until(|status| status.sources.iter().any(|source| source.commit == head)).await;
    let to = world.running().hooks_address().unwrap();
    let body = serde_json::json!({"ref": "refs/heads/main", "repository": {"clone_url": world.repo()}}).to_string();

    let clock = StoppedClock::new();
    let stopped_at = tokio::time::Instant::now();
    let silent = send(to, START).await;
    let mut slow = send(to, &format!("{}Expect: 100-continue\r\n\r\n", signed_head(&body))).await;
    // The hub sends this when it starts to wait for the body.
    slow.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).await.unwrap();

    let response = read_to_end(send(to, &format!("{}\r\n{body}", signed_head(&body))).await).await;
    assert!(response.starts_with("HTTP/1.1 202"), "{response}");
    assert!(is_pending(&silent) && is_pending(&slow));

    clock.pass(WEBHOOK_HEADER_SECS_MAX).await;
    read_to_end(silent).await;
    assert!(is_pending(&slow));

    clock.pass(WEBHOOK_BODY_SECS_MAX - WEBHOOK_HEADER_SECS_MAX).await;
    let response = read_to_end(slow).await;
    assert!(response.starts_with("HTTP/1.1 408") && response.contains("tooSlow"), "{response}");
    assert_eq!(stopped_at.elapsed().as_secs(), WEBHOOK_BODY_SECS_MAX, "the hub waited for a later timeout");
}
