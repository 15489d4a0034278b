//! The soak's three replicas, observed through their metrics, logs and API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::Context;
use proto_wire::status::{EventKind, ListEventsRequest};
use serde_json::Value as Json;
use tests_wire::replicas::Replicas;
use tests_wire::{procfs, status_client};

use crate::metrics::Scrape;
use crate::{log, progress};

pub(super) const NUMBERS: [usize; 3] = [1, 2, 3];
const POLL: Duration = Duration::from_millis(250);
/// The spokes share the cores, so when all connect at once, some send their Hello too late and must try again.
const HELLO_TIMEOUT: &str = "timed out waiting for Hello";

pub(super) struct ReplicaSet {
    pub(super) processes: Replicas,
    pub(super) context: Context,
    /// For any one step.
    pub(super) timeout: Duration,
    /// By replica, the addresses of its API and of its metrics.
    addresses: [(String, Option<SocketAddr>); 3],
    formed: SystemTime,
    kills: usize,
}

impl ReplicaSet {
    pub(super) fn start(files: &[(String, String)], args: &[&str], timeout: Duration) -> Result<Self> {
        let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
        let processes = Replicas::start_with(NUMBERS.len(), &files, &[&log::ARGS[..], args].concat())?;
        let context = serde_json::from_slice(&std::fs::read(processes.fleet.context())?)?;
        let (addresses, formed) = (Default::default(), SystemTime::now());
        let mut hub = Self { processes, context, timeout, addresses, formed, kills: 0 };
        NUMBERS.into_iter().try_for_each(|number| hub.wait_ready(number))?;
        Ok(hub)
    }

    fn wait_ready(&mut self, number: usize) -> Result<()> {
        let metrics = self.retry("a replica has started", || log::metrics_address_in(&self.processes.log(number)))?;
        let port = std::fs::read_to_string(self.processes.dir(number).join("port"))?;
        self.addresses[number - 1] = (format!("127.0.0.1:{}", port.trim()), Some(metrics));
        self.retry("a replica is ready", || {
            ensure!(Scrape::fetch(metrics)?.get("ready") == 1, "replica {number} is not ready");
            Ok(())
        })
    }

    pub(super) fn kill(&mut self, number: usize) {
        self.processes.kill(number);
        self.addresses[number - 1].1 = None;
        self.kills += 1;
    }

    pub(super) fn restart(&mut self, number: usize) -> Result<()> {
        self.processes.start_replica(number)?;
        self.wait_ready(number)
    }

    pub(super) fn restore(&mut self, backup: &std::path::Path) -> Result<()> {
        self.processes.start_restore(backup)?;
        self.context = serde_json::from_slice(&std::fs::read(self.processes.fleet.context())?)?;
        NUMBERS.into_iter().try_for_each(|number| self.wait_ready(number))
    }

    /// Repeats `attempt` until it succeeds. A timeout quotes its last error.
    pub(super) fn retry<T>(&self, condition: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let start = Instant::now();
        loop {
            match attempt() {
                Err(_) if start.elapsed() < self.timeout => std::thread::sleep(POLL),
                result => return result.with_context(|| format!("timed out waiting until {condition}")),
            }
        }
    }

    pub(super) fn address(&self, number: usize) -> &str {
        &self.addresses[number - 1].0
    }

    /// A metric by replica; 0 for one that was killed.
    pub(super) fn metric(&self, name: &str) -> Result<[u64; 3]> {
        let mut values = [0; 3];
        for (value, (_, metrics)) in values.iter_mut().zip(&self.addresses) {
            *value = metrics.map(Scrape::fetch).transpose()?.map_or(0, |scrape| scrape.get(name));
        }
        Ok(values)
    }

    pub(super) fn total(&self, name: &str) -> Result<u64> {
        Ok(self.metric(name)?.iter().sum())
    }

    /// Scrapes like Prometheus, which makes each replica build and maintain its status index.
    pub(super) fn scrape_all(&self) -> Result<()> {
        self.addresses.iter().filter_map(|(_, metrics)| *metrics).try_for_each(|at| Scrape::fetch_all(at).map(drop))
    }

    pub(super) fn leader(&self) -> Result<usize> {
        self.retry("there is one leader", || {
            let leads = self.metric("leads")?;
            let leader = NUMBERS.into_iter().find(|number| leads[number - 1] == 1);
            leader.filter(|_| leads.iter().sum::<u64>() == 1).with_context(|| format!("`leads` by replica: {leads:?}"))
        })
    }

    /// Waits until the running replicas have this many streams together, and returns the number of each.
    pub(super) fn wait_streams(&self, total: usize) -> Result<[u64; 3]> {
        self.retry("all spokes are connected", || {
            let streams = self.metric("streams")?;
            ensure!(streams.iter().sum::<u64>() == total as u64, "{streams:?} of {total} spokes are connected");
            Ok(streams)
        })
    }

    pub(super) fn cpu(&self) -> Result<[Duration; 3]> {
        self.cpu_since(Default::default())
    }

    pub(super) fn cpu_since(&self, mut times: [Duration; 3]) -> Result<[Duration; 3]> {
        for (time, number) in times.iter_mut().zip(NUMBERS) {
            *time = procfs::cpu_time(self.processes.pid(number)?)?.own.saturating_sub(*time);
        }
        Ok(times)
    }

    /// The times and fields of all replicas' log lines with this message, from `since` on.
    pub(super) fn logged(&self, message: &str, since: SystemTime) -> Result<Vec<(SystemTime, Json)>> {
        let mut found = Vec::new();
        for mut line in log::containing(&self.processes.logs(), message) {
            let time = log::time_of(&line)?;
            if time >= since && line["fields"]["message"] == message {
                found.push((time, line["fields"].take()));
            }
        }
        Ok(found)
    }

    /// The leader changes since the replicas formed a hub, less one for each kill.
    pub(super) fn unplanned_elections(&self) -> Result<usize> {
        let elections = self.logged("became leader", self.formed)?.len();
        elections.checked_sub(self.kills).context("no replica logged that it replaced the killed leader")
    }

    /// The commits in one replica's history.
    pub(super) fn history(&self, number: usize) -> Result<BTreeSet<String>> {
        let (context, address) = (&self.context, self.address(number));
        progress::block_on(async {
            let (mut client, mut commits) = (status_client::client(context, address)?, BTreeSet::new());
            let mut request = ListEventsRequest { kinds: vec![EventKind::Commit.into()], ..Default::default() };
            loop {
                let page = client.list_events(request.clone()).await?.into_inner();
                commits.extend(page.events.into_iter().map(|event| event.commit));
                if page.next_page_token.is_empty() {
                    return Ok(commits);
                }
                request.page_token = page.next_page_token;
            }
        })
    }

    /// How often each warning and error was logged.
    pub(super) fn warnings(&self) -> BTreeMap<String, usize> {
        let (logs, mut counts) = (self.processes.logs(), BTreeMap::new());
        for line in ["\"WARN\"", "\"ERROR\""].into_iter().flat_map(|level| log::containing(&logs, level)) {
            let message = line["fields"]["message"].as_str().unwrap_or_default();
            *counts.entry(message.chars().take(100).collect()).or_default() += 1;
        }
        counts
    }

    pub(super) fn hello_timeouts(&self) -> usize {
        self.processes.logs().matches(HELLO_TIMEOUT).count()
    }

    /// Fails if the replicas' states differ, or one has logged a fault of its own or of a spoke.
    pub(super) fn check_no_faults(&self) -> Result<()> {
        ensure!(self.total("diverged")? == 0, "the replicas' states have diverged");
        let logs = self.processes.logs();
        for phrase in ["rejected a delta", "quarantined", "after a protocol error", "a bug in drover-hub", "panicked"] {
            let line = logs.lines().find(|line| line.contains(phrase) && !line.contains(HELLO_TIMEOUT));
            ensure!(line.is_none(), "unexpected log line: {}", line.unwrap_or_default());
        }
        Ok(())
    }
}
