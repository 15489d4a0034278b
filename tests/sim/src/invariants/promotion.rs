//! Checks that a later stage gets only the content of commits that its upstream has proven and not rolled back, or that
//! an operator deployed as a hotfix.
//!
//! It reads neither the hub's proofs nor its links between candidates: it compares the goals that were published together
//! with those that ran.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, Pair, RolloutAction};
use hub_core::state::rollout::{State, Step};
use hub_core::state::{Bundle, Column, Fleet};
use proto_model::Digest;

use super::{Context, Invariant, Occurrence};

type Goal = BTreeMap<u32, Pair>;

#[derive(Debug, Default)]
pub struct Promotion {
    /// Commits, each with a bundle that failed to render.
    unrendered: BTreeSet<(String, String)>,
    /// Each publish: its commit, and the goals by bundle.
    published: Vec<(String, BTreeMap<String, Goal>)>,
    /// By bundle, oldest first.
    proven: BTreeMap<String, Vec<Goal>>,
    /// Commits, each with a bundle.
    hotfixes: BTreeSet<(String, String)>,
    /// The variants that each bundle has been entitled to.
    allowed: BTreeSet<(String, Digest)>,
}

fn resolve(fleet: &Fleet, goal: &Column<u32>) -> Goal {
    goal.iter().filter_map(|(cluster, pair)| Some((*cluster, fleet.pair_of(Some(*pair))?))).collect()
}

/// Whether two goals differ only by clusters that joined or left.
fn agree(one: &Goal, other: &Goal) -> bool {
    one.iter().all(|(cluster, pair)| other.get(cluster).is_none_or(|own| own == pair))
        && one.values().any(|pair| other.values().any(|own| own == pair))
}

impl Promotion {
    fn record_command(&mut self, command: &Command, after: &Fleet) {
        match command {
            Command::Publish(publish) => {
                let all =
                    after.bundles.iter().map(|(name, bundle)| (name.clone(), resolve(after, bundle.latest_goal())));
                let rendered =
                    all.filter(|(name, _)| !self.unrendered.contains(&(publish.commit.clone(), name.clone())));
                self.published.push((publish.commit.clone(), rendered.collect()));
            }
            Command::Operator(OperatorRequest {
                action: OperatorAction::Rollout { bundle, action: RolloutAction::Hotfix { commit }, .. },
                ..
            }) => {
                self.hotfixes.insert((commit.clone(), bundle.clone()));
            }
            _ => {}
        }
    }

    fn record_proofs(
        &mut self,
        entry: &Entry,
        name: &str,
        (old, new): (&Bundle, &Bundle),
        (before, after): (&Fleet, &Fleet),
    ) {
        let proven = self.proven.entry(name.to_owned()).or_default();
        let is_rollback = |bundle: &Bundle| bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback);
        let (was, is) = (resolve(before, &old.goal), resolve(after, &new.goal));
        if is_rollback(new) && !is_rollback(old) && !agree(&was, &is) {
            proven.pop_if(|last| *last == was);
        }
        // The next goal can start in the entry that ends a rollout.
        let ends = entry.commands.iter().any(|command| {
            matches!(command, Command::Move(moves) if moves.bundle == name && moves.steps.contains(&Step::End))
        });
        let has_ended = |bundle: &Bundle| {
            let current = bundle.current_revision().map(|revision| revision.id);
            bundle.rollout.as_ref().is_none_or(|rollout| rollout.state == State::Done || rollout.revision != current)
        };
        let is_undone = is_rollback(new) && !is_rollback(old);
        for (goal, is_over) in [(was, !is_undone && (ends || has_ended(old))), (is, has_ended(new))] {
            let is_healthy =
                goal.iter().any(|(at, pair)| new.is_settled(*at) && after.assigned(new, *at) == Some(*pair));
            if is_over && is_healthy && proven.last() != Some(&goal) {
                proven.push(goal);
            }
        }
    }

    fn is_justified(&self, name: &str, upstream: &str, pair: Pair) -> bool {
        let is_proven = |goal: &Goal| self.proven.get(upstream).into_iter().flatten().any(|proven| agree(goal, proven));
        self.published.iter().any(|(commit, goals)| {
            goals.get(name).is_some_and(|goal| goal.values().any(|own| *own == pair))
                && (goals.get(upstream).is_some_and(is_proven)
                    || self.hotfixes.contains(&(commit.clone(), name.to_owned())))
        })
    }

    fn check(&mut self, name: &str, (old, new): (&Bundle, &Bundle), after: &Fleet) -> Result<(), String> {
        let known: BTreeSet<&u32> = old.wanted().0.values().chain(new.assigned.values()).collect();
        for number in new.wanted().0.values().filter(|number| !known.contains(number)) {
            let Some(pair) = after.pair_of(Some(*number)) else { return Err(format!("{name} has lost pair {number}")) };
            if let Some(upstream) = new.promoted_from().filter(|upstream| !self.is_justified(name, upstream, pair)) {
                return Err(format!("{name} was promoted to {:?}, which {upstream} has not proven", new.last_commit()));
            }
            self.allowed.insert((name.to_owned(), pair.variant));
        }
        for (cluster, pair) in resolve(after, &new.assigned) {
            if new.promoted_from().is_some() && !self.allowed.contains(&(name.to_owned(), pair.variant)) {
                return Err(format!("cluster {cluster} is assigned content of {name} that was never promoted"));
            }
        }
        Ok(())
    }
}

impl Invariant for Promotion {
    fn name(&self) -> &'static str {
        "promotion"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        if let Occurrence::Published { commit, unrendered: Some((name, _)), .. } = seen {
            self.unrendered.insert(((*commit).to_owned(), name.clone()));
        }
        let Occurrence::Applied { entry, before, after } = *seen else { return Ok(()) };
        entry.commands.iter().for_each(|command| self.record_command(command, after));
        let absent = Bundle::new();
        let old = |name: &String| before.bundles.get(name).map_or(&absent, |old| &**old);
        for (name, new) in &after.bundles {
            self.record_proofs(entry, name, (old(name), new), (before, after));
        }
        after.bundles.iter().try_for_each(|(name, new)| self.check(name, (old(name), new), after))
    }
}
