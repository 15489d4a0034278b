//! Runs the engine alone on a large fleet, with a leader, encoded rows and one replica.
//!
//! Each application has an image, a value for each of 20 regions and a value for each cluster. Its waves are one canary, one
//! region, and the rest with a tenth of the fleet at a time. Each round, a hundredth of the fleet reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_releases::facts::{Cells, Clusters, Flag, Site, Verdict};
use hub_releases::policy::{Declaration, Grouping, Sample, Selector, Wave};
use hub_releases::rules::commits::{self, Head};
use hub_releases::{Hub, reports, rows};

const REGIONS: u32 = 20;
const FIRST_REGION: &str = "first region";

/// The cost of one commit, from its push until the fleet is at rest.
#[derive(Debug, Default)]
pub struct Cost {
    pub push: Duration,
    /// Includes the reports, the rows, their encoding and the replica.
    pub rollout: Duration,
    pub plans: usize,
    pub moves: u64,
    pub log_bytes: usize,
}

/// A fleet whose every update works.
pub struct Fleet {
    leader: Hub,
    /// The leader at its last entry.
    logged: Hub,
    replica: Hub,
    git: Git,
    now_secs: u64,
}

/// Each commit changes the image of every application.
struct Git {
    commit: u64,
    clusters: Clusters,
    declarations: Vec<Arc<Declaration>>,
}

impl Fleet {
    #[must_use]
    pub fn new(clusters: u32, applications: u64) -> Self {
        let waves = vec![
            Wave { name: "canary".into(), sample: Some(Sample { take: 1, cover: None }), ..Wave::default() },
            Wave { name: "early".into(), selector: Selector(FIRST_REGION.into()), ..Wave::default() },
            Wave { name: "rest".into(), max_concurrent: Some(u64::from(clusters).div_ceil(10)), ..Wave::default() },
        ];
        let declarations = (0..applications).map(|number| {
            let name = format!("app{number}");
            Arc::new(Declaration { name, objects: [number].into(), waves: waves.clone(), ..Declaration::default() })
        });
        let git = Git { commit: 0, clusters: (0..clusters).collect(), declarations: declarations.collect() };
        let mut leader = Hub::default();
        leader.sites.set(Site::Managed, git.clusters.clone());
        leader.sites.set(Site::Online, git.clusters.clone());
        Self { leader, logged: Hub::default(), replica: Hub::default(), git, now_secs: 0 }
    }

    /// Pushes a commit, and plans until nothing more happens.
    pub fn release(&mut self) -> Result<Cost, Box<dyn std::error::Error>> {
        let mut cost = Cost::default();
        let began = Instant::now();
        self.git.commit += 1;
        commits::push(&mut self.leader, &self.git);
        cost.push = began.elapsed();
        loop {
            self.report();
            let plan = hub_releases::plan(&mut self.leader, self.now_secs);
            cost.plans += 1;
            cost.moves += plan.moves.iter().map(|step| step.clusters.len()).sum::<u64>();
            let changes = rows::between(&self.logged, &self.leader);
            self.logged = self.leader.clone();
            self.now_secs = match plan.wake_at {
                _ if !changes.is_empty() => self.now_secs + 1,
                Some(at) => at,
                None => break,
            };
            let mut entry = Vec::new();
            ciborium::into_writer(&changes, &mut entry)?;
            cost.log_bytes += entry.len();
            let changes: Vec<rows::Row> = ciborium::from_reader(&*entry)?;
            changes.iter().for_each(|row| rows::store(&mut self.replica, row));
        }
        cost.rollout = began.elapsed() - cost.push;
        Ok(cost)
    }

    /// Whether every cluster has passed with the newest release, and the replica knows it.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let is_current = self.replica.applications.iter().all(|app| {
            let updated = app.deployments.runs.select(|version| version.release == Some(app.releases.len() - 1));
            updated & app.deployments.flags.get(&Flag::Passed) == self.git.clusters
        });
        is_current && self.replica == self.leader
    }

    fn report(&mut self) {
        let batch = self.git.clusters.len().div_ceil(100) as usize;
        for app in &mut self.leader.applications {
            let started = app.deployments.verdict.get(&Verdict::Starting).iter().take(batch).collect();
            reports::verdict(app, &started, Verdict::Passing);
        }
    }
}

impl Head for Git {
    fn commit(&self) -> u64 {
        self.commit
    }

    fn declarations(&self) -> &[Arc<Declaration>] {
        &self.declarations
    }

    fn includes(&self, _: u64) -> bool {
        true
    }

    fn select(&self, selector: &Selector) -> Clusters {
        let step = if selector.0 == FIRST_REGION { REGIONS } else { 1 };
        self.clusters.iter().step_by(step as usize).collect()
    }

    fn group(&self, _: &Grouping) -> Vec<Clusters> {
        Vec::new()
    }

    fn changed_since(&self, _: &str, _: u64) -> Clusters {
        self.clusters.clone()
    }

    fn render(&self, _: &str, commit: u64, clusters: &Clusters) -> Cells {
        let mut cells = Cells::from([((0, commit), clusters.clone())]);
        for cluster in clusters {
            cells.entry((1, (cluster % REGIONS).into())).or_default().insert(cluster);
            cells.entry((2, cluster.into())).or_default().insert(cluster);
        }
        cells
    }
}
