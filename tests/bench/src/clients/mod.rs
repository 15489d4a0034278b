//! Protocol-level clients, which load a hub as spokes do, at a fraction of their cost.
//!
//! Each joins with its own key, keeps one mutual-TLS connection, and acknowledges a delta once all its parts have
//! arrived. It applies nothing, answers no query, and sends no age key. [`Clients`] is the parent's
//! handle to the child processes that run them.

mod connection;
mod content;
mod ledger;
pub(crate) mod process;
mod shared;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use tests_tools::sys;

use crate::child::Child;

const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Options {
    /// The number in the first client's name, which is `cluster-00000` for 0.
    pub(crate) first: usize,
    pub(crate) count: usize,
    /// More are used if these would run out of file descriptors.
    pub(crate) processes: usize,
    /// The number of source addresses, from 127.1.0.1 upwards, which the clients take in turn.
    pub(crate) sources: u16,
    /// For all processes together. Joins slow down if the hub does not keep up.
    pub(crate) joins_per_sec: usize,
    /// The size of a record that each client syncs to its own file before it acknowledges.
    pub(crate) record_bytes: Option<usize>,
    /// The last of each so many numbers gets no client.
    pub(crate) offline_every: Option<usize>,
    /// Whether clients also keep receipts, and send facts, live fields and a report of their progress before each Healthy one.
    pub(crate) is_like_spoke: bool,
}

impl Options {
    pub(crate) fn new(count: usize) -> Self {
        Self {
            first: 0,
            count,
            processes: 2,
            sources: 250,
            joins_per_sec: 1_000,
            record_bytes: None,
            offline_every: None,
            is_like_spoke: false,
        }
    }

    fn numbers(self) -> impl Iterator<Item = usize> {
        let is_online = move |number: &usize| self.offline_every.is_none_or(|each| !(number + 1).is_multiple_of(each));
        (self.first..self.first + self.count).filter(is_online)
    }

    fn shares(self) -> Result<Vec<Self>> {
        // A connection, a spare for one that is closing, and the record.
        let descriptors = 2 + u64::from(self.record_bytes.is_some());
        let most = (sys::descriptor_limits()?.0 / descriptors).max(1) as usize;
        let processes = self.processes.max(self.count.div_ceil(most)).max(1);
        let each = self.count.div_ceil(processes).max(1);
        let share = |offset: usize| Self {
            first: self.first + offset,
            count: each.min(self.count - offset),
            joins_per_sec: (self.joins_per_sec / processes).max(1),
            ..self
        };
        Ok((0..self.count).step_by(each).map(share).collect())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) joined: usize,
    /// Open streams that the hub has welcomed, by the replica's address.
    pub(crate) by_address: BTreeMap<String, usize>,
    /// Totals since the start.
    pub(crate) sessions: usize,
    pub(crate) acks: usize,
    pub(crate) redirects: usize,
    /// The reason for one of the latest failed attempts.
    pub(crate) last_error: Option<String>,
}

impl Counts {
    pub(crate) fn connected(&self) -> usize {
        self.by_address.values().sum()
    }

    fn merge(&mut self, other: Self) {
        self.joined += other.joined;
        self.sessions += other.sessions;
        self.acks += other.acks;
        self.redirects += other.redirects;
        self.last_error = other.last_error.or(self.last_error.take());
        for (address, streams) in other.by_address {
            *self.by_address.entry(address).or_default() += streams;
        }
    }
}

/// Every method fails once a client has seen the hub break the protocol or reject it permanently.
pub(crate) struct Clients {
    pub(crate) processes: Vec<Child>,
    count: usize,
}

impl Clients {
    /// Returns while the clients are still joining. The token must allow the names `cluster-*`.
    pub(crate) fn start(dir: &Path, token: &str, options: Options) -> Result<Self> {
        let dir = dir.to_str().context("the temporary folder is not UTF-8")?;
        let start = |share: Options| -> Result<Child> {
            let mut child = Child::start(&["clients", "--dir", dir, "--options", &serde_json::to_string(&share)?])?;
            child.send(token.trim())?;
            Ok(child)
        };
        Ok(Self {
            processes: options.shares()?.into_iter().map(start).collect::<Result<_>>()?,
            count: options.numbers().count(),
        })
    }

    pub(crate) fn counts(&mut self) -> Result<Counts> {
        let mut total = Counts::default();
        for response in self.broadcast("counts")? {
            total.merge(serde_json::from_value(response)?);
        }
        Ok(total)
    }

    /// The number of clients that hold a ConfigMap with this name, and this value under any key.
    pub(crate) fn holding(&mut self, name: &str, value: &str) -> Result<usize> {
        let responses = self.broadcast(&format!("holding {name} {value}"))?;
        responses.into_iter().map(|response| Ok(serde_json::from_value::<usize>(response)?)).sum()
    }

    /// Whether clients report each bundle as Applied and Healthy, as they do at first. Withheld reports follow later.
    pub(crate) fn set_reporting(&mut self, is_on: bool) -> Result<()> {
        self.broadcast(&format!("reporting {is_on}")).map(drop)
    }

    pub(crate) fn wait_connected(&mut self, timeout: Duration) -> Result<()> {
        self.wait_until("are connected", timeout, |all| Ok(all.counts()?.connected() == all.count))
    }

    pub(crate) fn wait_holding(&mut self, name: &str, value: &str, timeout: Duration) -> Result<()> {
        self.wait_until(&format!("hold {name}={value}"), timeout, |all| Ok(all.holding(name, value)? == all.count))
    }

    pub(crate) fn wait_until(
        &mut self,
        condition: &str,
        timeout: Duration,
        mut is_met: impl FnMut(&mut Self) -> Result<bool>,
    ) -> Result<()> {
        let start = Instant::now();
        while !is_met(self)? {
            ensure!(start.elapsed() < timeout, "timed out waiting until the clients {condition}: {:?}", self.counts()?);
            std::thread::sleep((start.elapsed() / 50).clamp(POLL_MIN, POLL_MAX));
        }
        Ok(())
    }

    /// Sends one of the commands of [`process`] to every process.
    pub(crate) fn broadcast(&mut self, command: &str) -> Result<Vec<Json>> {
        self.processes.iter_mut().try_for_each(|process| process.send(command))?;
        self.processes.iter_mut().map(Child::receive).collect()
    }
}
