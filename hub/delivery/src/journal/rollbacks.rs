//! Follows a stage's rollback, from the withdrawal of its releases until no cluster is on its way back.

use std::sync::Arc;

use hub_releases::facts::{Cause, Clusters, Flag, Number, Release, Standing, Verdict};

use super::scene::{Scene, edit};
use crate::facts::Act;
use crate::facts::journal::{Ending, Rollback, Rollout};

impl Scene<'_> {
    pub(super) fn note_rollback(self, all: &mut Vec<Arc<Rollout>>) {
        let withdrawn = self.app.live().iter().filter(|release| {
            self.is_rolled_back(release)
                && self.former(release.number).is_none_or(|former| !self.is_rolled_back(former))
        });
        let withdrawn = Vec::from_iter(withdrawn.map(|release| release.number));
        if let Some((first, last)) = withdrawn.first().zip(withdrawn.last()) {
            let by = self.requester(Act::RollBack);
            for earlier in all.iter_mut().filter(|rollout| rollout.is_rollback() && rollout.is_under_way()) {
                Arc::make_mut(earlier).end(Ending::Superseded(by.clone()), self.unix_millis);
            }
            let rollout = self.start(all, self.way_back(*first, by.is_some()));
            all.push(Arc::new(Rollout {
                rollback: Some(Rollback { by, from: Some(*last), unrestored: 0 }),
                ..rollout
            }));
        }
        if let Some(last) = all.iter_mut().rfind(|rollout| rollout.is_rollback()) {
            edit(last, |last| self.follow_rollback(last));
        }
    }

    fn is_rolled_back(self, release: &Release) -> bool {
        release.marks.stages.get(self.stage).is_some_and(|mark| mark.standing == Standing::RolledBack)
    }

    /// The release that stands for the rollback. Each cluster has its own way back, which can be an older one.
    fn way_back(self, first_withdrawn: Number, is_requested: bool) -> Option<Number> {
        let stop = self.app.header.stops.iter().rfind(|stop| stop.stage == self.stage);
        if is_requested && let Some(Cause::Person { base }) = stop.map(|stop| &stop.cause) {
            return *base;
        }
        let returned = self.returned();
        let running = self.app.deployments.runs.split(&returned).filter_map(|(version, _)| version.release).max();
        running.or(self.app.last_finished(self.stage)).filter(|number| *number < first_withdrawn)
    }

    fn returned(self) -> Clusters {
        self.app.deployments.flags.get(&Flag::Returned) & self.places()
    }

    fn follow_rollback(self, rollout: &mut Rollout) {
        let own = &self.app.deployments;
        let is_under_way = rollout.is_under_way();
        let Some(rollback) = &mut rollout.rollback else { return };
        if !is_under_way && rollback.unrestored == 0 {
            return;
        }
        if rollback.from.is_none_or(|from| from < self.app.header.first_release) {
            rollback.unrestored = 0;
            if is_under_way {
                rollout.end(Ending::Interrupted, self.unix_millis);
            }
            return;
        }
        let returned = self.returned();
        let failing = &returned & own.verdict.get(&Verdict::Failing);
        // The pods of the withdrawn release can crash until they are replaced, so a failure counts only at the deadline.
        let is_moving = !failing.is_subset(own.flags.get(&Flag::Final))
            || !returned.is_disjoint(own.verdict.get(&Verdict::Starting));
        if is_under_way && is_moving {
            return;
        }
        let withdrawn = own
            .runs
            .select(|version| version.release.is_some_and(|number| self.is_rolled_back(&self.app.releases[number])));
        let working = own.verdict.get(&Verdict::Passing) | own.verdict.get(&Verdict::NoEvidence);
        rollback.unrestored = withdrawn.intersection_len(self.places()) + returned.difference_len(&working);
        rollout.moved = rollout.moved.max(returned.len());
        if is_under_way {
            self.note_unrestored(rollout, &failing);
            rollout.end(Ending::Completed, self.unix_millis);
        }
    }
}
