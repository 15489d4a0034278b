//! The leader's answers as the log has them, and their use while one entry is applied.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Rollback;
use crate::state::Refused;
use crate::state::rollout::Attribution;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Decision {
    /// Its position among the questions that the entry asks. Most have no decision, which means that nothing starts.
    pub question: u32,
    pub answer: Answer,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum Answer {
    Continue,
    Queue { adds_new_clusters: bool },
    Replace,
    Promote { candidate: u64 },
    RollBack(Rollback),
    Restart,
    Pause(Attribution),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::state) struct Answers {
    decisions: VecDeque<Decision>,
    asked: u32,
    /// Whether a decision was missing, or did not fit its question.
    are_refused: bool,
}

impl Answers {
    pub(in crate::state) fn logged(decisions: impl IntoIterator<Item = Decision>) -> Self {
        Self { decisions: decisions.into_iter().collect(), ..Self::default() }
    }

    pub(super) fn take(&mut self) -> Option<Answer> {
        let decision = self.decisions.pop_front_if(|decision| decision.question == self.asked);
        self.asked += 1;
        decision.map(|decision| decision.answer)
    }

    /// Makes [`Self::check`] refuse the entry.
    pub(super) fn refuse<T>(&mut self) -> Option<T> {
        self.are_refused = true;
        None
    }

    /// Call it after an entry with logged decisions.
    pub(in crate::state) fn check(self) -> Result<(), Refused> {
        if self.are_refused || !self.decisions.is_empty() {
            return Err(Refused::Invalid("the entry's decisions do not match its commands; try again".into()));
        }
        Ok(())
    }
}
