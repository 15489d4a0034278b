//! Benchmarks a real spoke behind a link of 64 kbit/s with 600 ms of delay each way, against the ideal for that link.
//!
//! The three sites run at the same time, because they mostly wait for their links.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tests_wire::link::Shape;
use tests_wire::remote_site::{NoisyObject, RemoteSite};

use crate::stats::Times;
use crate::{runtime, show};

const LINK: Shape = Shape::THIN;
const CUT_AFTER: Duration = Duration::from_secs(20);
/// One-way trips until the first byte of a response arrives: TCP, TLS and the request.
const CONNECT_TRIPS: u32 = 6;
const CHANGES: usize = 11;

type Lines = Vec<(&'static str, String)>;

pub(crate) fn run() -> Result<()> {
    let results = std::thread::scope(|scope| {
        let sites = [
            scope.spawn(|| runtime(1)?.block_on(one_object())),
            scope.spawn(|| runtime(1)?.block_on(large_sync())),
            scope.spawn(|| runtime(1)?.block_on(interrupted_sync())),
        ];
        sites.map(|site| site.join().ok().context("a site's thread panicked")?)
    });
    let kbit = LINK.bytes_per_sec * 8 / 1_000;
    show(&[("link", format!("{kbit} kbit/s, {} ms each way; bytes include TLS", LINK.delay.as_millis()))]);
    results.into_iter().try_for_each(|lines| lines.map(|lines| show(&lines)))
}

async fn one_object() -> Result<Lines> {
    let object = NoisyObject { bundle: "web", number: 0, bytes: 100_000 };
    let mut site = RemoteSite::start(LINK, &[object]).await?;
    let mut lines = first_sync("first sync of one 100 KB object", &mut site, LINK).await?;
    let (mut times, mut to_spoke, mut to_hub) = (Times::default(), 0, 0);
    for round in 0..CHANGES {
        let before = site.link.traffic();
        times.push(site.change(&object, &format!("round-{round}")).await?.elapsed());
        let after = site.link.traffic();
        ensure!(after.to_spoke_bytes > before.to_spoke_bytes, "the change did not cross the link");
        to_spoke = to_spoke.max(after.to_spoke_bytes - before.to_spoke_bytes);
        to_hub = to_hub.max(after.to_hub_bytes - before.to_hub_bytes);
    }
    let ideal = 2.0 * LINK.delay.as_secs_f64();
    lines.extend([
        ("one changed field: published -> Applied", times.to_string()),
        ("  ideal: one round trip", format!("{ideal:.1} s; ratio {:.2}", times.median() / 1_000.0 / ideal)),
        ("  most bytes to the spoke", format!("{to_spoke}; target 1024")),
        ("  most bytes to the hub", to_hub.to_string()),
    ]);
    Ok(lines)
}

/// Lasts for several keepalive intervals, during which every ping waits behind data.
async fn large_sync() -> Result<Lines> {
    let mut site = RemoteSite::start(LINK, &large_content()).await?;
    let lines = first_sync("large first sync", &mut site, LINK).await?;
    let connections = site.link.traffic().connections;
    ensure!(connections == 2, "expected one connection to join and one to sync, but there were {connections}");
    Ok(lines)
}

async fn interrupted_sync() -> Result<Lines> {
    let shape = Shape { cut_after: CUT_AFTER, ..LINK };
    let mut site = RemoteSite::start(shape, &large_content()).await?;
    let lines = first_sync("large first sync, cut every 20 s", &mut site, shape).await?;
    ensure!(site.link.traffic().connections > 4, "the sync was not interrupted often enough");
    Ok(lines)
}

/// Both the first bundle and the object in the second take longer than [`CUT_AFTER`].
fn large_content() -> Vec<NoisyObject> {
    let many = (0..60).map(|number| NoisyObject { bundle: "many", number, bytes: 8_000 });
    many.chain([NoisyObject { bundle: "single", number: 60, bytes: 320_000 }]).collect()
}

async fn first_sync(name: &'static str, site: &mut RemoteSite, shape: Shape) -> Result<Lines> {
    let secs = site.first_sync().await?.elapsed().as_secs_f64();
    let (traffic, content) = (site.link.traffic(), site.content_bytes);
    ensure!(traffic.to_spoke_bytes >= content, "only {traffic:?} for {content} bytes of content");
    let ideal = ideal_first_sync(shape, content).as_secs_f64();
    let ratio = traffic.to_spoke_bytes as f64 / content as f64;
    Ok(vec![
        (name, format!("{secs:.1} s from start to Applied; {} connections", traffic.connections)),
        ("  ideal", format!("{ideal:.1} s; ratio {:.2}", secs / ideal)),
        (
            "  bytes to the spoke",
            format!("{} for {content} of compressed content; ratio {ratio:.2}", traffic.to_spoke_bytes),
        ),
        ("  bytes to the hub", traffic.to_hub_bytes.to_string()),
    ])
}

/// One connection to join, as few as possible that carry nothing but content, and one trip for the report.
fn ideal_first_sync(shape: Shape, content_bytes: u64) -> Duration {
    let (transfer, connect) = (shape.transfer_time(content_bytes), CONNECT_TRIPS * shape.delay);
    let streams = transfer.div_duration_f64(shape.cut_after - connect).ceil();
    connect.mul_f64(1.0 + streams) + transfer + shape.delay
}
