//! A release, the marks that it collects on its way through the pipeline, and the stops that it leaves behind.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clusters::Shared;
use super::column::Column;
use super::content::{ContentId, Field};

use crate::policy::{Declaration, Stage};

/// Counts the releases of one application.
pub type Number = usize;
/// Counts the heads that the hub has accepted.
pub type Commit = u64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub number: Number,
    pub commit: Commit,
    pub declaration: Arc<Declaration>,
    /// No other release has this id. The content is rendered again for a cluster that enters a stage.
    pub content: ContentId,
    pub marks: Marks,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// `None` for content that the cluster brought along, from another stage or from before a restore.
    pub release: Option<Number>,
    pub content: ContentId,
}

/// The part of a release that can change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    pub branch: Branch,
    pub waves: Vec<WaveMark>,
    pub stages: Vec<StageMark>,
}

/// How Git's head relates to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Branch {
    Included,
    /// It has set one of the release's fields back to an earlier value.
    Reverted,
    /// A force-push has removed the release's commit.
    Removed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaveMark {
    pub approvals: usize,
    pub progress: Progress,
    /// The clusters that a wave with a sample has chosen.
    pub canaries: Shared,
    /// Those of them that the wave has updated.
    pub updated: Shared,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    #[default]
    Waiting,
    Begun,
    /// Begun in place of a release that was still advancing.
    Overtaking,
    Passed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageMark {
    pub standing: Standing,
    pub is_hotfix: bool,
    pub is_expedited: bool,
    pub passes_freezes: bool,
    pub has_run_hook: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    #[default]
    Open,
    Failed,
    Aborted,
    RolledBack,
}

/// The changes of `release` must not return to `stage` unnoticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    pub stage: Stage,
    pub release: Number,
    pub cause: Cause,
    /// A person has let this release go on, and so all newer ones.
    pub lifted_from: Option<Number>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// An abort or a rollback of the releases after `base`.
    Person { base: Option<Number> },
    /// For each field, the failed clusters in which it differed from what had last worked there.
    Failure(Column<Field>),
}

impl Release {
    #[must_use]
    pub fn version(&self) -> Version {
        Version { release: Some(self.number), content: self.content }
    }

    /// Whether it is not withdrawn from the stage.
    #[must_use]
    pub fn is_open(&self, stage: Stage) -> bool {
        self.marks.stages.get(stage).is_none_or(|mark| mark.standing == Standing::Open)
    }

    /// Whether it is withdrawn from the stage, and its clusters there must go back.
    #[must_use]
    pub fn is_rolled_back(&self, stage: Stage) -> bool {
        self.marks.stages.get(stage).is_some_and(|mark| mark.standing == Standing::RolledBack)
    }

    /// Whether the stage before has passed it, or it needs none.
    #[must_use]
    pub fn has_arrived(&self, stage: Stage) -> bool {
        self.declaration.first_wave(stage).is_some_and(|index| {
            self.marks.stages[stage].is_hotfix
                || self
                    .declaration
                    .previous(index)
                    .is_none_or(|previous| self.marks.waves[previous].progress == Progress::Passed)
        })
    }

    /// Whether it has passed the last wave of the stage.
    #[must_use]
    pub fn has_finished(&self, stage: Stage) -> bool {
        let last = self.declaration.waves.iter().rposition(|wave| wave.stage == stage);
        last.is_some_and(|index| self.marks.waves[index].progress == Progress::Passed)
    }

    pub(crate) fn waves_mut(&mut self, stage: Stage) -> impl Iterator<Item = &mut WaveMark> {
        let marks = self.marks.waves.iter_mut().zip(&self.declaration.waves);
        marks.filter(move |(_, wave)| wave.stage == stage).map(|(mark, _)| mark)
    }
}
