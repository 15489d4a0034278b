//! Checks that incremental planning misses nothing: when the planner is idle, planning every bundle from scratch
//! proposes nothing either. Also checks that goals refer only to existing clusters.

use hub_core::state::Fleet;

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Planner;

impl Invariant for Planner {
    fn name(&self) -> &'static str {
        "planner"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Idle { everything, .. } if !everything.groups.is_empty() => {
                Err(format!("the incremental planner is idle, but a full plan proposes {:?}", everything.groups))
            }
            Occurrence::Applied { before, after, .. } if before.clusters().len() > after.clusters().len() => {
                check_goal_clusters_exist(after)
            }
            _ => Ok(()),
        }
    }
}

fn check_goal_clusters_exist(fleet: &Fleet) -> Result<(), String> {
    for (name, bundle) in fleet.bundles() {
        let wanted = bundle.goal().keys().chain(bundle.goals.queued().iter().flat_map(|next| next.goal.keys()));
        if let Some(gone) = wanted.into_iter().find(|cluster| fleet.by_number(**cluster).is_none()) {
            return Err(format!("{name} has a goal for cluster {gone}, which has left the fleet"));
        }
    }
    Ok(())
}
