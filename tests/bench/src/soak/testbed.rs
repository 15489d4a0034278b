//! The soak's fleet, and the delivery of one commit to it.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proto_wire::status::GetFleetStatusRequest;
use tests_wire::status_client::{client, fleet_status};
use tokio::runtime::Runtime;

use super::content::{self, Change, LARGE_BUNDLE};
use super::memory::MemorySamples;
use super::operator::Operator;
use super::replicas::{NUMBERS, ReplicaSet};
use super::slow_spokes::SlowSpokes;
use crate::child::Child;
use crate::stats::Times;
use crate::{RunSize, connected, folder, log, progress, show};

/// Lets the followers and the spokes finish their work on a commit.
const PAUSE: Duration = Duration::from_secs(1);

/// All processes are killed on drop, before their files are removed.
pub(super) struct Testbed {
    /// The processes of the spokes that always read.
    pub(super) spokes: Vec<Child>,
    slow: SlowSpokes,
    pub(super) operator: Operator,
    _runtime: Runtime,
    pub(super) hub: ReplicaSet,
    pub(super) memory: MemorySamples,
    /// Including the slow ones.
    pub(super) clusters: usize,
    head: String,
    changes: Vec<Change>,
    _dir: tempfile::TempDir,
}

impl Testbed {
    /// Waits until every spoke has joined and runs every bundle.
    pub(super) fn start(shape: RunSize, nice: u8) -> Result<Self> {
        let ((temp_dir, dir), runtime) = (folder()?, crate::runtime(1)?);
        let (clusters, slow) = (shape.spokes, shape.spokes.div_ceil(100));
        show(&[("replicas, clusters, slow spokes among them", format!("{}, {clusters}, {slow}", NUMBERS.len()))]);
        let (hub, mut memory) = (ReplicaSet::start(&content::files(), &[], shape.timeout())?, MemorySamples::default());
        let (fleet, start) = (&hub.processes.fleet, Instant::now());
        let head = fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
        hub.retry("the first commit is published", || progress::check_assigned(&hub.context, hub.address(1), &head))?;
        hub.scrape_all()?;
        show(&[("memory by replica, no clusters", memory.sample(&hub)?)]);

        let token = |names: &str, label: &str| {
            fleet.drover(&[
                "cluster",
                "join-token",
                "--names",
                names,
                "--label",
                label,
                "--uses",
                &clusters.to_string(),
            ])
        };
        let readers = RunSize { spokes: clusters - slow, ..shape };
        let mut spokes = connected::spokes(readers, &dir, &token("cluster-*", "bench=true")?)?;
        // Real spokes have machines of their own, and their thousands of threads would starve the replicas.
        spokes.iter_mut().try_for_each(|process| process.request(&format!("nice {nice}")).map(drop))?;
        let slow = SlowSpokes::start(&hub, runtime.handle(), &token("slow-*", "slow=true")?, slow)?;
        let operator = Operator::new(&hub, runtime.handle().clone())?;
        let changes = Vec::new();
        let mut testbed =
            Self { spokes, slow, operator, _runtime: runtime, hub, memory, clusters, head, changes, _dir: temp_dir };
        let streams = testbed.hub.wait_streams(clusters)?;
        testbed.wait_reported()?;
        show(&[
            ("all joined and Healthy", format!("{:.0} s", start.elapsed().as_secs_f64())),
            ("spokes by replica; the leader", format!("{streams:?}; replica {}", testbed.hub.leader()?)),
            ("memory by replica, all connected", testbed.pause_and_sample()?),
        ]);
        Ok(testbed)
    }

    pub(super) fn commits(&self) -> usize {
        self.changes.len()
    }

    /// Makes a commit and waits until it is applied. Returns the time from when the hub saw it until each reading spoke
    /// had stored it, which is when a spoke acknowledges.
    pub(super) fn deliver_commit(&mut self) -> Result<Times> {
        let change = self.commit()?;
        let stored = self.wait_delivered(&change)?;
        let seen = log::of_commit_in(&self.hub.processes.logs(), "fetched a new commit", &change.commit)?;
        let mut times = Times::default();
        for time in stored {
            times.push(time.duration_since(seen).context("a spoke stored a delta before the hub saw the commit")?);
        }
        self.pause_and_sample()?;
        Ok(times)
    }

    pub(super) fn commit(&mut self) -> Result<Change> {
        self.spokes.iter_mut().try_for_each(|process| process.request("mark").map(drop))?;
        let change = content::commit(&self.hub.processes.fleet.repo, self.changes.len() + 1)?;
        self.head.clone_from(&change.commit);
        self.changes.push(change.clone());
        Ok(change)
    }

    /// Waits until the change is in every reading spoke's cluster and reported. Returns when each spoke stored it.
    pub(super) fn wait_delivered(&mut self, change: &Change) -> Result<Vec<SystemTime>> {
        let stored = connected::wait_stored(&mut self.spokes, self.hub.timeout)?;
        connected::wait_applied(&mut self.spokes, &change.name, &change.value, self.hub.timeout)?;
        self.wait_reported()?;
        Ok(stored)
    }

    /// Waits until the log says that every spoke that is not stalled runs the head.
    fn wait_reported(&self) -> Result<()> {
        let stalled = if self.slow.is_stalled() { self.slow.names.len() } else { 0 };
        self.hub.retry("every spoke has reported", || {
            let bundles =
                progress::check_assigned(&self.hub.context, self.hub.address(self.hub.leader()?), &self.head)?;
            ensure!(bundles.len() == content::BUNDLES + 1, "the hub has {} bundles", bundles.len());
            for bundle in bundles {
                let targets = if bundle.name == LARGE_BUNDLE { self.slow.names.len() } else { self.clusters };
                let done = bundle.applied.min(bundle.healthy) as usize;
                ensure!(bundle.clusters as usize == targets && done >= targets - stalled, "unfinished: {bundle:?}");
            }
            Ok(())
        })
    }

    pub(super) fn pause_and_sample(&mut self) -> Result<String> {
        std::thread::sleep(PAUSE);
        self.hub.scrape_all()?;
        self.memory.sample(&self.hub)
    }

    /// Stalls the slow spokes, or lets them read again and waits until they have caught up.
    pub(super) fn set_stalled(&mut self, is_stalled: bool) -> Result<()> {
        let was_stalled = self.slow.is_stalled();
        self.slow.set_stalled(is_stalled);
        if was_stalled && !is_stalled {
            self.wait_reported()?;
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Whether the hub sees every slow spoke as connected. Fails if one has acknowledged the last commit.
    pub(super) fn are_stalled_and_connected(&self) -> Result<bool> {
        let (context, address) = (&self.hub.context, self.hub.address(self.hub.leader()?));
        let request = GetFleetStatusRequest { clusters: self.slow.names.clone(), ..Default::default() };
        let clusters =
            progress::block_on(async { fleet_status(&mut client(context, address)?, request).await })?.clusters;
        ensure!(clusters.len() == self.slow.names.len(), "the hub knows {} slow spokes", clusters.len());
        for cluster in &clusters {
            ensure!(cluster.acked_generation < cluster.generation, "{} did not stop reading", cluster.name);
        }
        Ok(clusters.iter().all(|cluster| cluster.connected))
    }

    /// Checks that every replica has every acknowledged write and commit, and every spoke each bundle's last change.
    pub(super) fn check_nothing_lost(&mut self) -> Result<()> {
        for number in NUMBERS {
            // A follower may be a moment behind.
            self.hub.retry("every replica has every write and commit", || {
                self.operator.check_recorded(&self.hub, number)?;
                let history = self.hub.history(number)?;
                for Change { commit, .. } in &self.changes {
                    ensure!(history.contains(commit), "{commit} is not in the history of replica {number}");
                }
                progress::check_assigned(&self.hub.context, self.hub.address(number), &self.head)
            })?;
        }
        for change in self.changes.iter().rev().take(content::BUNDLES) {
            connected::wait_applied(&mut self.spokes, &change.name, &change.value, Duration::ZERO)?;
        }
        self.wait_reported()
    }
}
