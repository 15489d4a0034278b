//! An application as Git declares it, apart from its content.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The first wave of a stage soaks this long if another wave follows it, unless it says otherwise.
const DEFAULT_SOAK_SECS: u64 = 60;

/// Names a stage within its application. It stays the same when other stages come or go.
pub type Stage = usize;

/// A label selector in a canonical form. Only the caller reads it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Selector(pub String);

/// The labels by whose values `cover` or `sameLabel` groups clusters. Only the caller reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grouping(pub String);

/// The bundles that declare one `application`, in all its stages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    pub name: String,
    /// The waves of all stages. Those of a stage are together, and follow those of the stage before.
    pub waves: Vec<Wave>,
    /// The stage before each stage but the first. Several can follow the same one.
    pub upstream: BTreeMap<Stage, Stage>,
    pub dependencies: Vec<Dependency>,
    /// It has `watch: all`, or changes cluster-scoped objects or `kube-system`.
    pub watches_all: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wave {
    pub name: String,
    pub stage: Stage,
    pub selector: Selector,
    pub sample: Option<Sample>,
    pub approvals: usize,
    pub soak_secs: Option<u64>,
    pub grace_secs: u64,
    pub max_concurrent: Option<Amount>,
    pub budget: Amount,
    pub has_metric_gate: bool,

    pub on_failure: OnFailure,
    pub offline: Offline,
    pub reverts_at_site: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Amount {
    Count(u64),
    Percent(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFailure {
    #[default]
    Pause,
    RollBack,
    /// `pauseAfterHooks`: like `Pause` once a hook of the release has run in the stage.
    RollBackBeforeHooks,
    /// Failed clusters hold nothing. A metric gate still does.
    Continue,
}

/// A wave's handling of a cluster that is offline before its update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offline {
    #[default]
    Skip,
    Wait,
    Fail,
}

/// A wave with `take` or `cover` has only some of the clusters that it selects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub take: Amount,
    pub cover: Option<Grouping>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub name: String,
    /// The stage of the other application. `None` means whichever the cluster is in.
    pub stage: Option<Stage>,
    /// The clusters in which the dependency applies.
    pub selector: Selector,
    pub until_current: bool,
    /// Set by `sameLabel`. Otherwise the dependency is in the same cluster.
    pub sites: Option<Grouping>,
}

impl Default for Amount {
    fn default() -> Self {
        Self::Count(0)
    }
}

impl Amount {
    /// A percentage is rounded down.
    pub(crate) fn of(self, total: impl FnOnce() -> u64) -> u64 {
        match self {
            Self::Count(count) => count,
            Self::Percent(percent) => total() * percent / 100,
        }
    }
}

impl Declaration {
    pub(crate) fn stage_count(&self) -> usize {
        self.waves.iter().map(|wave| wave.stage + 1).max().unwrap_or(0)
    }

    /// The position of the stage's first wave.
    #[must_use]
    pub fn first_wave(&self, stage: Stage) -> Option<usize> {
        self.waves.iter().position(|wave| wave.stage == stage)
    }

    /// The wave that a release passes just before this one.
    #[must_use]
    pub fn previous(&self, index: usize) -> Option<usize> {
        let stage = self.waves[index].stage;
        let earlier = |stage: Stage| self.waves[..index].iter().rposition(|wave| wave.stage == stage);
        earlier(stage).or_else(|| earlier(*self.upstream.get(&stage)?))
    }

    pub(crate) fn has_stage_after(&self, stage: Stage) -> bool {
        self.upstream.values().any(|upstream| *upstream == stage)
    }

    /// Whether `stage` is `first`, or comes after it.
    pub(crate) fn is_from(&self, first: Stage, stage: Stage) -> bool {
        std::iter::successors(Some(&stage), |stage| self.upstream.get(stage)).any(|stage| *stage == first)
    }

    /// The wave's own `soak`, or its default.
    #[must_use]
    pub fn soak_secs(&self, index: usize) -> u64 {
        let wave = &self.waves[index];
        let is_first = self.first_wave(wave.stage) == Some(index);
        let is_last = self.waves.get(index + 1).is_none_or(|next| next.stage != wave.stage);
        let is_followed = !is_last || self.has_stage_after(wave.stage);
        wave.soak_secs.unwrap_or(if is_first && is_followed { DEFAULT_SOAK_SECS } else { 0 })
    }

    /// The position of the same wave in this policy. A wave is known by its stage and its name.
    #[must_use]
    pub fn position_of(&self, wave: &Wave) -> Option<usize> {
        self.waves.iter().position(|own| own.stage == wave.stage && own.name == wave.name)
    }

    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        let waves = self.waves.iter().map(|wave| &wave.selector);
        waves.chain(self.dependencies.iter().map(|dependency| &dependency.selector))
    }

    pub(crate) fn groupings(&self) -> impl Iterator<Item = &Grouping> {
        let covers = self.waves.iter().filter_map(|wave| wave.sample.as_ref()?.cover.as_ref());
        covers.chain(self.dependencies.iter().filter_map(|dependency| dependency.sites.as_ref()))
    }
}
