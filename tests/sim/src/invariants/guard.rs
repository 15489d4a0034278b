//! Rule 13: unless an operator approved exactly that change, deletions caused by new assignments stay within the guard
//! that was previously in force and within the hub's own guard. Objects transferred to another bundle do not count,
//! and finished Jobs and replaced objects do not count towards the limits.
//!
//! The guard in force is derived here from the published heads: a new guard applies once every cluster has reached the
//! goal that was published with it.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest};
use hub_core::state::{Cluster, Fleet};
use hub_core::{limits, publish};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use proto_model::Identity;
use proto_model::variant::OnRemoval;

use super::{Context, Invariant, Occurrence};
use crate::bodies::{Bodies, ExpectedObject};

/// Tracks guards, approvals and recent deletions.
#[derive(Debug, Default)]
pub struct GuardHolds {
    now: GuardState,
    /// The state at the last backup. A restored hub knows only this much.
    backup: GuardState,
    /// Every approval ever given. An approval that is repeated after a restore is still valid.
    given: BTreeSet<Approval>,
}

/// A bundle, a cluster and the approved goal.
type Approval = (String, u32, Option<Pair>);

#[derive(Clone, Debug, Default)]
struct GuardState {
    heads: BTreeMap<String, BTreeMap<String, Guard>>,
    /// Every guard published for a bundle. During a rollout, the goal's guard may not be the latest.
    published_guards: BTreeMap<String, Vec<Guard>>,
    in_force: BTreeMap<String, Guard>,
    approved: BTreeSet<Approval>,
    /// The hour since 1970 that a majority of the replicas last agreed on.
    hour: u64,
    /// By bundle and cluster: the hour and number of the last day's unapproved deletions.
    deletions: BTreeMap<(String, u32), Vec<(u64, u64)>>,
    /// By commit: the bundle that failed to render, and its intended goal.
    unrendered: BTreeMap<String, (String, publish::DesiredBundle)>,
    /// By bundle and cluster: objects transferred from another bundle.
    transferred: BTreeMap<(String, u32), BTreeSet<Identity>>,
}

/// A change to one cluster's assignment of a bundle.
struct Change<'a> {
    bundle: &'a str,
    cluster: u32,
    goal: Option<Pair>,
    before: BTreeSet<Identity>,
    /// The newly assigned objects, plus those in `before` that are transferred, kept or orphaned.
    after: BTreeSet<Identity>,
    /// Objects in `before` whose deletion requires confirmation.
    confirmed: BTreeSet<Identity>,
    /// Transferred objects, each with its new bundle.
    transfers: Vec<(String, Identity)>,
    /// Whether the cluster had reported `before` as Applied and Healthy.
    was_healthy: bool,
}

impl Change<'_> {
    /// The deletions other than finished Jobs and objects with a new one of the same name but for its number.
    fn counted(&self) -> u64 {
        let series = |id: &Identity| {
            let mut words = id.name.split('-').filter(|word| !word.contains(|c: char| c.is_ascii_digit())).peekable();
            let stem = if words.peek().is_some() { words.collect() } else { id.name.replace(char::is_numeric, "") };
            Identity { name: stem, ..id.clone() }
        };
        let mut added: Vec<Identity> = self.after.difference(&self.before).map(series).collect();
        let mut counted = 0;
        for id in self.before.difference(&self.after) {
            let can_be_replaced = ["ConfigMap", "Secret", "Job"].contains(&&*id.kind.kind);
            match added.iter().position(|new| can_be_replaced && *new == series(id)) {
                Some(successor) => drop(added.swap_remove(successor)),
                None => counted += u64::from(!self.was_healthy || id.kind.kind != "Job"),
            }
        }
        counted
    }
}

impl GuardState {
    /// Forgets deletions that are a day old. Those that are dated in the future count from now.
    fn set_hour(&mut self, hour: u64) {
        if std::mem::replace(&mut self.hour, hour) == hour {
            return;
        }
        for list in self.deletions.values_mut() {
            list.retain(|(at, _)| at + limits::GUARD_WINDOW_SECS / 3600 > hour);
            list.iter_mut().for_each(|(at, _)| *at = hour.min(*at));
        }
    }

    fn applied(&mut self, entry: &Entry, before: &Fleet, after: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let mut has_new_deletions = false;
        for change in changes(before, after, &recounted(entry), bodies) {
            check_not_transferable(&change, before, bodies)?;
            self.check_undeclared_at_head(&change, before, bodies)?;
            has_new_deletions |= self.check_change(&change)?;
            self.track_transfers(change, bodies);
        }
        // Check only after a new deletion: earlier ones may have been allowed when the fleet was larger.
        if has_new_deletions {
            self.check_fleet_total(before, bodies)?;
        }
        for command in &entry.commands {
            let Command::Publish(publish) = command else { continue };
            let Some(head) = self.heads.get(&publish.commit) else { continue };
            for bundle in &publish.bundles {
                let Some(guard) = head.get(&bundle.bundle) else { continue };
                self.published_guards.entry(bundle.bundle.clone()).or_default().push(guard.clone());
                self.in_force.entry(bundle.bundle.clone()).or_insert_with(|| guard.clone());
            }
        }
        self.in_force.retain(|name, _| after.bundles().contains_key(name));
        self.published_guards.retain(|name, _| after.bundles().contains_key(name));
        // Removing a bundle or a cluster required approval, so its earlier deletions no longer count.
        self.deletions
            .retain(|(name, cluster), _| after.bundles().contains_key(name) && after.by_number(*cluster).is_some());
        for (name, bundle) in after.bundles() {
            let Some(written) = self.published_guards.get(name).filter(|_| bundle.is_at_goal()) else { continue };
            if !written.contains(bundle.goals.guard()) {
                return Err(format!(
                    "{name} reached a goal whose guard was never published: {:?}",
                    bundle.goals.guard()
                ));
            }
            self.in_force.insert(name.clone(), bundle.goals.guard().clone());
        }
        Ok(())
    }

    /// Rule 11 where the hub cannot wait: an object that any bundle declares at the head, rendered or not, is deleted
    /// only with approval. A rollback may delete objects that its own bundle created.
    fn check_undeclared_at_head(&self, change: &Change<'_>, fleet: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let Change { bundle: name, cluster, goal, .. } = *change;
        if self.approved.contains(&(name.to_owned(), cluster, goal)) {
            return Ok(());
        }
        let known = fleet
            .bundles()
            .iter()
            .map(|(owner, bundle)| (owner, fleet.pair_of(bundle.goals.wanted().0.get(&cluster).copied())));
        let heads = fleet.sources().values().filter_map(|source| self.unrendered.get(&source.head.as_ref()?.commit));
        let there =
            |intended: &publish::DesiredBundle| Some(intended.goal.iter().find(|(_, on)| on.contains(cluster))?.0);
        let wanted: Vec<_> = known.chain(heads.map(|(owner, intended)| (owner, there(intended)))).collect();
        let taken = self.transferred.get(&(name.to_owned(), cluster));
        for identity in change.before.difference(&change.after) {
            let declares = |pair: Pair| bodies.of_pair(&pair).is_some_and(|all| all.contains_key(identity));
            let by: Vec<&str> =
                wanted.iter().filter(|(_, pair)| pair.is_some_and(declares)).map(|(by, _)| by.as_str()).collect();
            let is_own = is_rolling_back(fleet, name)
                && by.contains(&name)
                && taken.is_none_or(|taken| !taken.contains(identity));
            if !by.is_empty() && !is_own {
                return Err(format!(
                    "{identity} of {name} is deleted in cluster {cluster} without approval, although {by:?} declare it"
                ));
            }
        }
        Ok(())
    }

    fn track_transfers(&mut self, change: Change<'_>, bodies: &Bodies) {
        if let Some(taken) = self.transferred.get_mut(&(change.bundle.to_owned(), change.cluster)) {
            let named = change.goal.and_then(|pair| bodies.of_pair(&pair));
            taken.retain(|identity| named.as_ref().is_some_and(|named| named.contains_key(identity)));
        }
        for (new_owner, identity) in change.transfers {
            self.transferred.entry((new_owner, change.cluster)).or_default().insert(identity);
        }
    }

    /// Checks a change against the guard, and returns whether it deletes anything without approval.
    fn check_change(&mut self, change: &Change<'_>) -> Result<bool, String> {
        let lost: Vec<&Identity> = change.before.difference(&change.after).collect();
        if lost.is_empty() || self.approved.remove(&(change.bundle.to_owned(), change.cluster, change.goal)) {
            return Ok(false);
        }
        let summary = format!(
            "{} of {} objects of {} in cluster {} are deleted without approval",
            lost.len(),
            change.before.len(),
            change.bundle,
            change.cluster
        );
        if let Some(identity) = lost.iter().find(|identity| change.confirmed.contains(identity)) {
            return Err(format!("{summary}, but {identity} requires confirmation"));
        }
        let hub = Guard::default();
        let own = self.in_force.get(change.bundle).unwrap_or(&hub);
        if let Some(identity) =
            lost.iter().find(|identity| own.protects(&identity.kind) || hub.protects(&identity.kind))
        {
            return Err(format!("{summary}, including the protected object {identity}"));
        }
        if change.after.is_empty() {
            return Err(format!("{summary}, leaving the bundle empty"));
        }
        let counted = change.counted();
        if counted == 0 {
            return Ok(false);
        }
        let total = change.before.len() as u64;
        let allowed = own.deletions_allowed(total).min(hub.deletions_allowed(total));
        let deleted = self.deletions.entry((change.bundle.to_owned(), change.cluster)).or_default();
        deleted.push((self.hour, counted));
        let recent = sum_of(deleted);
        if recent > allowed {
            return Err(format!("{summary}: {recent} deletions within a day, but the guard allows {allowed}"));
        }
        Ok(true)
    }

    fn check_fleet_total(&self, before: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let deleted: u64 = self.deletions.values().map(|list| sum_of(list)).sum();
        let mut total = 0;
        let mut clusters = BTreeSet::new();
        for bundle in before.bundles().values() {
            for number in bundle.assigned().keys() {
                clusters.insert(*number);
                let pair = before.assigned(bundle, *number);
                let objects = pair.and_then(|pair| bodies.of_pair(&pair));
                total += objects.map_or(0, |objects| objects.len() as u64);
            }
        }
        let floor = limits::GUARD_FLOOR_OBJECTS * clusters.len() as u64;
        let allowed = Guard::default().deletions_allowed(total).max(floor);
        if deleted > allowed.max(limits::GUARD_FLOOR_OBJECTS * before.clusters().len() as u64) {
            return Err(format!(
                "{deleted} objects were deleted across the fleet within a day, but the guard allows {allowed}"
            ));
        }
        Ok(())
    }
}

/// Rule 11: an object that Git declares in another bundle for the same cluster is never deleted, even with approval and
/// even if that bundle must finish an older rollout first. A rollback does not wait for newer goals.
fn check_not_transferable(change: &Change<'_>, fleet: &Fleet, bodies: &Bodies) -> Result<(), String> {
    let Change { bundle: name, cluster, .. } = *change;
    let is_rollback = is_rolling_back(fleet, name);
    for (other, bundle) in fleet.bundles().iter().filter(|(other, _)| *other != name) {
        let goal = if is_rollback { bundle.goal() } else { bundle.goals.wanted().0 };
        let wanted = fleet.pair_of(goal.get(&cluster).copied()).and_then(|pair| bodies.of_pair(&pair));
        let mut lost = change.before.difference(&change.after);
        if let Some(identity) = wanted.and_then(|wanted| lost.find(|identity| wanted.contains_key(*identity))) {
            return Err(format!(
                "{identity} of {name} is deleted in cluster {cluster}, although Git declares it in {other}"
            ));
        }
    }
    Ok(())
}

fn is_rolling_back(fleet: &Fleet, bundle: &str) -> bool {
    fleet.bundles().get(bundle).and_then(|bundle| bundle.rollout.as_ref()).is_some_and(|rollout| rollout.is_rollback)
}

fn sum_of(deletions: &[(u64, u64)]) -> u64 {
    deletions.iter().map(|(_, count)| count).sum()
}

/// Bundles whose deletions this entry approves.
fn approved(entry: &Entry) -> impl Iterator<Item = &str> {
    entry.commands.iter().filter_map(|command| match command {
        Command::Operator(OperatorRequest { action: OperatorAction::ApproveDeletions { bundle, .. }, .. }) => {
            Some(&**bundle)
        }
        _ => None,
    })
}

/// Clusters that report their assignments in this entry. The resulting changes are not decisions of the hub.
pub(super) fn recounted(entry: &Entry) -> BTreeSet<&str> {
    let recounts = entry.commands.iter().filter_map(|command| match command {
        Command::Recount(recount) => Some(&*recount.cluster),
        _ => None,
    });
    recounts.collect()
}

fn changes<'a>(before: &'a Fleet, after: &Fleet, recounted: &BTreeSet<&str>, bodies: &Bodies) -> Vec<Change<'a>> {
    let identities = |pair: Option<Pair>| -> BTreeSet<Identity> {
        let all = pair.and_then(|pair| bodies.of_pair(&pair));
        all.map(|all| all.keys().cloned().collect()).unwrap_or_default()
    };
    let mut out = Vec::new();
    for (name, bundle) in before.bundles() {
        for cluster in bundle.assigned().keys() {
            // A cluster that leaves the fleet keeps its objects, unless the operator asked to delete them.
            let leaves = |known: &Cluster| known.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects);
            if after.by_number(*cluster).is_none_or(|(name, known)| leaves(known) || recounted.contains(name)) {
                continue;
            }
            // The hub takes a withdrawn release away from an observer, which has no objects of it.
            if super::pacing::observers(after).contains(*cluster) && !bundle.reports.installed().contains(*cluster) {
                continue;
            }
            // A replacement gets no entry for a withdrawn release, and a spoke deletes nothing without one.
            let is_removed = after.bundles().get(name).is_none_or(|now| now.assignments.removing().contains(*cluster));
            if super::is_being_replaced(before, after, *cluster) && !is_removed {
                continue;
            }
            let was = before.assigned(bundle, *cluster);
            let is = after.bundles().get(name).and_then(|bundle| after.assigned(bundle, *cluster));
            if was != is {
                let (before, mut now) = (identities(was), identities(is));
                let (kept, confirmed) = kept_and_confirmed(bodies, was, is.is_none());
                let mut handed = Vec::new();
                for (new_owner, other) in after.bundles().iter().filter(|(other, _)| *other != name) {
                    let there = identities(after.assigned(other, *cluster));
                    let over = before.intersection(&there).filter(|identity| !now.contains(identity));
                    handed.extend(over.map(|identity| (new_owner.clone(), identity.clone())));
                    now.extend(before.intersection(&there).cloned());
                }
                now.extend(kept);
                now.extend(
                    after
                        .bundles()
                        .get(name)
                        .into_iter()
                        .flat_map(|bundle| bundle.assignments.permit(*cluster).keep)
                        .filter(|kept| before.contains(kept)),
                );
                out.push(Change {
                    bundle: name,
                    cluster: *cluster,
                    goal: is,
                    before,
                    after: now,
                    confirmed,
                    transfers: handed,
                    was_healthy: bundle.reports.is_settled(*cluster),
                });
            }
        }
    }
    out
}

/// The objects of a pair that are kept when no longer assigned, and those whose deletion requires confirmation.
fn kept_and_confirmed(
    bodies: &Bodies,
    pair: Option<Pair>,
    is_removed: bool,
) -> (BTreeSet<Identity>, BTreeSet<Identity>) {
    let settings = pair.and_then(|pair| bodies.settings(&pair.variant));
    let is_orphaned = is_removed && settings.is_some_and(|settings| settings.on_removal == OnRemoval::Orphan);
    let Some(all) = pair.and_then(|pair| bodies.of_pair(&pair)) else { return Default::default() };
    let select = |predicate: &dyn Fn(&ExpectedObject) -> bool| {
        all.iter().filter(|(_, object)| predicate(object)).map(|(identity, _)| identity.clone()).collect()
    };
    (select(&|object| is_orphaned || object.is_kept), select(&|object| object.needs_confirmation))
}

impl Invariant for GuardHolds {
    fn name(&self) -> &'static str {
        "guard"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Published { commit, guards, unrendered } => {
                self.now.unrendered.extend(unrendered.map(|bundle| ((*commit).to_owned(), bundle.clone())));
                self.now.heads.insert((*commit).to_owned(), (*guards).clone());
                Ok(())
            }
            Occurrence::TimeConfirmed { unix_millis } => {
                self.now.set_hour(unix_millis / 3_600_000);
                Ok(())
            }
            Occurrence::BackedUp => {
                self.backup = self.now.clone();
                Ok(())
            }
            Occurrence::Recovered => {
                self.now = self.backup.clone();
                Ok(())
            }
            Occurrence::Approved { bundle, cluster, goal } => {
                let approval = ((*bundle).to_owned(), *cluster, *goal);
                self.given.insert(approval.clone());
                self.now.approved.insert(approval);
                Ok(())
            }
            Occurrence::Applied { entry, before, after } => {
                for (name, bundle) in approved(entry).filter_map(|name| Some((name, before.bundles().get(name)?))) {
                    let held = bundle
                        .deletions
                        .held()
                        .keys()
                        .map(|cluster| (name.to_owned(), *cluster, before.goal(bundle, *cluster)));
                    self.now.approved.extend(held.filter(|approval| self.given.contains(approval)));
                }
                self.now.applied(entry, before, after, context.bodies)
            }
            _ => Ok(()),
        }
    }
}
