//! Benchmarks the console's Fleet page in Chromium, on a large fleet against a small one.
//!
//! `tests/browser/benchmark.js` drives the browser and sends its measurements here.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use proto_model::delta::ToHub;
use proto_model::{Health, Report};
use serde_json::{Value as Json, json};
use tests_tools::browser;
use tests_wire::spoke::{Spoke, Stream};
use tokio::runtime::Handle;

use super::{BUNDLE, Size, cluster_name, hub_cpu, start, wait_for_counts};
use crate::connected::Connected;
use crate::stats::Times;
use crate::{RunSize, show};

/// The clusters of the fleet that the large one is compared with.
const SMALL_FLEET: usize = 60;
const IDLE: Duration = Duration::from_secs(20);

/// A fleet, and what has been measured on it.
struct Subject {
    fleet: Connected,
    size: Size,
    /// The stream of the spoke whose health changes, and its report.
    changing: (Stream, Report),
    usable: Times,
    load_bytes: u64,
    delays: Times,
    change_bytes: u64,
    idle: (u64, Duration),
}

pub(crate) async fn run(size: Size, shape: RunSize) -> Result<()> {
    let small_shape = RunSize { spokes: shape.spokes.min(SMALL_FLEET - 1), ..shape };
    let small = Box::pin(Subject::start(Size { clusters: SMALL_FLEET, ..size }, small_shape)).await?;
    let mut subjects = [small, Box::pin(Subject::start(size, shape)).await?];
    let link = |subject: &Subject| Ok(subject.fleet.hub.fleet.drover(&["ui", "--print"])?.trim().to_owned());
    let links = subjects.iter().map(link).collect::<Result<Vec<_>>>()?;
    let input = json!({"links": links, "rounds": shape.rounds, "idleSecs": IDLE.as_secs()});
    tokio::task::block_in_place(|| {
        browser::run("benchmark.js", &input, |request| {
            let subject = request["fleet"].as_u64().and_then(|at| subjects.get_mut(at as usize));
            subject.context("no such fleet")?.answer(request)
        })
    })?;
    for subject in &subjects {
        let (loads, changes) = (subject.usable.count(), subject.delays.count());
        ensure!(
            loads >= shape.rounds && changes >= shape.rounds,
            "the browser measured {loads} loads and {changes} changes"
        );
    }
    subjects.iter().for_each(Subject::show);
    let [small, large] = subjects.map(|subject| subject.usable.median());
    show(&[("usable, large / small", format!("{:.1}x", large / small))]);
    Ok(())
}

impl Subject {
    async fn start(size: Size, shape: RunSize) -> Result<Self> {
        let fleet = Box::pin(start(size, shape, &["--web", "127.0.0.1:0"])).await?;
        let (mut spoke, mut stream) = Spoke::attached(&fleet.hub, &cluster_name(size.clusters - 1)).await?;
        spoke.sync_until(&mut stream, |spoke| spoke.reports.len() == usize::from(size.bundles)).await?;
        wait_for_counts(&fleet.hub, size.deployments(), (shape.spokes + 1) * usize::from(size.bundles)).await?;
        let changing = (stream, spoke.reports.get(BUNDLE).context("the spoke has no report")?.clone());
        let (usable, delays, idle) = Default::default();
        Ok(Self { fleet, size, changing, usable, load_bytes: 0, delays, change_bytes: 0, idle })
    }

    fn answer(&mut self, request: &Json) -> Result<Json> {
        let measured = |value: &Json| {
            let (millis, bytes) = value["millis"].as_f64().zip(value["bytes"].as_u64())?;
            Some((Duration::from_secs_f64(millis.max(0.0) / 1_000.0), bytes))
        };
        if let Some((time, bytes)) = measured(&request["loaded"]) {
            ensure!(request["loaded"]["clusters"] == self.size.clusters, "the heat map is incomplete");
            self.usable.push(time);
            self.load_bytes = self.load_bytes.max(bytes);
        } else if let Some((time, bytes)) = measured(&request["changed"]) {
            self.delays.push(time);
            self.change_bytes = self.change_bytes.max(bytes);
        } else if let Some(failing) = request["failing"].as_u64() {
            let (stream, report) = &mut self.changing;
            report.health = if failing > 0 { Health::Degraded } else { Health::Healthy };
            let sent = SystemTime::now().duration_since(UNIX_EPOCH)?;
            Handle::current().block_on(stream.send(&ToHub::Report(report.clone())));
            return Ok(json!(sent.as_secs_f64() * 1_000.0));
        } else if request["idle"].is_number() {
            let before = hub_cpu(&self.fleet.hub)?;
            std::thread::sleep(IDLE);
            self.idle.1 = hub_cpu(&self.fleet.hub)?.saturating_sub(before);
        } else {
            self.idle.0 = request["idleBytes"].as_u64().context("unknown request")?;
        }
        Ok(Json::Null)
    }

    fn show(&self) {
        let (size, (idle_bytes, idle_cpu)) = (self.size, self.idle);
        let shape = format!("{}, {}, {}", size.clusters, size.bundles, self.fleet.shape.spokes + 1);
        show(&[
            ("clusters, bundles, connected clusters", shape),
            ("  Fleet page usable", self.usable.to_string()),
            ("  transferred with an empty cache", format!("{:.1} KiB", self.load_bytes as f64 / 1024.0)),
            ("  one report -> painted", self.delays.to_string()),
            ("  most bytes for one change", format!("{} bytes", self.change_bytes)),
            (&format!("  idle page, {} s", IDLE.as_secs()), format!("{idle_bytes} bytes, hub CPU {idle_cpu:.2?}")),
        ]);
    }
}
