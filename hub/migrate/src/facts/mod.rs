//! Turns the old state into the facts of `hub-delivery`. It reads no body, so all content is unknown to the rules until
//! the leader's first plan.
//!
//! | Old | New | Module |
//! |---|---|---|
//! | Assignments, permits, generations, reports and counted deletions | The same | `bundles` |
//! | A former name that clusters still run | A name of the renamed bundle | `bundles` |
//! | A bundle, or a `promotedFrom` pipeline | An application, with a stage for each bundle | `releases` |
//! | Each revision, queued goal and waiting candidate | A release; one for all stages at the same commit | `steps`, `releases` |
//! | A revision that completed | Its waves have passed, up to an approval that it lacks | `steps`, `marks` |
//! | A revision that failed, was aborted, or was rolled back | Withdrawn from its stage | `steps` |
//! | The current rollout | The same wave, canaries, approvals, pause and expedite | `marks` |
//! | Its soaks, skips and failed clusters | The same. Deadlines start again | `trials` |
//! | Each cluster's last good and failed content, and approved deletions | The same | `trials` |
//! | The records of rollouts | The same numbers, times, endings and causes | `journal` |
//! | A pin | A stop that no revert ends | `marks` |
//!
//! These have no equivalent, so they wait for a person:
//!
//! | Old | Waits for |
//! |---|---|
//! | A failure after the first wave of a pipeline, whose changed fields are unknown without bodies | `approve` of a newer release, unless that is a revert |
//! | A rollback that has left out a cluster, or is paused, failed or aborted | `resume`; the cluster keeps what it runs |
//! | A candidate behind a paused stage, which could now pass its release on | `resume` of its own stage too |
//! | An unfinished hub recovery, or content that a recovery has found and cannot explain | `resume`, as in rule 10 |
//! | A rollback to before a bundle took objects over from another, which would now delete them | A revert in Git |
//!
//! **Invariant:** no entry changes, and publishing the same heads again makes no release, except during a recovery.

mod bundles;
mod commits;
mod journal;
mod marks;
mod releases;
mod steps;
mod trials;

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::Delivery;
use hub_desired::source::selector::Index;

use crate::state::Fleet;
use commits::Commits;
use steps::History;

/// The fleet must be at the last level.
pub(crate) fn convert(fleet: &Fleet) -> Delivery {
    let mut labels = Index::default();
    for cluster in fleet.clusters().values().filter(|cluster| cluster.is_assignable()) {
        labels.insert(cluster.number, &cluster.labels());
    }
    let mut delivery = Delivery::default();
    let bundles = bundles::add_all(&mut delivery, fleet);
    let histories = BTreeMap::from_iter(bundles.into_iter().map(|(id, old)| (id, History::of(old))));
    let commits = Commits::number(&mut delivery, fleet, histories.values());
    delivery.group_all();
    for app in delivery.rules.applications.ids() {
        let mut stages = releases::add_all(&mut delivery, app, &histories, &commits, &labels);
        for stage in &mut stages {
            marks::record(&mut delivery, stage);
        }
        trials::record(&mut delivery, app, &stages);
        stages.iter().for_each(|stage| journal::record(&mut delivery, stage));
    }
    delivery.settle(&labels, BTreeSet::new(), &[]);
    delivery
}
