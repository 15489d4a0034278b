//! Answers the leader's pre-pull queries. A site needs a few seconds for each image, and keeps it.

use std::collections::BTreeMap;

use hub_core::prepull::{Check, PrepullScheduler, Task};
use proto_model::prepull::Progress;

use crate::guarantees::event::{Event, SiteChange};
use crate::guarantees::git::Cluster;
use crate::guarantees::setup::Bundle;
use crate::team::files::read_image;
use crate::world::World;

const PULL_MILLIS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Prepulls {
    /// It belongs to one leader.
    pub(super) scheduler: PrepullScheduler,
    /// When each cluster began to pull each image.
    started_at: BTreeMap<(Cluster, String), u64>,
}

impl World {
    pub(super) fn poll_prepulls(&mut self) {
        if !self.script.setup.prepulls {
            return;
        }
        let Some(inputs) = self.leader_state().map(|lead| lead.queue.inputs().clone()) else { return };
        for check in self.script.prepulls.scheduler.due(&self.hub.committed, self.bodies.library(), &inputs, self.now) {
            let progress = self.pull(&check).unwrap_or_default();
            self.script.prepulls.scheduler.finish(&self.hub.committed, &check, Ok(progress), self.now);
        }
        for command in self.script.prepulls.scheduler.take_commands() {
            self.push_command(command);
        }
    }

    /// `None` if there is nothing to pull.
    fn pull(&mut self, check: &Check) -> Option<Progress> {
        let Task::Pull { goal, .. } = check.task else { return None };
        let cluster = *self.script.workloads.keys().find(|name| **name == check.cluster)?;
        let objects = self.bodies.of_pair(&goal)?;
        let (_, deployment) = objects.iter().find(|(identity, _)| identity.kind.kind == "Deployment")?;
        let (revision, _) = read_image(&deployment.text)?;
        let started_at = *self.script.prepulls.started_at.entry((cluster, deployment.text.clone())).or_insert(self.now);
        let is_done = self.now >= started_at + PULL_MILLIS;
        if is_done {
            self.record(Event::Site(cluster, SiteChange::Pulled(Bundle::named(&check.bundle).app, revision)));
        }
        // The leader keeps asking whether the nodes still have the images.
        self.script.changed_at = self.script.changed_at.max(self.now.min(started_at + PULL_MILLIS));
        Some(Progress { pulled: u32::from(is_done), total: 1, ..Progress::default() })
    }
}
