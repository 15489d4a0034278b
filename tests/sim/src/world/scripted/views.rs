//! Reads the hub's views, and reduces them to the values that the CLI prints.

use std::rc::Rc;

use hub_views::status::index::{Filter, ReplicaChanges, StatusIndex};
use hub_views::status::{self, CommitQuery, CommitState, RolloutSummary};
use proto_model::Digest;

use crate::guarantees::event::{DeploymentRow, Event, RolloutRow, Views, WaitResult};
use crate::guarantees::git::{Cluster, EXTRAS, commit_id, commit_number};
use crate::world::World;
use crate::world::replica::Replica;

fn short_name(bundle: &str) -> &str {
    bundle.rsplit('/').next().unwrap_or(bundle)
}

fn deployment_row(cluster: Cluster, bundle: &str, deployment: &status::Deployment) -> DeploymentRow {
    DeploymentRow {
        cluster,
        bundle: short_name(bundle).to_owned(),
        is_up_to_date: deployment.is_settled(),
        hold: deployment.hold.as_ref().map(|hold| hold.kind.as_str()),
        severity: format!("{:?}", deployment.severity()),
        message: deployment.hold.as_ref().map(|hold| hold.message.to_string()).unwrap_or_default(),
    }
}

impl World {
    /// Reads and records all views. `wait` is asked about the head and its parent.
    pub(crate) fn read_views(&mut self) -> Rc<Views> {
        let fleet = &self.hub.committed;
        let head = &self.script.source.head;
        let summaries = status::rollout_summaries(fleet, &Replica(self));
        let newest = status::stages(fleet).into_iter().filter_map(|stage| stage.candidates.into_iter().next());
        let (others, deployments): (Vec<_>, _) =
            self.deployment_rows().into_iter().partition(|row| row.bundle == EXTRAS);
        let (other_rollouts, summaries): (Vec<_>, Vec<_>) =
            summaries.into_iter().partition(|summary| short_name(&summary.bundle) == EXTRAS);
        let other_rollouts = other_rollouts.into_iter().map(|summary| summary.message.into());

        let views = Rc::new(Views {
            is_commit_green: self.is_commit_green(),
            listed: self.listed_rows(),
            deployments,
            others: others.into_iter().map(|row| row.message).chain(other_rollouts).collect(),
            rollouts: summaries.into_iter().map(|summary| self.rollout_row(summary)).collect(),
            waits: head.ancestors.last().into_iter().chain([&head.number]).map(|commit| self.wait(*commit)).collect(),
            candidates: newest.map(|candidate| candidate.message).collect(),
        });
        self.record(Event::Viewed(Rc::clone(&views)));
        self.run_for(1);
        views
    }

    fn deployment_rows(&self) -> Vec<DeploymentRow> {
        let mut rows = Vec::new();
        for view in status::clusters(&self.hub.committed, &Replica(self), &[], &[]) {
            let Some(cluster) = self.script.workloads.keys().find(|name| **name == view.cluster) else { continue };
            rows.extend(view.bundles.iter().map(|view| deployment_row(cluster, &view.bundle, view)));
        }
        rows
    }

    fn listed_rows(&self) -> Vec<DeploymentRow> {
        let mut index = StatusIndex::default();
        index.update(&self.hub.committed, &Replica(self), &ReplicaChanges::default());
        let selection = index.select(&Filter::default());
        let rows = selection.deployments_by_name(None).filter_map(|(cluster, bundle, row)| {
            Some(deployment_row(self.script.workloads.keys().find(|name| **name == cluster)?, bundle, row))
        });
        rows.filter(|row| row.bundle != EXTRAS).collect()
    }

    fn rollout_row(&self, summary: RolloutSummary) -> RolloutRow {
        let fleet = &self.hub.committed;
        let replica = &Replica(self);
        let name = &summary.bundle;
        let row = RolloutRow {
            bundle: short_name(name).to_owned(),
            commit: commit_number(&summary.commit),
            status: summary.state.as_str(),
            message: summary.message.into(),
            ..RolloutRow::default()
        };
        let Some(view) = status::rollouts(fleet, replica, std::slice::from_ref(name)).pop() else { return row };
        RolloutRow {
            commit: commit_number(&view.commit),
            state: view.phase.as_str(),
            is_rollback: view.is_rollback,
            problems: view.waves.into_iter().flat_map(|wave| wave.problems).map(|problem| problem.message).collect(),
            ..row
        }
    }

    fn wait(&self, commit: usize) -> WaitResult {
        let query = CommitQuery { commit: commit_id(commit), ..CommitQuery::default() };
        let defects = |_: &Digest| Some(self.script.source.defects.clone());
        match status::commit_status(&self.hub.committed, &Replica(self), defects, &query) {
            Ok(found) => WaitResult {
                commit,
                has_succeeded: found.state == CommitState::Succeeded,
                message: found.message.into(),
            },
            Err(error) => WaitResult { commit, has_succeeded: false, message: error.to_string() },
        }
    }
}
