//! The commands that operators give to the hub.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::git::{Cluster, Scope};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    ResumeHub,
    Suspend(Cluster),
    Resume(Cluster),
    Replace(Cluster),
    Freeze(Scope),
    /// Ends all freezes that operators started.
    Unfreeze,
    /// `bundle` has no source prefix.
    Steer {
        verb: Verb,
        bundle: String,
    },
}

/// A command for one bundle, from the most ordinary to the most drastic. Waves are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub enum Verb {
    Unpin,
    Approve { commit: Option<usize>, wave: Option<u32> },
    Supersede,
    Resume,
    Retry(Option<Cluster>),
    ApproveDeletions,
    Hotfix(usize),
    Expedite,
    ExpediteThroughFreeze,
    Skip(Cluster),
    Pause,
    Abort,
    RollBack(Option<usize>),
}

impl Verb {
    pub const APPROVE: Self = Self::Approve { commit: None, wave: None };

    #[must_use]
    pub fn approves(self) -> bool {
        matches!(self, Self::Approve { .. } | Self::ApproveDeletions)
    }

    #[must_use]
    pub fn expedites(self) -> bool {
        matches!(self, Self::Expedite | Self::ExpediteThroughFreeze)
    }

    fn arguments(self, bundle: &str) -> String {
        let flag = |name: &str, commit: Option<usize>| {
            commit.map(|number| format!(" --{name} c{number:03}")).unwrap_or_default()
        };
        match self {
            Self::Unpin => format!("rollback {bundle} --unpin"),
            Self::RollBack(to) => format!("rollback {bundle}{}", flag("to", to)),
            Self::Approve { commit, wave } => {
                let wave = wave.map(|index| format!(" --wave {}", index + 1)).unwrap_or_default();
                format!("rollout approve {bundle}{}{wave}", flag("commit", commit))
            }
            Self::ApproveDeletions => format!("rollout approve {bundle} --deletions"),
            Self::Supersede => format!("rollout supersede {bundle}"),
            Self::Resume => format!("rollout resume {bundle}"),
            Self::Retry(None) => format!("rollout retry {bundle}"),
            Self::Retry(Some(cluster)) => format!("rollout retry {bundle} --cluster {cluster}"),
            Self::Hotfix(commit) => format!("rollout hotfix {bundle}{}", flag("commit", Some(commit))),
            Self::Expedite => format!("rollout expedite {bundle}"),
            Self::ExpediteThroughFreeze => format!("rollout expedite {bundle} --through-freeze"),
            Self::Skip(cluster) => format!("rollout skip {bundle} --cluster {cluster}"),
            Self::Pause => format!("rollout pause {bundle}"),
            Self::Abort => format!("rollout abort {bundle}"),
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ResumeHub => write!(f, "drover hub resume"),
            Self::Suspend(cluster) => write!(f, "drover suspend {cluster}"),
            Self::Resume(cluster) => write!(f, "drover resume {cluster}"),
            Self::Replace(cluster) => write!(f, "drover cluster replace {cluster}"),
            Self::Freeze(scope) => write!(f, "drover freeze {scope:?}"),
            Self::Unfreeze => write!(f, "drover unfreeze"),
            Self::Steer { verb, bundle } => write!(f, "drover {}", verb.arguments(bundle)),
        }
    }
}
