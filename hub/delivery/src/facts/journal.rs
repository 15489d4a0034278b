//! The history of each stage, in the terms of people: numbered rollouts with their times, endings and causes.
//!
//! No rule reads it. A rollout outlives its release, so it has all that `drover history` prints.

use std::sync::Arc;

use hub_releases::facts::{Cluster, Number};
use hub_releases::policy::Stage;
use imbl::OrdMap;
use proto_model::failure::Failure;
use serde::{Deserialize, Serialize};

use super::actor::Actor;

/// The ended rollouts that a stage remembers. It also remembers the last completed one.
pub const ROLLOUTS_KEPT: usize = 20;

/// The failed clusters that a rollout names. The rest are only counted.
pub const FAILED_NAMED_MAX: usize = 50;

/// A stage, and the [number](Rollout::number) of one of its rollouts.
pub type Key = (Stage, u64);

/// The next number of a stage follows its highest one.
pub type Journal = OrdMap<Key, Arc<Rollout>>;

/// One release's way through one stage, or a rollback of that stage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    /// Counts from 1 in each stage, and goes on rising when the stage's bundles are regrouped.
    pub number: u64,
    /// The release that it deploys, or that a rollback returns to. The rules may have forgotten it. `None` if it belongs
    /// to a former application, or if clusters return to what they brought along.
    pub release: Option<Number>,
    /// Of that release; empty if unknown.
    pub commit: String,
    pub rollback: Option<Rollback>,
    /// When the release arrived at the stage. Its first wave can begin later.
    pub started_unix_millis: u64,
    /// The waves that have begun, in order. A rollback has none.
    pub waves: Vec<Wave>,
    /// `None` while it is under way, also if it is paused. A retry can take an ending back.
    pub ending: Option<Ending>,
    /// 0 without an ending.
    pub ended_unix_millis: u64,
    /// The number of clusters that it has updated. It is brought up to date when a wave or the rollout ends.
    pub moved: u64,
    /// In the order of their failures. A cluster stays listed when it goes back, and until it is retried or passes.
    pub failed: Vec<FailedCluster>,
    /// The number of failed clusters that `failed` lacks.
    pub failed_more: u64,
    /// Why a metric gate does not pass.
    pub gate: Option<Gate>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rollback {
    /// `None` if `onFailure` asked for it.
    pub by: Option<Actor>,
    /// The newest release that it withdraws. `None` if that belongs to a former application.
    pub from: Option<Number>,
    /// The clusters that have not gone back, or do not work there. It is counted from the rollback's end on.
    pub unrestored: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Wave {
    /// Its position among the release's waves.
    pub index: usize,
    /// Its name, with its group.
    pub title: String,
    pub began_unix_millis: u64,
    /// When it passed, or the rollout ended in it. 0 until then.
    pub ended_unix_millis: u64,
    /// The number of clusters that it had updated by then.
    pub moved: u64,
    pub approvers: Vec<Actor>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Ending {
    /// It stays so if the release is rolled back later.
    Completed,
    /// `wave` is a position among the release's waves. If `onFailure` rolls back, that is the next rollout.
    Failed {
        wave: usize,
    },
    Aborted(Actor),
    /// A person rolled it back before it had finished.
    RolledBack(Actor),
    /// A newer release or rollback has taken its place, on request or by itself.
    Superseded(Option<Actor>),
    /// Git has reverted the release, or a force-push has removed its commit.
    Reverted,
    /// The release was withdrawn from an earlier stage.
    Withdrawn,
    /// The hub was restored, or the stage's bundles were regrouped.
    Interrupted,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailedCluster {
    pub cluster: Cluster,
    /// The full name of the stage's bundle that `cause` is about.
    pub bundle: String,
    pub cause: Arc<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gate {
    /// Its position among the release's waves.
    pub wave: usize,
    /// False if a query has no data.
    pub is_breached: bool,
    /// Continues "because".
    pub reason: String,
}

impl Rollout {
    #[must_use]
    pub fn is_rollback(&self) -> bool {
        self.rollback.is_some()
    }

    #[must_use]
    pub fn is_under_way(&self) -> bool {
        self.ending.is_none()
    }

    /// Whether it passed its stage at once, because it changed no cluster there.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let is_instant = self.ending == Some(Ending::Completed) && self.started_unix_millis == self.ended_unix_millis;
        is_instant && self.moved == 0 && !self.is_rollback()
    }

    /// The wave at this position among the release's waves, if it has begun.
    #[must_use]
    pub fn wave(&self, index: usize) -> Option<&Wave> {
        self.waves.iter().find(|wave| wave.index == index)
    }

    #[must_use]
    pub fn failure_of(&self, cluster: Cluster) -> Option<&FailedCluster> {
        self.failed.iter().find(|failed| failed.cluster == cluster)
    }

    pub(crate) fn end(&mut self, ending: Ending, unix_millis: u64) {
        self.ending = Some(ending);
        self.ended_unix_millis = unix_millis;
        for wave in self.waves.iter_mut().filter(|wave| wave.ended_unix_millis == 0) {
            wave.ended_unix_millis = unix_millis;
        }
    }

    pub(crate) fn reopen(&mut self) {
        if self.ending.take().is_some() {
            self.ended_unix_millis = 0;
            self.gate = None;
        }
    }
}
