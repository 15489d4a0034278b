//! Judges a cell from outside: by the objects in both clusters, and by requests to its Service.
//!
//! | Release | Fails at once if | Passes once |
//! |---|---|---|
//! | good | the canary returns to the first release | the later wave has it, and the Service answers from it |
//! | bad | the later wave gets it | the canary has returned to the first release, and the Service answers from that |

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::cell::{Cell, Kind, Workload};
use super::releases::{MARKER, settings_name};
use super::testbed::Testbed;
use crate::cluster::{Cluster, eventually};
use crate::manifests::{GOOD, NEXT};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough to reach each of three Pods in most tries.
const REQUESTS: usize = 6;

/// The content of both clusters at one moment.
pub(super) struct Snapshot {
    /// Empty while the API server is down.
    canary_markers: BTreeSet<String>,
    later_journal: String,
}

impl Snapshot {
    pub(super) fn take(testbed: &Testbed<'_>) -> Result<Self> {
        let path = format!("/api/v1/configmaps?fieldSelector=metadata.name={MARKER}");
        let config_maps = testbed.cluster.list(&path).unwrap_or_default();
        let markers = config_maps.iter().filter_map(|config_map| config_map["data"][MARKER].as_str());
        Ok(Self { canary_markers: markers.map(str::to_owned).collect(), later_journal: testbed.later_journal()? })
    }

    pub(super) fn later_has(&self, cell: &Cell, release: &str) -> bool {
        self.later_journal.contains(&cell.marker(release))
    }
}

/// How far the release under test has come in the canary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Committed,
    Applied,
    RolledBack,
}

#[derive(PartialEq, Eq)]
pub(super) enum Outcome {
    Waiting(String),
    Passed,
}

pub(super) struct Judge<'a> {
    pub(super) cell: &'a Cell,
    service: SocketAddr,
    stage: Stage,
    is_paused: bool,
}

impl<'a> Judge<'a> {
    /// Waits until the first release shows in both ways in which the next one will be looked for.
    pub(super) fn all(testbed: &Testbed<'_>, cells: &[&'a Cell]) -> Result<Vec<Self>> {
        let services = testbed.cluster.list("/api/v1/services")?;
        let snapshot = Snapshot::take(testbed)?;
        let mut judges = Vec::new();
        for cell in cells {
            ensure!(snapshot.later_has(cell, GOOD), "the later wave lacks the first release of {}", cell.name);
            let service = services.iter().find(|service| service["metadata"]["name"] == cell.name);
            let address = service.and_then(|service| service["spec"]["clusterIP"].as_str()).context("no Service")?;
            let service = SocketAddr::new(address.parse()?, 80);
            let judge =
                Self { cell, service, stage: Stage::Committed, is_paused: cell.kind == Kind::Good(Workload::Paused) };
            eventually(&cell.name, || judge.ensure_answer(GOOD))?;
            judges.push(judge);
        }
        Ok(judges)
    }

    /// Whether the update is far enough for a disturbance. The plain Deployment is then in its soak.
    pub(super) fn is_under_way(&self) -> bool {
        self.stage != Stage::Committed
            && (self.cell.kind != Kind::Good(Workload::Deployment) || self.ensure_answer(NEXT).is_ok())
    }

    /// An error is final; an outcome can still change.
    pub(super) fn observe(&mut self, cluster: &Cluster, snapshot: &Snapshot, elapsed: Duration) -> Result<Outcome> {
        let canary_has = |release| snapshot.canary_markers.contains(&self.cell.marker(release));
        if canary_has(NEXT) {
            self.stage = Stage::Applied;
        } else if canary_has(GOOD) && self.stage == Stage::Applied {
            self.stage = Stage::RolledBack;
        }
        let is_good = matches!(self.cell.kind, Kind::Good(_));
        let is_promoted = snapshot.later_has(self.cell, NEXT);
        ensure!(is_good || !is_promoted, "the bad release reached the next wave");
        ensure!(!is_good || self.stage != Stage::RolledBack, "the good release was rolled back");
        ensure!(!self.is_paused || !is_promoted, "the release reached the next wave while the Deployment was paused");
        if self.is_paused && elapsed > self.cell.disturbance.past_deadline() {
            self.resume(cluster)?;
        }
        let missing = match self.stage {
            Stage::Committed => "the release has not reached the canary".to_owned(),
            Stage::Applied if !is_good => "the bad release has not been rolled back".to_owned(),
            Stage::Applied if !is_promoted => "the good release has not reached the next wave".to_owned(),
            Stage::Applied | Stage::RolledBack => match self.ensure_answer(if is_good { NEXT } else { GOOD }) {
                Ok(()) => return Ok(Outcome::Passed),
                Err(error) => format!("{error:#}"),
            },
        };
        Ok(Outcome::Waiting(missing))
    }

    fn resume(&mut self, cluster: &Cluster) -> Result<()> {
        let name = &self.cell.name;
        self.ensure_answer(GOOD).context("the Deployment is paused")?;
        cluster
            .run(&["get", "configmap", &settings_name(GOOD), "--namespace", name])
            .context("the running Pod's ConfigMap must not be pruned")?;
        cluster.run(&["rollout", "resume", "deployment", name, "--namespace", name])?;
        self.is_paused = false;
        Ok(())
    }

    fn ensure_answer(&self, release: &str) -> Result<()> {
        for _ in 0..REQUESTS {
            let answer = self.request().context("the Service does not answer")?;
            ensure!(answer == release, "the Service answers {answer:?} instead of {release:?}");
        }
        Ok(())
    }

    /// Goes through kube-proxy's rules. A client Pod would itself be evicted or lose power.
    pub(super) fn request(&self) -> Result<String> {
        let mut stream = TcpStream::connect_timeout(&self.service, CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response.split_once("\r\n\r\n").context("incomplete response")?.1.trim().to_owned())
    }
}
