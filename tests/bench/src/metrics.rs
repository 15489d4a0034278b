//! Scrapes the hub's Prometheus metrics.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

/// One scrape: values by metric name, without the `drover_hub_` prefix.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// Leaves out the fleet gauges, which would add to the hub's CPU time and memory.
    pub(crate) fn fetch(address: SocketAddr) -> Result<Self> {
        Self::fetch_path(address, "/metrics?fleet=false")
    }

    pub(crate) fn fetch_all(address: SocketAddr) -> Result<Self> {
        Self::fetch_path(address, "/metrics")
    }

    fn fetch_path(address: SocketAddr, path: &str) -> Result<Self> {
        let mut socket = TcpStream::connect(address).context("cannot connect to the metrics endpoint")?;
        socket.set_read_timeout(Some(Duration::from_secs(30)))?;
        socket.write_all(format!("GET {path} HTTP/1.1\r\nHost: hub\r\nConnection: close\r\n\r\n").as_bytes())?;
        let mut text = String::new();
        socket.read_to_string(&mut text).context("cannot read the metrics")?;
        // Otherwise every metric of a truncated response would read as 0.
        ensure!(text.trim_end().ends_with("# EOF"), "the metrics are incomplete: {text:?}");
        Ok(Self(text.lines().filter_map(parse_sample).collect()))
    }

    /// A metric's value, or 0 if it is absent.
    #[must_use]
    pub(crate) fn get(&self, name: &str) -> u64 {
        self.0.get(name).map_or(0, |value| {
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts are small and whole")]
            let whole = *value as u64;
            whole
        })
    }
}

fn parse_sample(line: &str) -> Option<(String, f64)> {
    let (name, value) = line.strip_prefix("drover_hub_")?.split_once(' ')?;
    Some((name.to_owned(), value.trim().parse().ok()?))
}
