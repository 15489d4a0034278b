//! Reads both clusters and Drover's reports. All releases share each reading, because it starts four processes.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use serde_json::Value as Json;
use tests_tools::fleet;

use crate::site::{CANARY, Site};

/// Each bundle gets a ServiceAccount with this label. Its annotation `MARKER:BUNDLE=REVISION` shows what a cluster holds.
pub(super) const MARKER: &str = "test-revision";
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Observer(Mutex<Option<Arc<Snapshot>>>);

pub(super) struct Snapshot {
    taken: Instant,
    /// The revision of each bundle.
    pub(super) canary: BTreeMap<String, usize>,
    /// The highest revision of each bundle in the later wave's journal, which also has those that came and went.
    pub(super) later: BTreeMap<String, usize>,
    explanation: Json,
    rollouts: Json,
}

impl Observer {
    pub(super) fn snapshot(&self, site: &Site) -> Result<Arc<Snapshot>> {
        let mut last = self.0.lock();
        match &*last {
            Some(snapshot) if snapshot.taken.elapsed() < SNAPSHOT_LIFETIME => Ok(Arc::clone(snapshot)),
            _ => Ok(Arc::clone(last.insert(Arc::new(Snapshot::take(site)?)))),
        }
    }
}

impl Snapshot {
    fn take(site: &Site) -> Result<Self> {
        let accounts = site.cluster.list(&format!("/api/v1/serviceaccounts?labelSelector={MARKER}"))?;
        let markers = accounts.iter().filter_map(|account| account["metadata"]["annotations"][MARKER].as_str());
        // The journal has megabytes, which a debug build searches slowly.
        let mut grep = Command::new("grep");
        grep.env("LC_ALL", "C").args(["--text", "--only-matching", &format!("{MARKER}:[a-z0-9-]*=[0-9]")]);
        grep.arg(site.later_journal().context("the later wave is not a process")?);
        Ok(Self {
            canary: highest_revisions(markers),
            later: highest_revisions(fleet::run(grep)?.lines()),
            explanation: site.json(&["explain", CANARY])?,
            rollouts: site.json(&["rollout", "list"])?,
            taken: Instant::now(),
        })
    }

    pub(super) fn verdict(&self, bundle: &str) -> &str {
        entry(&self.explanation["bundles"], bundle)["verdict"].as_str().unwrap_or("no verdict")
    }

    pub(super) fn rollout_status(&self, bundle: &str) -> &str {
        entry(&self.rollouts["rollouts"], bundle)["status"].as_str().unwrap_or("unknown")
    }

    /// The fault that Drover shows for the bundle at the canary.
    pub(super) fn fault(&self, bundle: &str) -> Option<String> {
        let status = entry(&self.explanation["bundles"], bundle);
        let is_faulty = status["verdict"] == "Failing" || status["health"] == "Degraded" || status["sync"] == "Failed";
        let problem = &status["problems"][0];
        let parts = [&problem["object"], &problem["message"]].map(|part| part.as_str().unwrap_or("-"));
        is_faulty.then(|| parts.join(": "))
    }
}

fn entry<'a>(list: &'a Json, bundle: &str) -> &'a Json {
    let name = format!("main/{bundle}");
    list.as_array().into_iter().flatten().find(|entry| entry["bundle"] == name).unwrap_or(&Json::Null)
}

fn highest_revisions<'a>(markers: impl Iterator<Item = &'a str>) -> BTreeMap<String, usize> {
    let parse = |marker: &str| {
        let (bundle, revision) = marker.split_once(':')?.1.split_once('=')?;
        Some((bundle.to_owned(), revision.parse::<usize>().ok()?))
    };
    let mut revisions = BTreeMap::new();
    for (bundle, revision) in markers.filter_map(parse) {
        let highest = revisions.entry(bundle).or_default();
        *highest = revision.max(*highest);
    }
    revisions
}
