//! Visits the goals of all revisions, newest first. Each step costs only as much as its commit changed.

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::{Goal, Revision};
use crate::state::{Bundle, ClusterId, Delivery};

pub(crate) struct RevisionWalk<'a> {
    /// Oldest first.
    remaining: Vec<&'a Revision>,
    current: Option<&'a Revision>,
    goal: Goal<'a>,
}

impl Delivery {
    /// It starts before the newest revision.
    pub(crate) fn walk_revisions<'a>(&self, bundle: &'a Bundle) -> RevisionWalk<'a> {
        let newest = |cluster: &ClusterId| Some((*cluster, self.newest_content(bundle, *cluster)?));
        let goal = bundle.goals.wanted().0.keys().filter_map(newest).collect();
        RevisionWalk { remaining: bundle.past.revisions.iter().collect(), current: None, goal }
    }
}

impl<'a> RevisionWalk<'a> {
    pub(crate) fn step_back(&mut self) -> Option<&'a Revision> {
        if let Some(later) = self.current {
            later.undo.apply(&mut self.goal);
        }
        self.current = self.remaining.pop();
        self.current
    }

    /// `None` if there is no such revision before the current one.
    pub(in crate::state::delivery) fn step_back_to(&mut self, id: &Digest) -> Option<&'a Revision> {
        while self.step_back()?.id != *id {}
        self.current
    }

    /// A cluster's content in the current revision.
    pub(crate) fn pair(&self, cluster: ClusterId) -> Option<Pair> {
        self.goal.get(&cluster).map(|(pair, _)| *pair).filter(|pair| !pair.is_withheld())
    }
}
