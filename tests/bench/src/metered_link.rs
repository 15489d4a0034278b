//! Benchmarks idle spokes with `--keepalive 5m` against spokes without it, side by side, over TLS and `wss://`.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tests_tools::sys::send_signal;
use tests_wire::link::sites::{LinkedHub, LinkedSite, Transport};

use crate::show;

/// Two long intervals, so that neither setting gains from where the period ends.
const IDLE: Duration = Duration::from_secs(600);
const SETTLE: Duration = Duration::from_secs(5);
const MONTH_SECS: f64 = 30.0 * 86_400.0;
/// IPv4 and TCP with timestamps, for a segment and for one acknowledgement of it.
const HEADER_BYTES: u64 = 2 * 52;
const RATIO_MAX: f64 = 0.1;

pub(crate) fn run() -> Result<()> {
    let hub = LinkedHub::start(&[])?;
    let mut sites = Vec::new();
    for (name, transport) in [("tls", Transport::Tls), ("wss", Transport::WebSocket)] {
        sites.push(hub.join(&format!("{name}-default"), transport, &[])?);
        sites.push(hub.join(&format!("{name}-5m"), transport, &["--keepalive=5m"])?);
    }
    hub.release("second", &sites)?;
    sleep(SETTLE);
    let before: Vec<u64> = sites.iter().map(bytes).collect();
    sleep(IDLE);
    let idle: Vec<u64> = sites.iter().zip(before).map(|(site, before)| bytes(site) - before).collect();
    for site in &sites {
        let is_connected = hub.fleet.cluster(&site.name)?["connected"] == true;
        ensure!(is_connected && site.link.traffic().connections == 2, "{} lost its connection", site.name);
    }
    let offline = time_until_offline(&hub, &sites)?;
    for ((site, bytes), offline) in sites.iter().zip(&idle).zip(offline) {
        let monthly = *bytes as f64 * MONTH_SECS / IDLE.as_secs_f64() / 1e6;
        let cost = format!("{bytes} bytes in {} s with headers, or {monthly:.1} MB in 30 days", IDLE.as_secs());
        show(&[("idle site", format!("{}: {cost}; seen offline after {} s", site.name, offline.as_secs()))]);
    }
    for (name, pair) in ["TLS: 5m / default", "wss: 5m / default"].into_iter().zip(idle.chunks(2)) {
        ensure!(pair[1] > 0, "no ping crossed the link");
        show(&[(name, format!("ratio {:.3}; target {RATIO_MAX}", pair[1] as f64 / pair[0] as f64))]);
    }
    Ok(())
}

fn bytes(site: &LinkedSite) -> u64 {
    let traffic = site.link.traffic();
    traffic.to_spoke_bytes + traffic.to_hub_bytes + traffic.segments * HEADER_BYTES
}

/// Stops the spokes, which leaves their connections open and silent, like a dead link.
fn time_until_offline(hub: &LinkedHub, sites: &[LinkedSite]) -> Result<Vec<Duration>> {
    sites.iter().try_for_each(|site| send_signal(site.spoke.pid(), libc::SIGSTOP))?;
    let (stopped, mut times) = (Instant::now(), vec![None; sites.len()]);
    while times.contains(&None) {
        ensure!(stopped.elapsed() < IDLE, "the hub did not notice a dead link");
        for (site, time) in sites.iter().zip(&mut times).filter(|(_, time)| time.is_none()) {
            *time = (hub.fleet.cluster(&site.name)?["connected"] == false).then(|| stopped.elapsed());
        }
        sleep(Duration::from_secs(1));
    }
    Ok(times.into_iter().flatten().collect())
}
