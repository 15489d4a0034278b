//! Computes earlier commits for new clusters, as the server does beside its poller.

use std::rc::Rc;
use std::sync::Arc;

use hub_core::state::command::{Backfill, Command};
use hub_delivery::facts::Pairs;
use hub_delivery::{NewBodies, by_digest};
use hub_desired::desired::Tools;
use hub_desired::desired::backfill::{EarlierCommit, Heads, Progress};

use crate::guarantees::git::commit_number;
use crate::world::World;

impl World {
    pub(in crate::world) fn serve_backfills(&mut self) {
        let lead = self.leader_state().filter(|lead| !lead.has_commands());
        for request in lead.map(|lead| lead.queue.backfills().to_vec()).unwrap_or_default() {
            let Some(pairs) = self.earlier_pairs(&request) else { continue };
            let commands = Backfill::answering(&request, |cluster| pairs.get(cluster));
            commands.into_iter().for_each(|command| self.push_command(Command::Backfill(command)));
            self.script.source.has_backfilled = true;
        }
    }

    /// With a single source and no defects, no commit needs a witness.
    fn earlier_pairs(&mut self, request: &hub_delivery::Backfill) -> Option<Pairs> {
        let parsed = Rc::clone(self.script.source.commits.get(commit_number(&request.commit)?)?);
        let heads = Arc::new(Heads { catalogs: vec![self.script.source.parsed_head().catalog.clone().into()], own: 0 });
        let earlier = EarlierCommit::new(&request.bundle, &parsed.catalog, &parsed.recipes, false, heads);
        let mut newcomers = self.assignable_clusters();
        newcomers.retain(|cluster| request.clusters.contains(cluster.number));
        if newcomers.iter().any(|cluster| Some(&*cluster.name) == self.script.source.delayed) {
            return None;
        }
        let compute = |world: &Self| earlier.goals(&newcomers, &world.script.source.renderings, &Tools::default());
        // The shared renderings, and then the checks of late values.
        for _ in 0..2 {
            let Progress::Missing(inputs) = compute(self) else { break };
            self.render_manifests(&parsed.snapshot, &inputs);
        }
        let Progress::Done(goals) = compute(self) else { return None };
        let (mut pairs, mut bodies) = (Pairs::default(), NewBodies::new());
        by_digest(&goals, &mut bodies).for_each(|(pair, clusters)| pairs.set(clusters, Some(pair)));
        bodies.into_values().for_each(|(_, body)| _ = self.bodies.add(body));
        Some(pairs)
    }
}
