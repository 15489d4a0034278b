//! Computes earlier commits for new clusters, as the server does beside its poller.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hub_core::state::backfill::BackfillRequest;
use hub_desired::desired::Tools;
use hub_desired::desired::backfill::{EarlierCommit, Heads, Progress};
use hub_desired::goal::Pair;

use crate::guarantees::git::commit_number;
use crate::repo::SOURCE;
use crate::world::World;

impl World {
    /// Serves each request once. With a single source and no defects, no commit needs a witness.
    pub(in crate::world) fn serve_backfills(&mut self) {
        let requests = self.hub.committed.backfill_requests(SOURCE);
        let served = std::mem::replace(&mut self.script.source.backfills, requests.clone());
        for request in requests.iter().filter(|request| !served.contains(request)) {
            let pairs: BTreeMap<_, _> = request
                .goals
                .iter()
                .filter_map(|goal| Some((goal.id, self.earlier_pairs(request, &goal.commit)?)))
                .collect();
            let commands = request.commands(|goal, cluster| pairs.get(&goal.id)?.get(&cluster).copied());
            commands.into_iter().for_each(|command| self.push_command(command));
        }
    }

    fn earlier_pairs(&mut self, request: &BackfillRequest, commit: &str) -> Option<BTreeMap<u32, Pair>> {
        let parsed = Rc::clone(self.script.source.commits.get(commit_number(commit)?)?);
        let heads = Arc::new(Heads { catalogs: vec![self.script.source.parsed_head().catalog.clone().into()], own: 0 });
        let earlier = EarlierCommit::new(&request.bundle, &parsed.catalog, &parsed.recipes, false, heads);
        let mut newcomers = self.assignable_clusters();
        newcomers.retain(|cluster| request.clusters.contains_key(&cluster.number));
        let compute = |world: &Self| earlier.goals(&newcomers, &world.script.source.renderings, &Tools::default());
        // The shared renderings, and then the checks of late values.
        for _ in 0..2 {
            let Progress::Missing(inputs) = compute(self) else { break };
            self.render_manifests(&parsed.snapshot, &inputs);
        }
        let Progress::Done(goals) = compute(self) else { return None };
        let goal = self.store_goal(*goals).goal;
        Some(goal.iter().flat_map(|(pair, clusters)| clusters.iter().map(|cluster| (cluster, *pair))).collect())
    }
}
