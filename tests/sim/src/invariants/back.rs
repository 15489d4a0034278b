//! What ended badly in a cluster does not come back to it by itself, whichever commit brings it: somebody must say so. Where
//! nobody is well on it, or was when it went on to something else, it reaches no newcomer either.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Deed, Entry, Order, Pair};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Fleet};
use proto_model::Digest;

use super::{Context, Invariant, Seen, pace};

/// Who steers the hub.
pub(crate) const OPERATOR: &str = "ann";

/// Remembers what failed, by bundle and cluster.
#[derive(Debug, Default)]
pub struct Back {
    bad: BTreeMap<String, BTreeSet<(u32, Pair)>>,
    /// Whether each cluster is well on what it has, or was when it went on, by bundle.
    last: BTreeMap<String, BTreeMap<(u32, Digest), bool>>,
}

/// Bundles of which a person said that what failed may be tried again.
fn meant(entry: &Entry) -> impl Iterator<Item = &String> {
    entry.commands.iter().filter_map(|command| match command {
        Command::Operator(act) if act.who == OPERATOR => match &act.deed {
            Deed::Rollout { bundle, order: Order::Retry { .. } | Order::RollBack { .. }, .. } => Some(bundle),
            _ => None,
        },
        _ => None,
    })
}

/// The rollout of a bundle once the steps of an entry are taken.
fn stepped(name: &str, bundle: &Bundle, entry: &Entry, clock_millis: u64) -> Option<Rollout> {
    let mut rollout = bundle.rollout.as_deref()?.clone();
    for command in &entry.commands {
        if let Command::Move(moves) = command
            && moves.bundle == name
        {
            pace::take(&mut rollout, moves, clock_millis);
        }
    }
    Some(rollout)
}

impl Back {
    /// Notes how clusters are on what they have.
    fn note_last(&mut self, entry: &Entry, after: &Fleet) {
        if !entry.commands.iter().any(|command| matches!(command, Command::Observe(_))) {
            return;
        }
        for (name, bundle) in &after.bundles {
            // Who took the name of another one has not said a word yet of what that one had.
            let clusters = bundle.assigned.keys().copied().filter(|one| !bundle.unseen.contains_key(one));
            let last =
                clusters.filter_map(|one| Some(((one, after.assigned(bundle, one)?.variant), bundle.is_settled(one))));
            self.last.entry(name.clone()).or_default().extend(last);
        }
    }

    /// Notes what failed in rollouts that another one took the place of.
    fn note(&mut self, entry: &Entry, before: &Fleet, after: &Fleet) {
        for (name, was) in &before.bundles {
            let Some(is) = after.bundles.get(name) else { continue };
            let number = |bundle: &Bundle| bundle.rollout.as_ref().map(|rollout| rollout.number);
            if number(was) == number(is) {
                continue;
            }
            let Some(rollout) = stepped(name, was, entry, after.clock_millis) else { continue };
            if matches!(rollout.state, State::Failed(_)) {
                let had = |cluster: u32| Some((cluster, before.pair_of(was.assigned.get(&cluster).copied())?));
                self.bad.entry(name.clone()).or_default().extend(rollout.failed.0.iter().filter_map(had));
            }
        }
    }

    fn check(&self, entry: &Entry, before: &Fleet, after: &Fleet) -> Result<(), String> {
        for command in &entry.commands {
            let Command::Move(moves) = command else { continue };
            let (Some(bad), Some(was)) = (self.bad.get(&moves.bundle), before.bundles.get(&moves.bundle)) else {
                continue;
            };
            for (pair, clusters) in &moves.joins {
                let mut last = self.last.get(&moves.bundle).into_iter().flatten();
                let is_well = last.any(|((_, variant), is_well)| *is_well && *variant == pair.variant);
                if !is_well && bad.iter().any(|(_, one)| one.variant == pair.variant) {
                    return Err(format!(
                        "what failed of {} reaches {clusters:?}, and nobody is or was well on it",
                        moves.bundle
                    ));
                }
            }
            let given =
                moves.clusters.0.iter().filter_map(|one| Some((one, before.pair_of(was.goal.get(&one).copied())?)));
            let again = given.filter(|one| bad.contains(one)).map(|(cluster, _)| cluster).next();
            if let Some(cluster) = again.filter(|_| was.rollout.is_some() && was.pinned.is_none()) {
                let number =
                    after.bundles.get(&moves.bundle).and_then(|one| one.rollout.as_ref()).map(|one| one.number);
                return Err(format!(
                    "what failed of {} in cluster {cluster} comes back to it by itself, with rollout {number:?}",
                    moves.bundle
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for Back {
    fn name(&self) -> &'static str {
        "back"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Applied { entry, before, after } => {
                self.check(entry, before, after)?;
                self.note_last(entry, after);
                self.note(entry, before, after);
                meant(entry).for_each(|bundle| drop(self.bad.remove(bundle)));
                // Without a policy there is no rollout that could end badly.
                let has_policy = |name: &String| after.bundles.get(name).is_some_and(|one| one.rollout.is_some());
                self.bad.retain(|name, _| has_policy(name));
            }
            // It may come back with a state from before that.
            Seen::Recovered => self.bad.clear(),
            _ => {}
        }
        Ok(())
    }
}
