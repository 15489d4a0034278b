//! An application's facts outside the rules: its bundles, its deadlines and its operators' decisions.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::source::catalog::Amount;
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Wave};
use hub_desired::waves::WaveGroup;
use hub_releases::facts::{Number, Stopwatch};
use hub_releases::policy::Stage;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub use super::actor::Actor;
use super::bundle::{BundleId, Spec};
use super::journal::{Journal, Rollout};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Record {
    pub members: BTreeSet<BundleId>,
    /// For each wave of the head's declaration, the wave and group of the policy that it stands for.
    pub waves: Vec<WaveGroup>,
    /// For how long each place has been trying to start.
    pub starting: Stopwatch,
    pub releases: OrdMap<Number, Arc<Notes>>,
    pub rollouts: Journal,
}

/// One release, in the terms of Git and of people.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Notes {
    pub commit: String,
    pub members: BTreeMap<BundleId, Arc<Spec>>,
    /// Like [`Record::waves`].
    pub waves: Vec<WaveGroup>,
    pub approvals: Vec<Approval>,
    /// The latest other commands that named it, oldest first.
    pub decisions: Vec<Decision>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// Its position among the release's waves.
    pub wave: usize,
    pub by: Actor,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub stage: Stage,
    pub act: Act,
    pub by: Actor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Act {
    Unpin,
    Pause,
    Resume,
    Retry,
    Skip,
    Supersede,
    Hotfix,
    Expedite,
    Abort,
    RollBack,
}

impl Record {
    /// The stage's rollouts and rollbacks, oldest first.
    pub fn rollouts_of(&self, stage: Stage) -> impl DoubleEndedIterator<Item = &Arc<Rollout>> {
        self.rollouts.range((stage, 0)..=(stage, u64::MAX)).map(|(_, rollout)| rollout)
    }

    /// The release's latest way through the stage. `None` before it arrives, and long after it has ended.
    #[must_use]
    pub fn rollout(&self, stage: Stage, release: Number) -> Option<&Arc<Rollout>> {
        self.rollouts_of(stage).rfind(|rollout| rollout.release == Some(release) && !rollout.is_rollback())
    }

    /// Like [`Self::rollout`].
    pub fn rollout_mut(&mut self, stage: Stage, release: Number) -> Option<&mut Rollout> {
        let number = self.rollout(stage, release)?.number;
        self.rollouts.get_mut(&(stage, number)).map(Arc::make_mut)
    }

    /// The latest command for the stage that is one of these, whichever release it named.
    #[must_use]
    pub fn last_decision(&self, stage: Stage, acts: &[Act]) -> Option<&Decision> {
        let all = self.releases.values().flat_map(|notes| &notes.decisions);
        all.filter(|decision| decision.stage == stage && acts.contains(&decision.act))
            .max_by_key(|decision| decision.by.at_unix_millis)
    }
}

impl Notes {
    /// A member that speaks for the stage, all of whose bundles have one policy.
    #[must_use]
    pub fn of_stage(&self, stage: Stage) -> Option<&Spec> {
        let members = self.members.values().filter(|spec| spec.stage() == stage);
        members.min_by_key(|spec| !spec.is_declared).map(Arc::as_ref)
    }
}

/// A wave of a policy. The one after the last has the clusters that match none.
#[must_use]
pub fn wave_of(policy: &RolloutPolicySpec, index: u32) -> Cow<'_, Wave> {
    let last = || Cow::Owned(Wave { max_concurrent: Amount::Percent(25), ..Wave::default() });
    policy.waves.get(index as usize).map_or_else(last, Cow::Borrowed)
}
