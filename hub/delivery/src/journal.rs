//! Keeps the [journal](crate::facts::journal) up to date, by comparing the facts before and after a log entry.
//!
//! | In a stage | Its journal |
//! |---|---|
//! | A release arrives | gets a rollout |
//! | The release passes the last wave, is withdrawn, or cannot go on | has that rollout's ending |
//! | It is retried | loses the ending, or gets another rollout if a rollback came between |
//! | Releases are rolled back | gets a rollback, which ends when no cluster is on its way back |

mod failures;
mod origins;
mod rollbacks;
mod rollouts;
mod scene;

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_releases::facts::{AppId, Application, Cluster};
use hub_releases::policy::Stage;
use proto_model::failure::Failure;

use self::scene::Scene;
use crate::Delivery;
use crate::facts::journal::{Ending, ROLLOUTS_KEPT, Rollout};

impl Delivery {
    /// Call it once for each entry, after its last plan. `cause` says why a bundle fails in a cluster.
    pub fn note_rollouts(
        &mut self,
        before: &Delivery,
        unix_millis: u64,
        cause: &dyn Fn(&str, Cluster) -> Option<Failure>,
    ) {
        for id in self.rules.applications.ids() {
            let earlier = before.rules.applications.find(id);
            if earlier.is_some_and(|earlier| !self.has_news(earlier, before)) {
                continue;
            }
            let stages = BTreeSet::from_iter(self.members(id).map(|(_, bundle)| bundle.spec.stage()));
            for stage in stages.iter().copied() {
                let mut all = match earlier {
                    Some(_) => self.records[&id].rollouts_of(stage).cloned().collect(),
                    None => self.inherited(before, id, stage, unix_millis),
                };
                let scene = Scene { delivery: self, before, app: self.app(id), earlier, stage, unix_millis, cause };
                scene.note_releases(&mut all);
                scene.note_rollback(&mut all);
                self.store_rollouts(id, stage, all);
            }
            let journal = &mut self.records[&id].rollouts;
            for key in Vec::from_iter(journal.keys().copied().filter(|(stage, _)| !stages.contains(stage))) {
                journal.remove(&key);
            }
        }
    }

    /// Most entries change only verdicts, and those matter only to a rollback.
    fn has_news(&self, earlier: &Application, before: &Delivery) -> bool {
        let (app, record) = (self.app(earlier.id), &self.records[&earlier.id]);
        let is_restoring = |rollout: &Arc<Rollout>| {
            rollout.rollback.as_ref().is_some_and(|rollback| rollout.is_under_way() || rollback.unrestored > 0)
        };
        app.releases != earlier.releases
            || app.header != earlier.header
            || app.deployments.failed != earlier.deployments.failed
            || record.members != before.records[&app.id].members
            || record.rollouts.values().any(is_restoring) && app.deployments != earlier.deployments
    }

    /// The rollouts of the former stage that has counted furthest, so that no bundle's numbers fall.
    fn inherited(&self, before: &Delivery, id: AppId, stage: Stage, unix_millis: u64) -> Vec<Arc<Rollout>> {
        let members = self.members(id).filter(|(_, bundle)| bundle.spec.stage() == stage);
        let homes = members.filter_map(|(member, _)| before.bundles.get(&member)?.spec.home);
        let journals = homes.map(|home| Vec::from_iter(before.records[&home.app].rollouts_of(home.stage)));
        let longest = journals.max_by_key(|all| all.last().map(|last| last.number)).unwrap_or_default();
        let inherited = longest.into_iter().map(|rollout| {
            let mut rollout = Rollout { release: None, ..Rollout::clone(rollout) };
            rollout.rollback.iter_mut().for_each(|rollback| rollback.from = None);
            if rollout.is_under_way() {
                rollout.end(Ending::Interrupted, unix_millis);
            }
            Arc::new(rollout)
        });
        inherited.collect()
    }

    fn store_rollouts(&mut self, id: AppId, stage: Stage, all: Vec<Arc<Rollout>>) {
        let completed = all.iter().rfind(|rollout| rollout.ending == Some(Ending::Completed) && !rollout.is_idle());
        let completed = completed.map(|rollout| rollout.number);
        let journal = &mut self.records[&id].rollouts;
        let mut ended = 0;
        for rollout in all.into_iter().rev() {
            let key = (stage, rollout.number);
            ended += usize::from(!rollout.is_under_way());
            if ended > ROLLOUTS_KEPT && !rollout.is_under_way() && completed != Some(rollout.number) {
                journal.remove(&key);
            } else if journal.get(&key).is_none_or(|known| !Arc::ptr_eq(known, &rollout)) {
                journal.insert(key, rollout);
            }
        }
    }
}
