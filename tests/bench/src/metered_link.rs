//! Benchmarks idle spokes with `--keepalive 5m` against spokes without it, side by side, over TLS and `wss://`.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tests_tools::sys::send_signal;
use tests_wire::link::sites::{LinkedHub, LinkedSite, Transport};

use crate::figure::Figure;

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
    let monthly = |bytes: u64| format!("{:.1} MB", bytes as f64 * MONTH_SECS / IDLE.as_secs_f64() / 1e6);
    for ((name, bytes), offline) in ["TLS", "`wss://`"].into_iter().zip(idle.chunks(2)).zip(offline.chunks(2)) {
        ensure!(bytes[1] > 0, "no ping crossed the link");
        Figure::new(format!("30 days with `--keepalive 5m` over {name}"), monthly(bytes[1]))
            .against(format!("{} by default", monthly(bytes[0])), bytes[1] as f64 / bytes[0] as f64)
            .target(RATIO_MAX)
            .record();
        Figure::of_times("Until that site is seen offline", &offline[1].into(), &offline[0].into(), "by default")
            .record();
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
