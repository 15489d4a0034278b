//! Publishes the commits of a case, as the hub's publisher would.

use std::sync::{Arc, Mutex};

use anyhow::Context;
use hub_core::decisions::publish::Publication;
use hub_core::publish::Findings;
use hub_core::state::command::{Backfill, Command, Publish};
use hub_delivery::facts::unrendered;
use hub_delivery::{Desired, NewBodies, SourceGoals};
use hub_desired::desired::{BundleGoals, ClusterFacts};
use hub_desired::goal::{Pair, withheld};
use hub_desired::source::catalog::Defect;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_releases::facts::places;
use hub_render::worktree::{SOURCE, Worktree};
use hub_views::status;
use proto_model::Digest;

use crate::fleet::{NOW, SimulatedFleet};

impl SimulatedFleet {
    /// The commit's goals, with the Fleet's cluster numbers. It stores their bodies.
    pub(crate) fn goals(&mut self, tree: &Worktree) -> anyhow::Result<SourceGoals> {
        for (name, goal) in &tree.goals().bundles {
            for (content, _) in &goal.pairs {
                let rendered =
                    tree.rendered(name, &content.variant).with_context(|| format!("{name} is not rendered"))?;
                self.replica.bodies.insert(rendered.variant.digest(), rendered.variant.encode().into());
                self.replica
                    .bodies
                    .extend(rendered.objects.iter().map(|object| (object.digest, Arc::clone(&object.body))));
            }
        }
        let mut bodies = NewBodies::new();
        let goals =
            tree.goals().clone().map(|name, goal| self.desired(tree, name, Arc::unwrap_or_clone(goal), &mut bodies));
        self.replica.bodies.extend(bodies.into_iter().map(|(digest, (_, body))| (digest, body.into())));
        Ok(SourceGoals::new(goals, tree.catalog()))
    }

    fn desired(&self, tree: &Worktree, name: &str, mut goal: BundleGoals, bodies: &mut NewBodies) -> Desired {
        for (_, numbers) in &mut goal.pairs {
            let members = tree.clusters().iter().filter(|cluster| numbers.contains(cluster.number));
            *numbers = members.filter_map(|cluster| Some(self.fleet.clusters().get(&cluster.name)?.number)).collect();
        }
        // Unless the case is about rollouts, a bundle without a policy updates all clusters at once.
        if !self.has_rollouts && goal.policy.has_built_in_waves() {
            goal.policy = Arc::new(RolloutPolicySpec::single_wave());
        }
        let mut desired = Desired::new(self.fleet.delivery(), tree.catalog(), name, goal, bodies);
        desired.inputs.is_edited = self.fleet.bundle(name).is_none_or(|known| {
            let both = known.wanted.clusters() & desired.wanted.clusters();
            !known.wanted.differences(&desired.wanted).is_disjoint(&both)
        });
        desired
    }

    /// Returns the defects that only the hub finds.
    pub(crate) fn publish(&mut self, commit: &str, tree: &Worktree, goals: SourceGoals) -> anyhow::Result<Vec<Defect>> {
        let numbered = |cluster: &ClusterFacts| {
            Some(ClusterFacts { number: self.fleet.clusters().get(&cluster.name)?.number, ..cluster.clone() })
        };
        let clusters = Vec::from_iter(tree.clusters().iter().filter_map(numbered));
        let (body, gap) = (commit.as_bytes().to_vec(), tree.goals().gap(tree.catalog(), &clusters));
        let defects = Digest::of(&body);
        let command = Publish {
            source: SOURCE.into(),
            commit: commit.into(),
            catalog: defects,
            defects,
            gap,
            ..Publish::default()
        };
        let findings = Arc::new(Mutex::new(Findings::default()));
        let shared = Arc::clone(&findings);
        let record = move |found: &Findings| {
            shared.lock().into_iter().for_each(|mut own| own.clone_from(found));
            body.clone()
        };
        self.proposals.push_publication(command, Publication { goals, labels: None, defects: Some(Arc::new(record)) });
        self.run()?;

        let held = tree.goals().held.iter();
        let known = Vec::from_iter(held.map(|(name, reason)| Defect::new("", 0, reason).with_held_bundle(name)));
        let found = findings.lock().map(|own| own.describe(tree.catalog(), &known)).unwrap_or_default();
        let shown = found.iter().chain(&known).filter_map(|defect| {
            let own = status::Defect { message: defect.message.clone(), reason: None, since_unix_millis: Some(NOW) };
            Some((defect.bundle.clone()?, own))
        });
        self.replica.defects.insert(defects, shown.collect());
        Ok(found)
    }

    /// Instead of rendering an earlier commit, it takes the content of a cluster for which Git's head has the same.
    pub(crate) fn serve_backfills(&mut self) {
        let delivery = self.fleet.delivery();
        for request in self.proposals.backfills().to_vec() {
            let (app, bundle) = (&delivery.rules.applications[request.release.0], &delivery.bundles[&request.id]);
            let goal = &bundle.goals[&app.releases[request.release.1].content];
            let pair_of = |cluster: u32| {
                let is_like = |place: &u32| bundle.wanted.get(places::cluster_of(*place)) == bundle.wanted.get(cluster);
                let mut pairs = goal.clusters().into_iter().filter(is_like).filter_map(|place| goal.get(place));
                let unknown = Pair { variant: withheld::digest(), ..unrendered() };
                Some(pairs.find(|pair| *pair != unrendered()).unwrap_or(unknown))
            };
            Backfill::answering(&request, pair_of)
                .into_iter()
                .for_each(|one| self.proposals.push(Command::Backfill(one)));
        }
    }
}
