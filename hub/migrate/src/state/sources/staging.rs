//! Collects the parts of a publish, which may span several log entries, and accepts its commit as the head.
//!
//! Example: a commit's goals need three `Goal` commands, and the leader fails after two. No bundle has changed. The next
//! leader stages its own parts, and a `Publish` that finds another number of them than it names is refused.

use std::sync::Arc;

use imbl::Vector;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::SourceHandler;
use crate::limits;
use crate::state::command::{GoalPart, HeadsPart, Publish};
use crate::state::{Head, Refused};

/// The parts of a publish that has not been committed yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Staged {
    pub publish: Digest,
    pub parts: Vector<Arc<GoalPart>>,
    pub heads: Vector<Arc<HeadsPart>>,
}

/// A publish whose commit has become the head. Its goals have yet to reach the bundles.
pub(in crate::state) struct AcceptedPublish {
    pub(in crate::state) staged: Staged,
    /// Whether the commit does not descend from the previous head.
    pub(in crate::state) is_rewritten: bool,
}

impl SourceHandler<'_> {
    pub(in crate::state) fn stage_heads(&mut self, part: &HeadsPart) {
        self.stage(part.publish).heads.push_back(Arc::new(part.clone()));
    }

    pub(in crate::state) fn stage_goal(&mut self, part: &GoalPart) {
        self.stage(part.publish).parts.push_back(Arc::new(part.clone()));
    }

    pub(in crate::state) fn accept_publish(&mut self, publish: &Publish) -> Result<AcceptedPublish, Refused> {
        self.stage(publish.publish);
        let staged = self.sources.staged.take().ok_or_else(|| Refused::unknown("publish", &publish.source))?;
        let staged_parts = staged.parts.len() + staged.heads.len();
        if staged_parts != publish.parts as usize {
            return Err(Refused::Invalid(format!(
                "only {staged_parts} of {} parts of commit {} were staged; the commit will be published again",
                publish.parts, publish.commit
            )));
        }
        let source =
            self.sources.by_name.get_mut(&publish.source).ok_or_else(|| Refused::unknown("source", &publish.source))?;
        let is_rewritten =
            source.head.is_none() || source.rewind.as_ref().is_some_and(|rewind| rewind.commit == publish.commit);
        if source.head.as_ref().is_none_or(|head| head.commit != publish.commit) {
            source.heads.push_back(publish.commit.clone());
            while source.heads.len() > limits::HEADS_KEPT {
                source.heads.pop_front();
            }
            // Only a new head clears a pending rewind. The same head is published again when a cluster joins.
            source.rewind = None;
        }
        source.published_in = self.header.epoch();
        source.head = Some(Head {
            commit: publish.commit.clone(),
            catalog: publish.catalog,
            defects: publish.defects,
            gap: publish.gap.clone(),
            at_unix_millis: self.header.at_unix_millis(),
        });
        Ok(AcceptedPublish { staged, is_rewritten })
    }

    /// The staging area of a publish. Parts of any other publish are discarded.
    fn stage(&mut self, publish: Digest) -> &mut Staged {
        let fresh = || Staged { publish, parts: Vector::new(), heads: Vector::new() };
        let staged = self.sources.staged.get_or_insert_with(fresh);
        if staged.publish != publish {
            *staged = fresh();
        }
        staged
    }
}
