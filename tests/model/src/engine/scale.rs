//! Runs the engine alone on a large fleet, with a leader, encoded rows and one replica.
//!
//! Each application has an image, 2,000 fields that never change, a value for each of 20 regions and a value for each
//! cluster. Its waves are one canary, one region, and the rest with a tenth of the fleet at a time. Each round, a hundredth of
//! the fleet reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_releases::facts::{Cell, Clusters, Column, Flag, Rendering, Shared, Site, Verdict};
use hub_releases::obstacles::NoObstacles;
use hub_releases::policy::{Amount, Declaration, Grouping, Sample, Selector, Wave};
use hub_releases::rules::commits::{self, Head};
use hub_releases::{Hub, Moment, reports, rows};

const REGIONS: u32 = 20;
const CONSTANT_FIELDS: u64 = 2_000;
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

struct Git {
    commit: u64,
    /// The commits that have changed the image of every application.
    images: Vec<u64>,
    clusters: Clusters,
    declarations: Vec<Arc<Declaration>>,
}

impl Fleet {
    #[must_use]
    pub fn new(clusters: u32, applications: u64) -> Self {
        let waves = vec![
            Wave {
                name: "canary".into(),
                sample: Some(Sample { take: Amount::Count(1), cover: None }),
                ..Wave::default()
            },
            Wave { name: "early".into(), selector: Selector(FIRST_REGION.into()), ..Wave::default() },
            Wave { name: "rest".into(), max_concurrent: Some(Amount::Percent(10)), ..Wave::default() },
        ];
        let declarations = (0..applications).map(|number| {
            let name = format!("app{number}");
            Arc::new(Declaration { name, waves: waves.clone(), ..Declaration::default() })
        });
        let git = Git {
            commit: 0,
            images: Vec::new(),
            clusters: (0..clusters).collect(),
            declarations: declarations.collect(),
        };
        Self { leader: Hub::default(), logged: Hub::default(), replica: Hub::default(), git, now_secs: 0 }
    }

    /// Pushes a new image.
    pub fn release(&mut self) -> Result<Cost, Box<dyn std::error::Error>> {
        self.git.images.push(self.git.commit + 1);
        self.push()
    }

    /// Declares one more cluster.
    pub fn join(&mut self) -> Result<Cost, Box<dyn std::error::Error>> {
        self.git.clusters.insert(u32::try_from(self.git.clusters.len())?);
        self.push()
    }

    /// The size of the replica's state as rows. It fails unless they rebuild that state.
    pub fn snapshot_bytes(&self) -> Result<usize, Box<dyn std::error::Error>> {
        let mut rebuilt = Hub::default();
        let bytes = replicate(&rows::between(&rebuilt, &self.replica), &mut rebuilt)?;
        if rebuilt == self.replica { Ok(bytes) } else { Err("the snapshot differs from the state".into()) }
    }

    /// Plans until nothing more happens.
    fn push(&mut self) -> Result<Cost, Box<dyn std::error::Error>> {
        self.leader.sites.set(Site::Managed, self.git.clusters.clone());
        self.leader.sites.set(Site::Online, self.git.clusters.clone());
        let mut cost = Cost::default();
        let began = Instant::now();
        self.git.commit += 1;
        self.git.publish(&mut self.leader);
        cost.push = began.elapsed();
        loop {
            self.report();
            let plan = hub_releases::plan(&mut self.leader, Moment { now: self.now_secs, obstacles: &NoObstacles });
            cost.plans += 1;
            cost.moves += plan.moves.iter().map(|step| step.clusters.len()).sum::<u64>();
            let changes = rows::between(&self.logged, &self.leader);
            self.logged = self.leader.clone();
            self.now_secs = match plan.wake_at {
                _ if !changes.is_empty() => self.now_secs + 1,
                Some(at) => at,
                None => break,
            };
            cost.log_bytes += replicate(&changes, &mut self.replica)?;
        }
        cost.rollout = began.elapsed() - cost.push;
        Ok(cost)
    }

    /// Whether every cluster has passed with the newest release, and the replica knows it.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let is_current = self.replica.applications.iter().all(|app| {
            let updated =
                app.deployments.runs.select(|version| version.release == Some(app.releases.next_number() - 1));
            updated & app.deployments.flags.get(&Flag::Passed) == self.git.clusters
        });
        is_current && self.replica == self.leader
    }

    fn report(&mut self) {
        let batch = self.git.clusters.len().div_ceil(100) as usize;
        for app in self.leader.applications.iter_mut() {
            let started = app.deployments.verdict.get(&Verdict::Starting).iter().take(batch).collect();
            reports::verdict(app, &started, Verdict::Passing);
        }
    }
}

/// Returns the size of the log entry.
fn replicate(changes: &[rows::Row], replica: &mut Hub) -> Result<usize, Box<dyn std::error::Error>> {
    let mut entry = Vec::new();
    ciborium::into_writer(changes, &mut entry)?;
    ciborium::from_reader::<Vec<rows::Row>, _>(&*entry)?.iter().for_each(|row| rows::store(replica, row));
    Ok(entry.len())
}

/// Spreads a number over 64 bits, as the digest of a real name or value is.
fn digest(number: u64) -> u64 {
    (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Head for Git {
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
}

impl Git {
    fn publish(&self, hub: &mut Hub) {
        for (id, declaration) in self.declarations.iter().enumerate() {
            let app = commits::declare(hub, id, Arc::clone(declaration));
            let mut stages = Column::default();
            stages.set(0, self.clusters.clone());
            commits::place(app, stages, |release, moved| self.render(release.commit, moved));
            if self.images.last() == Some(&self.commit) {
                commits::release(app, self.commit, &self.clusters, &self.render(self.commit, &self.clusters));
            }
        }
        commits::settle(hub, self, &hub.applications.ids());
    }

    fn render(&self, commit: u64, clusters: &Clusters) -> Rendering {
        let mut variables: BTreeMap<Cell, Clusters> = BTreeMap::new();
        for cluster in clusters {
            variables.entry((1, (cluster % REGIONS).into())).or_default().insert(cluster);
            variables.entry((2, cluster.into())).or_default().insert(cluster);
        }
        let all = Shared::from(clusters.clone());
        let image = (0, self.images.partition_point(|changed| *changed <= commit) as u64);
        let common = (3..3 + CONSTANT_FIELDS).map(|field| (field, 0)).chain([image]).map(|cell| (cell, all.clone()));
        let cells = common.chain(variables.into_iter().map(|(cell, own)| (cell, own.into())));
        let cells = cells.map(|((field, value), clusters)| ((digest(field), digest(value)), clusters));
        Rendering { cells: cells.collect(), ..Rendering::default() }
    }
}
