//! The parts of a team's repository that stay the same for a whole history: its applications, stages and waves.

use serde::{Deserialize, Serialize};

use crate::git::{App, Cluster, Env, Labels, Quality, Revision};

pub const SOAK_MILLIS: u64 = 20_000;
pub const DEADLINE_MILLIS: u64 = 40_000;
/// Each maintenance window opens once in this time, for a minute.
pub const DAY_MILLIS: u64 = 240_000;
/// The wall-clock time at which a history begins.
pub const START_UNIX_MILLIS: u64 = 1_700_000_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    pub web: Layout,
    pub db: Option<Layout>,
    /// How `web` depends on `db`.
    pub dependency: Option<Dependency>,
    /// Whether a dependency in the same cluster has a `selector` for the region `eu`.
    pub depends_only_in_eu: bool,
    /// Whether the canary is chosen by `take: 1` instead of a label.
    pub takes_canary: bool,
    /// Whether a canary wave with `take` has `cover: [region]`.
    pub covers_regions: bool,
    /// Whether the last wave has `groupBy: region`.
    pub groups_by_region: bool,
    /// Whether every wave has `maxConcurrent: 1`.
    pub updates_one_at_a_time: bool,
    /// Whether the waves of production have `prepull`.
    pub prepulls: bool,
    pub approves_canary: bool,
    pub approves_rest: bool,
    /// `approval: {count: 2}` instead of `required`.
    pub needs_two_people: bool,
    /// `onFailure: rollback` instead of `pause`.
    pub rolls_back: bool,
    /// Whether workloads use a variable without a default, for which each cluster has its own value.
    pub has_store_ids: bool,
    /// Whether the applications are charts that get the cluster's name as a late variable.
    pub has_late_values: bool,
    /// Whether the applications are charts that generate a password for each cluster.
    pub has_generated_values: bool,
    /// Whether the waves of production have `windows: cluster`. Each region has its own time zone.
    pub has_windows: bool,
    /// Whether the waves with a soak have a metric gate.
    pub has_metric_gates: bool,
    /// `revertIfCutOff`, with a failure budget of half a wave.
    pub reverts_at_site: bool,
    /// Whether `web` has a ConfigMap that the team can split off into a bundle of its own.
    pub has_assets: bool,
    /// Whether `web` fails while `db` does.
    pub web_needs_db: bool,
    /// `watch: all`.
    pub watches_all: bool,
    /// Whether `web` and `db` declare the same `application`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_one_application: bool,
    /// Whether real processes play the history, with short soaks.
    pub runs_in_real_time: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Layout {
    /// One bundle for each environment, linked by `promotedFrom`.
    #[default]
    Stages,
    /// One bundle for all clusters.
    Plain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dependency {
    UntilInstalled,
    UntilCurrent,
    /// A site is one environment in one region.
    SameSite,
}

/// A bundle under any of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bundle {
    pub app: App,
    pub stage: Option<Env>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wave {
    /// All clusters outside production.
    Lab,
    Canary,
    Rest,
}

impl Bundle {
    /// Reads a name such as `main/web-prod-2`.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let app = if name.contains(App::Db.name()) { App::Db } else { App::Web };
        Self { app, stage: Env::ALL.into_iter().find(|env| name.contains(env.name())) }
    }

    #[must_use]
    pub fn previous_stage(self) -> Option<Self> {
        let stage = Env::ALL.into_iter().rfind(|env| Some(*env) < self.stage)?;
        Some(Self { stage: Some(stage), ..self })
    }

    #[must_use]
    pub fn targets(self, env: Env) -> bool {
        self.stage.is_none_or(|stage| stage == env)
    }

    #[must_use]
    pub fn waves(self) -> &'static [Wave] {
        match self.stage {
            None => &[Wave::Lab, Wave::Canary, Wave::Rest],
            Some(Env::Prod) => &[Wave::Canary, Wave::Rest],
            Some(Env::Dev | Env::Staging) => &[Wave::Lab],
        }
    }
}

impl Setup {
    #[must_use]
    pub fn soak_millis(&self) -> u64 {
        if self.runs_in_real_time { 1_000 } else { SOAK_MILLIS }
    }

    /// Whether `web` depends on the `db` of its own cluster.
    #[must_use]
    pub fn is_linked(&self) -> bool {
        matches!(self.dependency, Some(Dependency::UntilInstalled | Dependency::UntilCurrent))
    }

    /// Whether `web` waits for its dependency in a cluster with these labels, if it has one.
    #[must_use]
    pub fn selects_dependency(&self, labels: Labels) -> bool {
        !self.is_linked() || !self.depends_only_in_eu || labels.region == "eu"
    }

    /// Whether `web` fails beside this revision of `db`.
    #[must_use]
    pub fn takes_web_down(&self, db: Revision, cluster: Cluster) -> bool {
        db.has(Quality::BreaksWeb) || self.web_needs_db && !db.is_healthy_in(cluster) && !db.cuts_off(cluster)
    }

    #[must_use]
    pub fn apps(&self) -> &'static [App] {
        if self.db.is_some() { &[App::Web, App::Db] } else { &[App::Web] }
    }

    /// The bundle that deploys an application to an environment.
    #[must_use]
    pub fn bundle(&self, app: App, env: Env) -> Bundle {
        let layout = if app == App::Web { Some(self.web) } else { self.db };
        Bundle { app, stage: (layout == Some(Layout::Stages)).then_some(env) }
    }

    #[must_use]
    pub fn needs_approval(&self, wave: Wave) -> bool {
        match wave {
            Wave::Lab => false,
            Wave::Canary => self.approves_canary,
            Wave::Rest => self.approves_rest,
        }
    }

    /// Whether a cluster with these labels is outside its maintenance window. The clocks in the region `us` are three and a
    /// half hours behind, which shifts its window by two minutes.
    #[must_use]
    pub fn is_window_closed(&self, labels: Labels, at_millis: u64) -> bool {
        let minute = (START_UNIX_MILLIS + at_millis) % DAY_MILLIS / 60_000;
        self.has_windows && labels.env == Env::Prod && minute != if labels.region == "us" { 2 } else { 0 }
    }

    /// Whether a cluster with these labels certainly gets nothing before all approvals.
    #[must_use]
    pub fn is_behind_every_approval(&self, labels: Labels) -> bool {
        [Wave::Canary, Wave::Rest].into_iter().all(|wave| !self.needs_approval(wave) || wave <= self.first_wave(labels))
    }

    /// The earliest wave that a cluster with these labels can be in.
    #[must_use]
    pub fn first_wave(&self, labels: Labels) -> Wave {
        match labels.env {
            Env::Dev | Env::Staging => Wave::Lab,
            Env::Prod if self.takes_canary || labels.is_canary => Wave::Canary,
            Env::Prod => Wave::Rest,
        }
    }
}
