//! The planner takes what is dirty, not the whole fleet. When it has nothing to propose, planning
//! every bundle anew proposes nothing either. What it plans for are clusters that there are.

use hub_core::state::Fleet;

use super::{Context, Invariant, Seen};

/// Compares the incremental plan with the full one, and goals with the clusters.
#[derive(Debug, Default)]
pub struct Planner;

impl Invariant for Planner {
    fn name(&self) -> &'static str {
        "planner"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Idle { everything, .. } if !everything.groups.is_empty() => {
                Err(format!("nothing was proposed, and a plan of everything gives {:?}", everything.groups))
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
            return Err(format!("{name} is wanted in cluster {gone}, which has left"));
        }
    }
    Ok(())
}
