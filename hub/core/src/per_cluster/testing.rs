//! Publishes goals as the leader does, for the tests of the renderings for each cluster.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use hub_delivery::{Cache, Desired, Library, NewBodies, SourceGoals};
use hub_desired::desired::{Goals, Inputs, goals_after};

use super::PerClusterPlan;
use crate::decisions::{self, preview};
use crate::state::Fleet;
use crate::state::command::{Command, Publish};

/// A new commit counts as an edit.
pub(super) fn publish(fleet: &mut Fleet, commit: &str, inputs: Inputs<'_>) -> Goals<Desired> {
    let is_edited = fleet.sources()["main"].head.as_ref().is_none_or(|head| head.commit != commit);
    let mut plan = PerClusterPlan::new(fleet, inputs);
    let mut goals = goals_after(inputs, &Default::default(), None, |name, goal| {
        let per_cluster = goal.per_cluster.clone();
        let mut desired = Desired::new(fleet.delivery(), inputs.catalog, name, goal, &mut NewBodies::new());
        desired.inputs.is_edited = is_edited;
        plan.add(name, &desired, &per_cluster);
        desired
    });
    plan.finish(&mut goals);
    let mut command = Publish { source: "main".into(), commit: commit.into(), ..Publish::default() };
    *fleet = fleet.after(&Command::Publish(command.clone())).unwrap();
    let library = Library { bodies: &BTreeMap::new(), cache: &Cache::default() };
    let publication = SourceGoals::new(goals.clone(), inputs.catalog).into();
    let decide = |turn: &mut decisions::Turn<'_>| decisions::publish::publish(turn, &mut command, publication);
    *fleet = preview(fleet, library, &Default::default(), decide).0;
    goals
}

/// The number of releases so far.
pub(super) fn releases(fleet: &Fleet) -> usize {
    fleet.delivery().records.values().map(|record| record.releases.len()).sum()
}
