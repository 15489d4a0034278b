//! Checks rollbacks against the goals that were published:
//!
//! - An operator's rollback gives each cluster the variant and variables that the named commit gave it.
//! - Repeating it changes nothing.
//! - An automatic rollback gives a cluster only what it ran before, or what a completed rollout meant for it.
//! - A rollback counts as complete only once each cluster that it changes has been Healthy on the earlier content.
//! - The commit that is shown for a cluster had the content that the cluster is assigned.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Entry, OperatorAction, Pair, RolloutAction};
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet};

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Rollbacks {
    /// By bundle, commit and cluster. A commit is published again when clusters join or their labels change.
    published: BTreeMap<(String, String), BTreeMap<u32, BTreeSet<Pair>>>,
    /// Every pair that a cluster was assigned, or that was proven for it.
    known: BTreeSet<(String, u32, Pair)>,
    /// By bundle: clusters that the current rollback has assigned content, and that have not been Healthy since.
    unhealthy: BTreeMap<String, BTreeSet<u32>>,
}

fn requested_target(entry: &Entry, name: &str) -> Option<proto_model::Digest> {
    entry.commands.iter().find_map(|command| match command {
        Command::Operator(request) => match &request.action {
            OperatorAction::Rollout { bundle, action: RolloutAction::RollBack { to }, .. } if bundle == name => {
                Some(*to)
            }
            _ => None,
        },
        _ => None,
    })
}

impl Rollbacks {
    /// Whether a commit gave this pair to the cluster. A cluster that it did not have may get that of any other.
    fn was_published(&self, name: &str, commit: &str, cluster: u32, pair: Pair) -> bool {
        let goals = self.published.get(&(name.to_owned(), commit.to_owned()));
        goals.is_some_and(|goals| goals.get(&cluster).is_none_or(|pairs| pairs.contains(&pair)))
    }

    fn record(&mut self, entry: &Entry, name: &str, bundle: &Bundle, fleet: &Fleet) {
        let pairs = |goal: &'_ hub_core::state::Column<u32>| -> Vec<(u32, Pair)> {
            goal.iter().filter_map(|(cluster, pair)| Some((*cluster, fleet.pair_of(Some(*pair))?))).collect()
        };
        for command in &entry.commands {
            let Command::Publish(publish) = command else { continue };
            let goals = self.published.entry((name.to_owned(), publish.commit.clone())).or_default();
            for (cluster, pair) in pairs(bundle.latest_goal()) {
                goals.entry(cluster).or_default().insert(pair);
            }
        }
        let known = pairs(&bundle.assigned).into_iter().chain(pairs(&bundle.proven));
        self.known.extend(known.map(|(cluster, pair)| (name.to_owned(), cluster, pair)));
    }

    fn check_start(&self, entry: &Entry, name: &str, old: &Bundle, new: &Bundle, fleet: &Fleet) -> Result<(), String> {
        let (Some(last), Some(rollback)) = (&old.rollout, new.rollout.as_ref().filter(|one| one.is_rollback)) else {
            return Ok(());
        };
        if last.number == rollback.number {
            return Ok(());
        }
        let requested = requested_target(entry, name);
        let was_pinned = old.pinned.is_some() && matches!(last.state, State::Running | State::Done);
        if requested.is_some() && requested == last.revision && was_pinned {
            return Err(format!("repeating the rollback of {name} started rollout {}", rollback.number));
        }
        for cluster in new.goal.keys().copied() {
            let Some(pair) = fleet.goal(new, cluster) else { continue };
            let is_kept = new.has_goal(cluster);
            let is_right = match requested {
                Some(_) => {
                    let is_named = new.unrestored.contains_key(&cluster);
                    let is_left = fleet.by_number(cluster).is_some_and(|(_, known)| known.is_undeclared())
                        || !new.wanted().0.contains_key(&cluster);
                    self.was_published(name, &rollback.commit, cluster, pair) || is_kept && (is_named || is_left)
                }
                None => is_kept || self.known.contains(&(name.to_owned(), cluster, pair)),
            };
            if !is_right {
                return Err(format!(
                    "the rollback of {name} to {:?} gives cluster {cluster} other content",
                    rollback.commit
                ));
            }
        }
        Ok(())
    }

    fn check_completion(&mut self, name: &str, old: &Bundle, new: &Bundle, fleet: &Fleet) -> Result<(), String> {
        let unhealthy = self.unhealthy.entry(name.to_owned()).or_default();
        // A retry, or a recovery of the hub, starts over.
        if !new.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback)
            || new.queued.is_none()
            || new.rejected_in.is_empty()
            || fleet.was_recovered()
        {
            unhealthy.clear();
            return Ok(());
        }
        let is_rolling_back = old.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback);
        unhealthy.extend(
            old.assigned.changed_keys(&new.assigned).filter(|at| is_rolling_back && old.assigned.contains_key(at)),
        );
        unhealthy.retain(|cluster| new.assigned.contains_key(cluster) && !new.is_settled(*cluster));
        let is_served = |cluster: &u32| {
            fleet.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_none() && !known.is_undeclared())
        };
        let behind = new.assigned.keys().copied().filter(|cluster| !new.has_goal(*cluster));
        match behind.chain(unhealthy.iter().copied()).filter(is_served).find(|at| !new.unrestored.contains_key(at)) {
            Some(cluster) => Err(format!("cluster {cluster} counts as rolled back in {name}, but is not")),
            None => Ok(()),
        }
    }

    fn check_commits(&self, name: &str, old: &Bundle, new: &Bundle, fleet: &Fleet) -> Result<(), String> {
        for cluster in old.assigned.changed_keys(&new.assigned) {
            if let Some((commit, pair)) = fleet.assigned_commit(new, cluster).zip(fleet.assigned(new, cluster))
                && !self.was_published(name, commit, cluster, pair)
            {
                return Err(format!(
                    "{name} in cluster {cluster} is shown at commit {commit}, which had other content"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for Rollbacks {
    fn name(&self) -> &'static str {
        "rollback"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        let Occurrence::Applied { entry, before, after } = seen else { return Ok(()) };
        for (name, new) in &after.bundles {
            self.record(entry, name, new, after);
            let Some(old) = before.bundles.get(name) else { continue };
            self.check_start(entry, name, old, new, after)?;
            self.check_completion(name, old, new, after)?;
            self.check_commits(name, old, new, after)?;
        }
        Ok(())
    }
}
