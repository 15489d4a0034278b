//! Tests how many bytes reach a real spoke: for a small change, and for a first sync that is interrupted repeatedly.

use anyhow::Result;
use tests_wire::link::Shape;
use tests_wire::remote_site::{NoisyObject, RemoteSite};

#[tokio::test]
#[ignore = "needs an API server"]
async fn one_field_of_a_100_kb_object_costs_at_most_1_kib() -> Result<()> {
    let object = NoisyObject { bundle: "web", number: 0, bytes: 100_000 };
    let mut site = RemoteSite::start(Shape::FAST, &[object]).await?;
    site.first_sync().await?;
    let before = site.link.traffic().to_spoke_bytes;
    assert!(before > 75_000, "the object must compress poorly, but took {before} bytes");
    site.change(&object, "another value").await?;
    let bytes = site.link.traffic().to_spoke_bytes - before;
    assert!((1..=1024).contains(&bytes), "{bytes} bytes, with TLS and HTTP/2");
    Ok(())
}

#[tokio::test]
#[ignore = "needs an API server"]
async fn first_sync_continues_across_disconnects_within_a_bundle_and_an_object() -> Result<()> {
    // No connection lasts for the first bundle, or for the object in the second.
    let shape = Shape { cut_after_bytes: 100_000, ..Shape::FAST };
    let mut objects: Vec<_> = (0..40).map(|number| NoisyObject { bundle: "many", number, bytes: 8_000 }).collect();
    objects.push(NoisyObject { bundle: "single", number: 40, bytes: 400_000 });
    let mut site = RemoteSite::start(shape, &objects).await?;
    site.first_sync().await?;
    let (traffic, content) = (site.link.traffic(), site.content_bytes);
    assert!(traffic.connections > 6, "{traffic:?}");
    // Each connection costs a handshake and can lose a TLS record and a chunk: at most a quarter of its bytes.
    assert!(traffic.to_spoke_bytes < content * 3 / 2, "{traffic:?} for {content} bytes");
    assert!(traffic.to_hub_bytes < content / 10, "{traffic:?} for {content} bytes");
    Ok(())
}
