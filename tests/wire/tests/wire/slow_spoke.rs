//! Tests that a spoke that stops reading uses bounded hub memory, delays no other spoke, and later gets the newest
//! state.

use std::time::{Duration, Instant};

use anyhow::Result;
use hub_server::limits;
use tests_wire::hub::{DECLARATIONS, Hub};
use tests_wire::procfs;
use tests_wire::spoke::{Spoke, Stream};

/// Commits made while the slow spoke is not reading.
const COMMITS: usize = 100;
/// Commits between checks of the fast spoke. The hub polls Git once a second and takes only the newest commit.
const COMMITS_PER_ROUND: usize = 10;
/// Time for a commit to reach the fast spoke: the poll interval plus an allowance for a slow machine.
const LATENCY_MAX: Duration = Duration::from_secs(8);
/// Memory that 100 commits may add regardless of the slow spoke: body and part caches, and Git.
const GROWTH_BYTES_MAX: u64 = 96 * 1024 * 1024;

/// A 60 KB ConfigMap that compresses poorly and differs completely between rounds.
fn body(round: usize) -> String {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(round as u64 + 1) | 1;
    let mut text = String::from("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n");
    text.push_str(&format!("  round: \"round-{round}-\"\n  noise: \""));
    while text.len() < 60 * 1024 {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        text.push_str(&format!("{state:016x}"));
    }
    text.push_str("\"\n");
    text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn stalled_spoke_uses_bounded_memory_and_catches_up() -> Result<()> {
    let hub = Hub::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &body(0))])?;
    let (mut slow, mut fast) = (Spoke::join(&hub, "a").await?, Spoke::join(&hub, "b").await?);
    let mut stalled: Stream = slow.connect(&hub).await?;
    let mut stream = fast.connect(&hub).await?;
    slow.sync_until(&mut stalled, |spoke| spoke.has_body_containing("round-0-")).await?;
    fast.sync_until(&mut stream, |spoke| spoke.has_body_containing("round-0-")).await?;
    let (deltas, sent_before) = (slow.deltas, hub.cluster("a").await?.sent_delta_bytes);
    let before = procfs::rss_bytes(hub.pid()?)?;

    // `stalled` is not polled from here on.
    let mut slowest = Duration::ZERO;
    for commit in 1..=COMMITS {
        hub.commit("web/web.yaml", &body(commit))?;
        if commit % COMMITS_PER_ROUND == 0 {
            let started = Instant::now();
            fast.sync_until(&mut stream, |spoke| spoke.has_body_containing(&format!("round-{commit}-"))).await?;
            slowest = slowest.max(started.elapsed());
        }
    }
    let growth = procfs::rss_bytes(hub.pid()?)?.saturating_sub(before);
    assert!(growth < GROWTH_BYTES_MAX, "the hub grew by {growth} bytes");
    assert!(slowest < LATENCY_MAX, "the fast spoke had to wait for {slowest:?}");
    // Unread data is limited to the connection's flow-control windows plus the send buffer.
    let window = u64::from(limits::SYNC_WINDOW_BYTES);
    let limit = 2 * window + 4 * limits::SYNC_SEND_BUFFER_BYTES as u64;
    let waiting = hub.cluster("a").await?.sent_delta_bytes - sent_before;
    assert!(waiting > 0 && waiting <= limit, "{waiting} bytes are queued for the stalled spoke");
    assert!(hub.cluster("a").await?.connected, "the spoke must stay connected while it answers pings");

    slow.sync_until(&mut stalled, |spoke| spoke.has_body_containing(&format!("round-{COMMITS}-"))).await?;
    let more = slow.deltas - deltas;
    assert!(more <= 2, "received {more} deltas; expected only the one in flight and the newest state");
    Ok(())
}
