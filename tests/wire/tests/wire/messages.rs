//! Tests that sync messages stay small, and that a protocol violation ends only the offender's stream.

use anyhow::{Context as _, Result};
use prost::Message as _;
use proto_model::delta::ToHub;
use proto_model::{Digest, limits};
use proto_wire::sync::{Chunk, SpokeMessage, spoke_message::Kind};
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::spoke::{Spoke, Stream};
use tonic::Code;

/// Pseudo-random text that compresses poorly.
fn noise(bytes: usize, seed: u64) -> String {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        char::from(letters[(state % 64) as usize])
    };
    (0..bytes).map(|_| next()).collect()
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn messages_stay_within_4_kib_for_large_objects() -> Result<()> {
    let bytes = 1024 * 1024;
    let hub =
        Hub::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", &noise(bytes, 1)))])?;
    let (mut spoke, mut stream) = Spoke::attached(&hub, "a").await?;
    assert!(spoke.bodies.values().any(|body| body.len() > bytes), "the whole object must arrive");
    assert!(stream.count > 150, "{} messages", stream.count);
    assert!(stream.largest_bytes <= limits::SYNC_MESSAGE_BYTES_MAX, "{} bytes", stream.largest_bytes);
    // An update stays within the message limit too, and only the difference is sent.
    let (count, sent) = (stream.count, hub.cluster("a").await?.sent_delta_bytes);
    hub.commit("web/web.yaml", &config_map("web", &format!("{}-changed", noise(bytes, 1))))?;
    spoke.sync_until(&mut stream, |spoke| spoke.has_body_containing("-changed")).await?;
    assert!(stream.largest_bytes <= limits::SYNC_MESSAGE_BYTES_MAX, "{} bytes", stream.largest_bytes);
    let cost = hub.cluster("a").await?.sent_delta_bytes - sent;
    assert!(cost < 16 * 1024, "{cost} bytes in {} messages for a few letters", stream.count - count);
    Ok(())
}

fn message(kind: Kind) -> Vec<u8> {
    SpokeMessage { kind: Some(kind) }.encode_to_vec()
}

fn chunk(data: usize, last: bool) -> Chunk {
    Chunk { data: vec![7; data].into(), last }
}

/// Sends one kind of protocol violation on a stream that has completed its Hello.
async fn say(stream: &Stream, kind: &str) -> Result<()> {
    match kind {
        "garbage" => stream.send_bytes(vec![0xff; 100]).await,
        "an empty message" => stream.send_bytes(Vec::new()).await,
        "an unknown kind" => stream.send_bytes(vec![0xfa, 0x7f, 0x02, 1, 2]).await,
        "a message above the limit" => stream.send_bytes(message(Kind::Report(chunk(64 * 1024, true)))).await,
        "a blob above the limit" => {
            for _ in 0..2 * limits::SYNC_REPORT_BYTES_MAX / limits::SYNC_CHUNK_BYTES_MAX {
                stream.send_bytes(message(Kind::Report(chunk(limits::SYNC_CHUNK_BYTES_MAX, false)))).await;
            }
        }
        "interleaved chunks" => {
            stream.send_bytes(message(Kind::Report(chunk(100, false)))).await;
            stream.send_bytes(message(Kind::Need(chunk(100, true)))).await;
        }
        "a message between chunks" => {
            stream.send_bytes(message(Kind::Report(chunk(100, false)))).await;
            stream.send(&ToHub::Ack { generation: 1, root: Digest::of(b"") }).await;
        }
        "an empty chunk" => stream.send_bytes(message(Kind::Report(chunk(0, false)))).await,
        "an invalid report" => stream.send_bytes(message(Kind::Report(chunk(100, true)))).await,
        "an Ack of an unsent delta" => stream.send(&ToHub::Ack { generation: 99, root: Digest::of(b"") }).await,
        "an invalid CSR" => stream.send(&ToHub::Renew(b"nonsense".to_vec())).await,
        other => anyhow::bail!("no such kind: {other}"),
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn protocol_violation_ends_only_that_stream() -> Result<()> {
    let hub = Hub::start()?;
    let (mut other, mut other_stream) = Spoke::attached(&hub, "b").await?;
    let mut spoke = Spoke::join(&hub, "a").await?;
    for kind in [
        "garbage",
        "an empty message",
        "an unknown kind",
        "a message above the limit",
        "a blob above the limit",
        "interleaved chunks",
        "a message between chunks",
        "an empty chunk",
        "an invalid report",
        "an Ack of an unsent delta",
        "an invalid CSR",
    ] {
        let mut stream = spoke.connect(&hub).await?;
        let before = spoke.hello.session_token.clone();
        // An Ack is only checked while a delta is in flight, so leave the delta unacknowledged.
        let welcome = stream.next().await?.with_context(|| format!("no welcome before {kind}"))?;
        if let proto_model::delta::ToSpoke::Welcome { session_token, .. } = welcome {
            spoke.hello.session_token = session_token;
        }
        assert_ne!(spoke.hello.session_token, before);
        say(&stream, kind).await?;
        let status = stream.end().await.with_context(|| kind.to_owned())?;
        // Undecodable bytes are a transport error. A decodable but invalid message gets InvalidArgument.
        let is_decodable = !["garbage", "an unknown kind", "a message above the limit"].contains(&kind);
        assert!(!is_decodable || status.is_some_and(|status| status.code() == Code::InvalidArgument), "{kind}");
    }
    // The spoke's next stream works normally, and the other spoke was unaffected.
    let mut stream = spoke.connect(&hub).await?;
    spoke.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await?;
    hub.commit("web/web.yaml", &config_map("web", "after-all-that"))?;
    other.sync_until(&mut other_stream, |spoke| spoke.has_body_containing("after-all-that")).await?;
    spoke.sync_until(&mut stream, |spoke| spoke.has_body_containing("after-all-that")).await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn stream_must_start_with_exactly_one_hello() -> Result<()> {
    let hub = Hub::start()?;
    let spoke = Spoke::join(&hub, "a").await?;
    let mut stream = spoke.open(&hub).await?;
    stream.send(&ToHub::Ack { generation: 1, root: Digest::of(b"") }).await;
    assert_eq!(stream.wait_error().await?.code(), Code::InvalidArgument);
    let mut twice = spoke.connect(&hub).await?;
    twice.send(&ToHub::Hello(spoke.hello.clone())).await;
    assert_eq!(twice.wait_error().await?.code(), Code::InvalidArgument);
    // A stream that never sends Hello times out.
    let mut silent = spoke.open(&hub).await?;
    assert_eq!(silent.wait_error().await?.code(), Code::InvalidArgument);
    Ok(())
}
