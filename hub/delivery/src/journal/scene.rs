//! One stage of an application, before and after an entry.

use std::sync::Arc;

use hub_releases::facts::{Application, Cluster, Clusters, Number, Release};
use hub_releases::policy::Stage;
use proto_model::failure::Failure;

use crate::Delivery;
use crate::facts::journal::Rollout;
use crate::facts::{Act, Actor, Record};

#[derive(Clone, Copy)]
pub(super) struct Scene<'a> {
    pub(super) delivery: &'a Delivery,
    pub(super) before: &'a Delivery,
    pub(super) app: &'a Application,
    /// `None` if the application is new.
    pub(super) earlier: Option<&'a Application>,
    pub(super) stage: Stage,
    pub(super) unix_millis: u64,
    pub(super) cause: &'a dyn Fn(&str, Cluster) -> Option<Failure>,
}

impl<'a> Scene<'a> {
    pub(super) fn record(self) -> &'a Record {
        &self.delivery.records[&self.app.id]
    }

    pub(super) fn places(self) -> &'a Clusters {
        self.app.deployments.stage.get(&self.stage)
    }

    /// The release as it was before the entry.
    pub(super) fn former(self, number: Number) -> Option<&'a Release> {
        self.earlier?.releases.find(number).map(Arc::as_ref)
    }

    /// The author of this command, if it is in this entry.
    pub(super) fn requester(self, act: Act) -> Option<Actor> {
        let last = self.record().last_decision(self.stage, &[act])?;
        let known = self.before.records.get(&self.app.id).and_then(|record| record.last_decision(self.stage, &[act]));
        (known != Some(last)).then(|| last.by.clone())
    }

    /// The stage's next rollout, which starts now.
    pub(super) fn start(self, all: &[Arc<Rollout>], release: Option<Number>) -> Rollout {
        let notes = release.and_then(|number| self.record().releases.get(&number));
        Rollout {
            number: all.last().map_or(1, |last| last.number + 1),
            release,
            commit: notes.map(|notes| notes.commit.clone()).unwrap_or_default(),
            started_unix_millis: self.unix_millis,
            ..Rollout::default()
        }
    }
}

/// Leaves a rollout that does not change as it is, so that it needs no row.
pub(super) fn edit(rollout: &mut Arc<Rollout>, change: impl FnOnce(&mut Rollout)) {
    let mut next = Rollout::clone(rollout);
    change(&mut next);
    if next != **rollout {
        *rollout = Arc::new(next);
    }
}
