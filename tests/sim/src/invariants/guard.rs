//! Rule 13: what assignments take away, whatever the cause, and no other bundle is assigned there, stays within the guard that was in
//! force before (the hub's own always applies), or an operator let exactly that go.
//!
//! The guard in force is worked out here from the heads that were published: a new one counts once
//! every cluster is at the goal that came with it.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::desired::publish;
use hub_core::source::catalog::Guard;
use hub_core::state::command::{Act, Command, Deed, Entry, Pair};
use hub_core::state::{Cluster, Fleet};
use proto_model::variant::OnRemoval;
use proto_model::{Identity, limits};

use super::{Context, Invariant, Seen};
use crate::bodies::{Bodies, Wanted};

/// Remembers guards, approvals and what went lately.
#[derive(Debug, Default)]
pub struct GuardHolds {
    now: Memory,
    /// What was to be remembered when somebody took a backup: a hub that comes back from it remembers no more.
    backup: Memory,
    /// Whatever somebody approved: asked for again at a hub that came back, it is as good as before.
    given: BTreeSet<Approval>,
}

/// A bundle, a cluster, and what it may go to.
type Approval = (String, u32, Option<Pair>);

#[derive(Clone, Debug, Default)]
struct Memory {
    heads: BTreeMap<String, BTreeMap<String, Guard>>,
    /// All that heads said of a bundle: while a rollout goes on, it is not the last one that comes.
    written: BTreeMap<String, Vec<Guard>>,
    in_force: BTreeMap<String, Guard>,
    approved: BTreeSet<Approval>,
    /// By bundle and cluster: the hour, and how many objects went without an operator's word.
    gone: BTreeMap<(String, u32), Vec<(u64, u64)>>,
    /// By commit: the bundle that the hub could not render, and what it names.
    unrendered: BTreeMap<String, (String, publish::Wanted)>,
    /// By bundle and cluster: what it has that came from another bundle.
    taken: BTreeMap<(String, u32), BTreeSet<Identity>>,
}

/// One change of what a cluster is assigned of a bundle.
struct Change<'a> {
    bundle: &'a str,
    cluster: u32,
    goal: Option<Pair>,
    before: BTreeSet<Identity>,
    /// What is assigned of it there, what of `before` other bundles are assigned there (it goes over to them), and
    /// what of it stays, as it or its bundle asks.
    after: BTreeSet<Identity>,
    /// What of `before` asks for somebody's word before it goes.
    confirmed: BTreeSet<Identity>,
    /// What goes over, and to which bundle.
    handed: Vec<(String, Identity)>,
}

impl Memory {
    fn applied(&mut self, entry: &Entry, before: &Fleet, after: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let hour = after.at_unix_millis / 3_600_000;
        let mut is_news = false;
        for change in changes(before, after, &recounted(entry), bodies) {
            goes_over_instead(&change, before, bodies)?;
            self.is_not_on_its_way(&change, before, bodies)?;
            is_news |= self.judge(&change, hour)?;
            self.follow_objects(change, bodies);
        }
        // What went before may have been allowed when the fleet was larger.
        if is_news {
            self.judge_all(before, hour, bodies)?;
        }
        for command in &entry.commands {
            let Command::Publish(publish) = command else { continue };
            let Some(head) = self.heads.get(&publish.commit) else { continue };
            for bundle in &publish.bundles {
                let Some(guard) = head.get(&bundle.bundle) else { continue };
                self.written.entry(bundle.bundle.clone()).or_default().push(guard.clone());
                self.in_force.entry(bundle.bundle.clone()).or_insert_with(|| guard.clone());
            }
        }
        self.in_force.retain(|name, _| after.bundles.contains_key(name));
        self.written.retain(|name, _| after.bundles.contains_key(name));
        // It took an operator's word to make a bundle or a cluster go, and what it lost before goes out of
        // mind with it.
        self.gone.retain(|(name, cluster), _| after.bundles.contains_key(name) && after.by_number(*cluster).is_some());
        for (name, bundle) in &after.bundles {
            let Some(written) = self.written.get(name).filter(|_| bundle.is_at_goal()) else { continue };
            if !written.contains(&bundle.goal_guard) {
                return Err(format!("{name} is at a goal with a guard that nobody wrote: {:?}", bundle.goal_guard));
            }
            self.in_force.insert(name.clone(), bundle.goal_guard.clone());
        }
        Ok(())
    }

    /// Rule 11 where the hub can't simply wait: only somebody's word deletes what the head names of any bundle, rendered or not.
    /// A way back may delete what its bundle brought itself.
    fn is_not_on_its_way(&self, change: &Change<'_>, fleet: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let Change { bundle: name, cluster, goal, .. } = *change;
        if self.approved.contains(&(name.to_owned(), cluster, goal)) {
            return Ok(());
        }
        let known =
            fleet.bundles.iter().map(|(whose, one)| (whose, fleet.pair_of(one.wanted().0.get(&cluster).copied())));
        let heads = fleet.sources.values().filter_map(|source| self.unrendered.get(&source.head.as_ref()?.commit));
        let there = |one: &publish::Wanted| Some(one.goal.iter().find(|(_, on)| on.contains(cluster))?.0);
        let wanted: Vec<_> = known.chain(heads.map(|(whose, one)| (whose, there(one)))).collect();
        let taken = self.taken.get(&(name.to_owned(), cluster));
        for one in change.before.difference(&change.after) {
            let names_it = |pair: Pair| bodies.of_pair(&pair).is_some_and(|all| all.contains_key(one));
            let by: Vec<&str> =
                wanted.iter().filter(|(_, pair)| pair.is_some_and(names_it)).map(|(by, _)| by.as_str()).collect();
            let is_own = goes_back(fleet, name) && by.contains(&name) && taken.is_none_or(|taken| !taken.contains(one));
            if !by.is_empty() && !is_own {
                return Err(format!(
                    "{one} of {name} is deleted in cluster {cluster} without a word, and {by:?} name it"
                ));
            }
        }
        Ok(())
    }

    fn follow_objects(&mut self, change: Change<'_>, bodies: &Bodies) {
        if let Some(taken) = self.taken.get_mut(&(change.bundle.to_owned(), change.cluster)) {
            let named = change.goal.and_then(|pair| bodies.of_pair(&pair));
            taken.retain(|one| named.as_ref().is_some_and(|named| named.contains_key(one)));
        }
        for (taker, one) in change.handed {
            self.taken.entry((taker, change.cluster)).or_default().insert(one);
        }
    }

    /// Whether anything goes without an operator's word.
    fn judge(&mut self, change: &Change<'_>, hour: u64) -> Result<bool, String> {
        let lost: Vec<&Identity> = change.before.difference(&change.after).collect();
        if lost.is_empty() || self.approved.remove(&(change.bundle.to_owned(), change.cluster, change.goal)) {
            return Ok(false);
        }
        let what = format!(
            "{} of {} objects of {} in cluster {} go without an operator's word",
            lost.len(),
            change.before.len(),
            change.bundle,
            change.cluster
        );
        if let Some(one) = lost.iter().find(|one| change.confirmed.contains(one)) {
            return Err(format!("{what}, and {one} asks for it"));
        }
        let hub = Guard::default();
        let own = self.in_force.get(change.bundle).unwrap_or(&hub);
        if let Some(one) = lost.iter().find(|one| own.protects(&one.kind) || hub.protects(&one.kind)) {
            return Err(format!("{what}, the protected {one} among them"));
        }
        if change.after.is_empty() {
            return Err(format!("{what}, and leave it empty"));
        }
        let total = change.before.len() as u64;
        let allowed = own.deletions_allowed(total).min(hub.deletions_allowed(total));
        let gone = self.gone.entry((change.bundle.to_owned(), change.cluster)).or_default();
        gone.push((hour, lost.len() as u64));
        let lately = lately(gone, hour);
        if lately > allowed {
            return Err(format!("{what}: {lately} within a day, and {allowed} are allowed"));
        }
        Ok(true)
    }

    fn judge_all(&self, before: &Fleet, hour: u64, bodies: &Bodies) -> Result<(), String> {
        let gone: u64 = self.gone.values().map(|list| lately(list, hour)).sum();
        let mut total = 0;
        let mut clusters = BTreeSet::new();
        for bundle in before.bundles.values() {
            for number in bundle.assigned.keys() {
                clusters.insert(*number);
                let pair = before.assigned(bundle, *number);
                let objects = pair.and_then(|pair| bodies.of_pair(&pair));
                total += objects.map_or(0, |objects| objects.len() as u64);
            }
        }
        let floor = limits::GUARD_FLOOR_OBJECTS * clusters.len() as u64;
        let allowed = Guard::default().deletions_allowed(total).max(floor);
        if gone > allowed.max(limits::GUARD_FLOOR_OBJECTS * before.clusters.len() as u64) {
            return Err(format!("{gone} objects of the fleet went within a day, and {allowed} may"));
        }
        Ok(())
    }
}

/// Rule 11: what Git wants of another bundle in the cluster is not deleted, whoever agrees, also where that one has to end an
/// older rollout first. A way back waits for nothing newer.
fn goes_over_instead(change: &Change<'_>, fleet: &Fleet, bodies: &Bodies) -> Result<(), String> {
    let Change { bundle: name, cluster, .. } = *change;
    let is_back = goes_back(fleet, name);
    for (other, bundle) in fleet.bundles.iter().filter(|(other, _)| *other != name) {
        let goal = if is_back { &bundle.goal } else { bundle.wanted().0 };
        let wanted = fleet.pair_of(goal.get(&cluster).copied()).and_then(|pair| bodies.of_pair(&pair));
        let mut lost = change.before.difference(&change.after);
        if let Some(one) = wanted.and_then(|wanted| lost.find(|one| wanted.contains_key(*one))) {
            return Err(format!("{one} of {name} is deleted in cluster {cluster}, and Git wants it of {other}"));
        }
    }
    Ok(())
}

fn goes_back(fleet: &Fleet, bundle: &str) -> bool {
    fleet.bundles.get(bundle).and_then(|one| one.rollout.as_ref()).is_some_and(|one| one.is_back)
}

fn lately(list: &[(u64, u64)], hour: u64) -> u64 {
    let first = hour.saturating_sub(limits::GUARD_SPAN_SECS / 3600);
    list.iter().filter(|(at, _)| *at > first).map(|(_, count)| count).sum()
}

/// Bundles of which deletions were approved.
fn approved(entry: &Entry) -> impl Iterator<Item = &str> {
    entry.commands.iter().filter_map(|one| match one {
        Command::Operator(Act { deed: Deed::ApproveDeletions { bundle, .. }, .. }) => Some(&**bundle),
        _ => None,
    })
}

/// Clusters that said what they hold: it is no decision of the hub.
pub(super) fn recounted(entry: &Entry) -> BTreeSet<&str> {
    let told = entry.commands.iter().filter_map(|one| match one {
        Command::Recount(told) => Some(&*told.cluster),
        _ => None,
    });
    told.collect()
}

fn changes<'a>(before: &'a Fleet, after: &Fleet, recounted: &BTreeSet<&str>, bodies: &Bodies) -> Vec<Change<'a>> {
    let identities = |pair: Option<Pair>| -> BTreeSet<Identity> {
        let all = pair.and_then(|pair| bodies.of_pair(&pair));
        all.map(|all| all.keys().cloned().collect()).unwrap_or_default()
    };
    let mut out = Vec::new();
    for (name, bundle) in &before.bundles {
        for cluster in bundle.assigned.keys() {
            // What runs in a cluster that leaves the fleet stays there, unless its removal is meant.
            let leaves = |known: &Cluster| known.leaving.as_ref().is_some_and(|one| !one.deletes_objects);
            if after.by_number(*cluster).is_none_or(|(name, known)| leaves(known) || recounted.contains(name)) {
                continue;
            }
            let was = before.assigned(bundle, *cluster);
            let is = after.bundles.get(name).and_then(|bundle| after.assigned(bundle, *cluster));
            if was != is {
                let (before, mut now) = (identities(was), identities(is));
                let (kept, confirmed) = careful(bodies, was, is.is_none());
                let mut handed = Vec::new();
                for (taker, other) in after.bundles.iter().filter(|(other, _)| *other != name) {
                    let there = identities(after.assigned(other, *cluster));
                    let over = before.intersection(&there).filter(|one| !now.contains(one));
                    handed.extend(over.map(|one| (taker.clone(), one.clone())));
                    now.extend(before.intersection(&there).cloned());
                }
                now.extend(kept);
                out.push(Change { bundle: name, cluster: *cluster, goal: is, before, after: now, confirmed, handed });
            }
        }
    }
    out
}

/// What of a pair stays when it is assigned no more, and what asks for somebody's word.
fn careful(bodies: &Bodies, pair: Option<Pair>, goes: bool) -> (BTreeSet<Identity>, BTreeSet<Identity>) {
    let settings = pair.and_then(|pair| bodies.settings(&pair.variant));
    let is_orphaned = goes && settings.is_some_and(|settings| settings.on_removal == OnRemoval::Orphan);
    let Some(all) = pair.and_then(|pair| bodies.of_pair(&pair)) else { return Default::default() };
    let those = |asks: &dyn Fn(&Wanted) -> bool| {
        all.iter().filter(|(_, one)| asks(one)).map(|(identity, _)| identity.clone()).collect()
    };
    (those(&|one| is_orphaned || one.is_kept), those(&|one| one.is_confirmed))
}

impl Invariant for GuardHolds {
    fn name(&self) -> &'static str {
        "guard"
    }

    fn see(&mut self, seen: &Seen<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Published { commit, guards, unrendered } => {
                self.now.unrendered.extend(unrendered.map(|one| ((*commit).to_owned(), one.clone())));
                self.now.heads.insert((*commit).to_owned(), (*guards).clone());
                Ok(())
            }
            Seen::BackedUp => {
                self.backup = self.now.clone();
                Ok(())
            }
            Seen::Recovered => {
                self.now = self.backup.clone();
                Ok(())
            }
            Seen::Approved { bundle, cluster, goal } => {
                let approval = ((*bundle).to_owned(), *cluster, *goal);
                self.given.insert(approval.clone());
                self.now.approved.insert(approval);
                Ok(())
            }
            Seen::Applied { entry, before, after } => {
                for (name, bundle) in approved(entry).filter_map(|name| Some((name, before.bundles.get(name)?))) {
                    let held =
                        bundle.held.keys().map(|cluster| (name.to_owned(), *cluster, before.goal(bundle, *cluster)));
                    self.now.approved.extend(held.filter(|one| self.given.contains(one)));
                }
                self.now.applied(entry, before, after, context.bodies)
            }
            _ => Ok(()),
        }
    }
}
