//! Three replicas with a growing fleet of protocol-level clients.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hub_server::limits;

use super::content::{self, Change, LARGE_BUNDLE};
use super::replicas::{NUMBERS, ReplicaSet};
use crate::clients::{Clients, Counts, Options};
use crate::{progress, show};

/// Longer than the hub's pauses between batches of reports and of status.
const QUIET: Duration = Duration::from_millis(700);

pub(super) struct LoadedHub {
    clients: Vec<Clients>,
    pub(super) hub: ReplicaSet,
    pub(super) clusters: usize,
    pub(super) changes: Vec<Change>,
    head: String,
}

impl LoadedHub {
    pub(super) fn start(args: &[&str], timeout: Duration) -> Result<Self> {
        let hub = ReplicaSet::start(&content::files(), args, timeout)?;
        let head = hub.processes.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
        let this = Self { clients: Vec::new(), hub, clusters: 0, changes: Vec::new(), head };
        this.wait_reported()?;
        Ok(this)
    }

    /// Adds clients, and waits until all run every bundle.
    pub(super) fn grow(&mut self, clusters: usize) -> Result<()> {
        ensure!(clusters > self.clusters, "the fleet sizes must increase");
        let (fleet, count, start) = (&self.hub.processes.fleet, clusters - self.clusters, Instant::now());
        let uses = format!("--uses={count}");
        let token = fleet.drover(&["cluster", "join-token", "--names=cluster-*", "--label=bench=true", &uses])?;
        let joins_per_sec = NUMBERS.len() * limits::ENROLMENTS_PER_SEC_MAX as usize * 19 / 20;
        let options = Options { first: self.clusters, joins_per_sec, processes: 4, ..Options::new(count) };
        let mut clients = Clients::start(fleet.dir(), &token, options)?;
        // Real spokes have machines of their own.
        clients.broadcast("nice 10")?;
        clients.wait_connected(self.hub.timeout + Duration::from_millis(4) * u32::try_from(count)?)?;
        self.clients.push(clients);
        self.clusters = clusters;
        self.wait_reported()?;
        let streams = self.hub.wait_streams(clusters)?;
        show(&[(&format!("{clusters} clusters: {count} joined in"), format!("{:.0?}; {streams:?}", start.elapsed()))]);
        Ok(())
    }

    pub(super) fn commit(&mut self) -> Result<Change> {
        let change = content::commit(&self.hub.processes.fleet.repo, self.changes.len() + 1)?;
        self.head.clone_from(&change.commit);
        self.changes.push(change.clone());
        Ok(change)
    }

    pub(super) fn wait_holding(&mut self, change: &Change) -> Result<()> {
        self.clients.iter_mut().try_for_each(|all| all.wait_holding(&change.name, &change.value, self.hub.timeout))
    }

    /// The sum of one count over all clients.
    pub(super) fn count(&mut self, read: impl Fn(&Counts) -> usize) -> Result<usize> {
        self.clients.iter_mut().map(|all| Ok(read(&all.counts()?))).sum()
    }

    /// Waits until the log has paused on every replica, which costs them less than asking for the status.
    pub(super) fn wait_quiet(&self) -> Result<()> {
        self.hub.retry("the log is quiet", || {
            let [first, ..] = self.hub.metric("applied_index")?;
            std::thread::sleep(QUIET);
            let now = self.hub.metric("applied_index")?;
            ensure!(now == [first; 3], "the replicas are at the entries {now:?}");
            Ok(())
        })
    }

    /// Fails unless one replica's log says that every cluster runs the head.
    pub(super) fn check_reported(&self, number: usize) -> Result<()> {
        let bundles = progress::check_assigned(&self.hub.context, self.hub.address(number), &self.head)?;
        ensure!(bundles.len() == content::BUNDLES + 1, "the hub has {} bundles", bundles.len());
        for bundle in bundles.iter().filter(|bundle| bundle.bundle != LARGE_BUNDLE) {
            let counts = [bundle.clusters, bundle.applied, bundle.healthy].map(|count| count as usize);
            ensure!(counts == [self.clusters; 3], "unfinished: {bundle:?}");
        }
        Ok(())
    }

    pub(super) fn wait_reported(&self) -> Result<()> {
        self.hub.retry("every client has reported", || {
            self.check_reported(self.hub.leader()?).inspect_err(|_| std::thread::sleep(QUIET))
        })
    }
}
