//! Reads the hub's views, and reduces them to the values that the CLI prints.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hub_core::planner::PlannerInputs;
use hub_core::planner::guard::{Facts, ObjectSet};
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_views::status::index::{Filter, ReplicaChanges, StatusIndex};
use hub_views::status::{
    self, CommitQuery, CommitState, Connection, Defect, RollbackCheck, RolloutSummary, StatusSource,
};
use proto_model::variant::Dependency;
use proto_model::{Digest, Report, Variables};

use crate::guarantees::event::{DeploymentRow, Event, RolloutRow, Views, WaitResult};
use crate::guarantees::git::{Cluster, EXTRAS, commit_id, commit_number};
use crate::world::World;

pub(super) fn short_name(bundle: &str) -> &str {
    bundle.rsplit('/').next().unwrap_or(bundle)
}

fn deployment_row(cluster: Cluster, bundle: &str, deployment: &status::Deployment) -> DeploymentRow {
    DeploymentRow {
        cluster,
        bundle: short_name(bundle).to_owned(),
        is_up_to_date: deployment.is_settled(),
        hold: deployment.hold.as_ref().map(|hold| hold.kind.as_str()),
        severity: format!("{:?}", deployment.severity()),
        cause: deployment.headline().map(|headline| headline.cause().to_owned()).unwrap_or_default(),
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
        let (notifications, is_commit_green) = self.due_notifications();
        let views = Rc::new(Views {
            notifications,
            is_commit_green,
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

    pub(super) fn describe_rollout(&self, bundle: &str) -> Option<RolloutRow> {
        let mut found =
            status::rollout_summaries_where(&self.hub.committed, &Replica(self), |name, _| short_name(name) == bundle);
        Some(self.rollout_row(found.pop()?))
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
            cause: summary.message.cause().to_owned(),
            healthy: summary.healthy_clusters,
            message: summary.message.into(),
            ..RolloutRow::default()
        };
        let Some(bundle) = fleet.bundles().get(name) else { return row };
        let Some(view) = status::rollouts(fleet, replica, std::slice::from_ref(name)).pop() else { return row };
        let remaining = RollbackCheck { fleet, replica, name, bundle, covered: None }.remaining();
        // A note names these.
        let catching_up = status::catching_up(bundle).into_iter().filter_map(|number| fleet.names().get(&number));
        RolloutRow {
            commit: commit_number(&view.rollout.commit),
            state: status::state_name(&view.rollout.state),
            is_rollback: view.rollout.is_rollback,
            healthy_in_waves: (row.status == "running" && view.rollout.is_in_progress()).then_some(view.healthy),

            not_rolled_back: remaining
                .clusters
                .into_iter()
                .map(|unrestored| unrestored.cluster)
                .chain(catching_up.cloned())
                .collect(),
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

/// The leader's unreplicated data.
pub(super) struct Replica<'a>(pub(super) &'a World);

impl Facts for Replica<'_> {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.0.bodies.facts.identities(pair)
    }

    fn object_set(&self, variant: &Digest) -> Option<ObjectSet> {
        self.0.bodies.facts.object_set(variant)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.0.bodies.facts.depends_on(variant)
    }

    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        self.0.bodies.facts.required_rules(variant)
    }

    fn has_all_variables(&self, pair: &Pair) -> bool {
        self.0.bodies.facts.has_all_variables(pair)
    }

    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.bodies.get(digest)
    }

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.0.bodies.facts.variables(digest)
    }
}

impl StatusSource for Replica<'_> {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        let leader = self.0.hub.node(self.0.hub.leader()?)?;
        let connected = leader.streams.values().any(|stream| stream.cluster == cluster);
        let acked_generation = self.0.ledger(cluster)?.last().map_or(0, |root| root.fence.generation);
        Some(Connection { connected, seen_unix_millis: 1, acked_generation, ..Connection::default() })
    }

    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.0.reports(cluster)?.get(bundle).cloned().map(Arc::new)
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.0.leader_state().map(|lead| lead.queue.inputs().clone()).unwrap_or_default()
    }

    fn defects(&self, _: &Digest) -> BTreeMap<String, Defect> {
        let errors = self.0.script.source.defects.defects.iter().rev().filter(|defect| !defect.note);
        let by_bundle = errors.filter_map(|defect| {
            let shown = Defect { message: defect.message.clone(), reason: defect.reason, since_unix_millis: None };
            Some((defect.bundle.clone()?, shown))
        });
        by_bundle.collect()
    }
}
