//! An application as Git declares it, apart from its content.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The first wave of a stage soaks this long if another wave follows it, unless it says otherwise.
const DEFAULT_SOAK_SECS: u64 = 60;

/// A stage's position in its pipeline.
pub type Stage = usize;

/// The digest of an object's identity.
pub type Object = u64;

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
    pub replaces: Vec<String>,
    pub objects: BTreeSet<Object>,
    /// The waves of all stages, in order.
    pub waves: Vec<Wave>,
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
    pub has_windows: bool,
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

/// What a wave does about a cluster that is offline before its update.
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
        self.waves.last().map_or(0, |wave| wave.stage + 1)
    }

    pub(crate) fn soak_secs(&self, index: usize) -> u64 {
        let is_first = index == 0 || self.waves[index - 1].stage != self.waves[index].stage;
        let is_followed = index + 1 < self.waves.len();
        self.waves[index].soak_secs.unwrap_or(if is_first && is_followed { DEFAULT_SOAK_SECS } else { 0 })
    }

    /// The position of the same wave in this policy. A wave is known by its stage and its name.
    pub(crate) fn position_of(&self, wave: &Wave) -> Option<usize> {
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
