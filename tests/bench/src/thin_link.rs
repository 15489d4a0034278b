//! Benchmarks a real spoke behind a link of 64 kbit/s with 600 ms of delay each way, against the ideal for that link.
//!
//! The three sites run at the same time, because they mostly wait for their links.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tests_wire::link::Shape;
use tests_wire::remote_site::{NoisyObject, RemoteSite};

use crate::figure::Figure;
use crate::stats::Times;
use crate::{runtime, show};

const LINK: Shape = Shape::THIN;
const CUT_AFTER: Duration = Duration::from_secs(20);
/// One-way trips until the first byte of a response arrives: TCP, TLS and the request.
const CONNECT_TRIPS: u32 = 6;
const CHANGES: usize = 11;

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
    results.into_iter().try_for_each(|figures| figures.map(|all| all.into_iter().for_each(Figure::record)))
}

async fn one_object() -> Result<Vec<Figure>> {
    let object = NoisyObject { bundle: "web", number: 0, bytes: 100_000 };
    let mut site = RemoteSite::start(LINK, &[object]).await?;
    let mut figures = first_sync("The first sync of one object of 100 KB", &mut site, LINK).await?;
    let (mut times, mut to_spoke, mut to_hub) = (Times::default(), 0, 0);
    for round in 0..CHANGES {
        let before = site.link.traffic();
        times.push(site.change(&object, &format!("round-{round}")).await?.elapsed());
        let after = site.link.traffic();
        ensure!(after.to_spoke_bytes > before.to_spoke_bytes, "the change did not cross the link");
        to_spoke = to_spoke.max(after.to_spoke_bytes - before.to_spoke_bytes);
        to_hub = to_hub.max(after.to_hub_bytes - before.to_hub_bytes);
    }
    let bytes = Figure::new("Its most bytes to the spoke, and to the hub", format!("{to_spoke}, {to_hub}"));
    figures.extend([
        Figure::of_times(
            "One changed field, until it is Applied",
            &times,
            &(2 * LINK.delay).into(),
            "for a round trip",
        ),
        bytes.against("1 KiB to the spoke", to_spoke as f64 / 1_024.0).target(1.0),
    ]);
    Ok(figures)
}

/// Lasts for several keepalive intervals, during which every ping waits behind data.
async fn large_sync() -> Result<Vec<Figure>> {
    let mut site = RemoteSite::start(LINK, &large_content()).await?;
    let figures = first_sync("A first sync of 800 KB", &mut site, LINK).await?;
    let connections = site.link.traffic().connections;
    ensure!(connections == 2, "expected one connection to join and one to sync, but there were {connections}");
    Ok(figures)
}

async fn interrupted_sync() -> Result<Vec<Figure>> {
    let shape = Shape { cut_after: CUT_AFTER, ..LINK };
    let mut site = RemoteSite::start(shape, &large_content()).await?;
    let figures = first_sync("The same, cut every 20 seconds", &mut site, shape).await?;
    ensure!(site.link.traffic().connections > 4, "the sync was not interrupted often enough");
    Ok(figures)
}

/// Both the first bundle and the object in the second take longer than [`CUT_AFTER`].
fn large_content() -> Vec<NoisyObject> {
    let many = (0..60).map(|number| NoisyObject { bundle: "many", number, bytes: 8_000 });
    many.chain([NoisyObject { bundle: "single", number: 60, bytes: 320_000 }]).collect()
}

async fn first_sync(name: &'static str, site: &mut RemoteSite, shape: Shape) -> Result<Vec<Figure>> {
    let took = site.first_sync().await?.elapsed();
    let (traffic, content) = (site.link.traffic(), site.content_bytes);
    ensure!(traffic.to_spoke_bytes >= content, "only {traffic:?} for {content} bytes of content");
    let bytes = Figure::new("Its bytes to the spoke", traffic.to_spoke_bytes);
    Ok(vec![
        Figure::of_times(name, &took.into(), &ideal_first_sync(shape, content).into(), "at best"),
        bytes.against(format!("{content} of compressed content"), traffic.to_spoke_bytes as f64 / content as f64),
    ])
}

/// One connection to join, as few as possible that carry nothing but content, and one trip for the report.
fn ideal_first_sync(shape: Shape, content_bytes: u64) -> Duration {
    let (transfer, connect) = (shape.transfer_time(content_bytes), CONNECT_TRIPS * shape.delay);
    let streams = transfer.div_duration_f64(shape.cut_after - connect).ceil();
    connect.mul_f64(1.0 + streams) + transfer + shape.delay
}
