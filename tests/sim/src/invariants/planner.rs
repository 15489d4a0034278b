//! Checks that incremental planning misses nothing: when the planner is idle, planning every bundle from scratch
//! proposes nothing either. Also checks that goals refer only to existing clusters.

use hub_core::state::Fleet;

use super::{Context, Invariant, Seen};

#[derive(Debug, Default)]
pub struct Planner;

impl Invariant for Planner {
    fn name(&self) -> &'static str {
        "planner"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Idle { everything, .. } if !everything.groups.is_empty() => {
                Err(format!("the incremental planner is idle, but a full plan proposes {:?}", everything.groups))
            }
            Seen::Applied { before, after, .. } if before.clusters.len() > after.clusters.len() => {
                wants_nobody_gone(after)
            }
            _ => Ok(()),
        }
    }
}

fn wants_nobody_gone(fleet: &Fleet) -> Result<(), String> {
    for (name, bundle) in &fleet.bundles {
        let wanted = bundle.goal.keys().chain(bundle.next.iter().flat_map(|next| next.goal.keys()));
        if let Some(gone) = wanted.into_iter().find(|cluster| fleet.by_number(**cluster).is_none()) {
            return Err(format!("{name} has a goal for cluster {gone}, which has left the fleet"));
        }
    }
    Ok(())
}
