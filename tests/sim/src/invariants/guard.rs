//! Rule 13: a new entry deletes only what the guard allows, or what an operator has seen and approved. Objects that go to
//! another bundle do not count, and finished Jobs and replaced objects do not count towards the limits.
//!
//! An object that Git's head gives another bundle is never deleted, even with an approval.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::limits;
use hub_core::state::Fleet;
use hub_core::state::command::Entry;
use hub_delivery::facts::{Bundle, Entries, Pairs, Status};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use hub_releases::facts::{Flag, places};
use proto_model::delta::ToHub;
use proto_model::variant::OnRemoval;
use proto_model::{Digest, Health, Identity, Sync};

use super::changes::entries_in;
use super::{Context, Invariant, Occurrence};
use crate::bodies::Bodies;

#[derive(Debug, Default)]
pub struct GuardHolds {
    now: Deletions,
    /// A restored hub knows only this much.
    backup: Deletions,
    /// By cluster.
    approved: BTreeSet<(u32, Identity)>,
    /// By commit: the goals of the bundle that failed to render.
    unrendered: BTreeMap<String, Pairs>,
    /// By cluster and bundle: the variant that its spoke has last reported as Applied and Healthy. The state does not show
    /// a report that shares its entry with the next move.
    healthy: BTreeMap<(String, String), Digest>,
}

#[derive(Clone, Debug, Default)]
struct Deletions {
    /// The hour since 1970 that a majority of the replicas last agreed on.
    hour: u64,
    /// By bundle and cluster: the hour and number of the last day's unapproved deletions.
    recent: BTreeMap<(String, u32), Vec<(u64, u64)>>,
}

/// A change to one entry of a cluster.
struct Change<'a> {
    name: &'a str,
    bundle: &'a Bundle,
    cluster: u32,
    /// That of `before`.
    variant: Digest,
    before: BTreeSet<Identity>,
    /// The newly assigned objects, plus those in `before` that are transferred, kept or orphaned.
    after: BTreeSet<Identity>,
    /// Objects in `before` whose deletion requires confirmation.
    confirmed: BTreeSet<Identity>,
    /// Whether the cluster had reported `before` as Applied and Healthy.
    was_healthy: bool,
    is_rollback: bool,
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

impl Deletions {
    /// Forgets deletions that are a day old. Those that are dated in the future count from now.
    fn set_hour(&mut self, hour: u64) {
        if std::mem::replace(&mut self.hour, hour) == hour {
            return;
        }
        for list in self.recent.values_mut() {
            list.retain(|(at, _)| at + limits::GUARD_WINDOW_SECS / 3600 > hour);
            list.iter_mut().for_each(|(at, _)| *at = hour.min(*at));
        }
    }

    fn check_limits(&mut self, change: &Change<'_>, lost: &[&Identity]) -> Result<(), String> {
        let guards = [&change.bundle.spec.guard, &Guard::default()];
        if let Some(identity) = lost.iter().find(|identity| change.confirmed.contains(identity)) {
            return Err(format!("{identity} requires confirmation"));
        }
        if let Some(identity) = lost.iter().find(|identity| guards.iter().any(|guard| guard.protects(&identity.kind))) {
            return Err(format!("{identity} is protected"));
        }
        if change.after.is_empty() && !change.is_rollback {
            return Err("that leaves the bundle empty".into());
        }
        let counted = change.counted();
        let deleted = self.recent.entry((change.bundle.spec.name.clone(), change.cluster)).or_default();
        deleted.push((self.hour, counted));
        let recent: u64 = deleted.iter().map(|(_, count)| count).sum();
        let allowed = guards.map(|guard| guard.deletions_allowed(change.before.len() as u64));
        if counted > 0 && allowed.iter().any(|allowed| recent > *allowed) {
            return Err(format!("that makes {recent} deletions within a day, and the guards allow {allowed:?}"));
        }
        Ok(())
    }
}

impl GuardHolds {
    fn check(&mut self, change: &Change<'_>, fleet: &Fleet, bodies: &Bodies) -> Result<(), String> {
        let Change { name, cluster, .. } = *change;
        let mut lost = Vec::from_iter(change.before.difference(&change.after));
        for (other, bundle) in fleet.bundles().filter(|(other, _)| *other != change.bundle.spec.name) {
            let wanted = identities(bodies, bundle.wanted.get(cluster));
            if let Some(identity) = lost.iter().find(|identity| wanted.contains(identity)) {
                return Err(format!(
                    "{identity} of {name} is deleted in cluster {cluster}, although Git has it in {other}"
                ));
            }
        }
        if lost.iter().all(|identity| self.approved.contains(&(cluster, (*identity).clone()))) {
            return Ok(());
        }
        lost.retain(|identity| !self.approved.contains(&(cluster, (*identity).clone())));
        let summary = format!("{lost:?} of {name} are deleted in cluster {cluster} without an approval");
        let heads = fleet.sources().values().filter_map(|source| self.unrendered.get(&source.head.as_ref()?.commit));
        let unrendered = BTreeSet::from_iter(heads.flat_map(|goals| identities(bodies, goals.get(cluster))));
        let own = identities(bodies, change.bundle.wanted.get(cluster));
        if lost.iter().any(|identity| unrendered.contains(identity) && !own.contains(identity)) {
            return Err(format!("{summary}, although a bundle with a defect may have them"));
        }
        self.now.check_limits(change, &lost).map_err(|reason| format!("{summary}, but {reason}"))
    }
}

fn identities(bodies: &Bodies, pair: Option<Pair>) -> BTreeSet<Identity> {
    pair.and_then(|pair| bodies.of_pair(&pair)).map(|all| all.keys().cloned().collect()).unwrap_or_default()
}

fn changes<'a>(entry: &Entry, before: &Fleet, after: &'a Fleet, bodies: &Bodies) -> Vec<Change<'a>> {
    let recounted = super::recounted(entry);
    let mut all = Vec::new();
    // An observing spoke deletes nothing, and a restored hub only records what a spoke has.
    for (name, known) in
        after.clusters().iter().filter(|(name, known)| !known.observing && !recounted.contains(name.as_str()))
    {
        let cluster = known.number;
        if before.clusters().get(name).is_none_or(|old| old.observing || old.generation == known.generation) {
            continue;
        }
        let (old, new) = (entries_in(before, cluster), entries_in(after, cluster));
        let staying = BTreeSet::from_iter(new.values().flat_map(|entries| identities(bodies, entries.pair(cluster))));
        for (name, entries) in &new {
            let Some((was, bundle)) = old.get(name).zip(after.bundle(name)) else { continue };
            let Some(mut change) = change((name, bundle), cluster, [was, entries], bodies) else { continue };
            change.after.extend(change.before.intersection(&staying).cloned());
            // A renamed bundle goes on under its new name.
            change.after.extend(identities(bodies, bundle.running(cluster).and_then(|(_, own)| own.pair(cluster))));
            change.is_rollback = bundle.spec.home.is_some_and(|home| {
                let flags = &after.delivery().rules.applications[home.app].deployments.flags;
                places::clusters_of(flags.get(&Flag::Returned)).contains(cluster)
            });
            all.push(change);
        }
    }
    all
}

fn change<'a>(
    (name, bundle): (&'a str, &'a Bundle),
    cluster: u32,
    [old, new]: [&Entries; 2],
    bodies: &Bodies,
) -> Option<Change<'a>> {
    let was = old.pair(cluster).filter(|was| Some(*was) != new.pair(cluster))?;
    let (objects, permit) = (bodies.of_pair(&was)?, new.permit(cluster));
    let orphans = bodies.settings(&was.variant)?.on_removal == OnRemoval::Orphan || permit.orphan;
    let mut after = identities(bodies, new.pair(cluster));
    let kept = objects.iter().filter(|(identity, object)| {
        object.is_kept
            || permit.keep.contains(identity)
            || permit.orphans(identity)
            || orphans && new.pair(cluster).is_none()
    });
    after.extend(kept.map(|(identity, _)| identity.clone()));
    let confirmed = objects.iter().filter(|(_, object)| object.needs_confirmation);
    Some(Change {
        name,
        bundle,
        cluster,
        variant: was.variant,
        before: objects.keys().cloned().collect(),
        after,
        confirmed: confirmed.map(|(identity, _)| identity.clone()).collect(),

        was_healthy: old.has(cluster, Status::Sync(Sync::Applied)) && old.has(cluster, Status::Health(Health::Healthy)),
        is_rollback: false,
    })
}

impl Invariant for GuardHolds {
    fn name(&self) -> &'static str {
        "guard"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Unrendered { commit, goals } => {
                drop(self.unrendered.insert((*commit).to_owned(), (*goals).clone()))
            }
            Occurrence::TimeConfirmed { unix_millis } => self.now.set_hour(unix_millis / 3_600_000),
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) } => {
                let key = ((*cluster).to_owned(), report.bundle.clone());
                if let (Some(variant), Sync::Applied, Health::Healthy) = (report.variant, report.sync, report.health) {
                    self.healthy.insert(key, variant);
                } else {
                    self.healthy.remove(&key);
                }
            }
            Occurrence::BackedUp => self.backup = self.now.clone(),
            Occurrence::Recovered => self.now = self.backup.clone(),
            Occurrence::Approved(held) => {
                let objects =
                    held.iter().flat_map(|held| held.objects.iter().map(|object| (held.cluster, object.clone())));
                self.approved.extend(objects);
            }
            Occurrence::Applied { entry, before, after } => {
                for mut change in changes(entry, before, after, context.bodies) {
                    let key = (after.names()[&change.cluster].clone(), change.name.to_owned());
                    change.was_healthy |= self.healthy.get(&key) == Some(&change.variant);
                    self.check(&change, after, context.bodies)?;
                }
                // Removing a bundle or a cluster required an approval, so its earlier deletions no longer count.
                self.now
                    .recent
                    .retain(|(name, cluster), _| after.bundle(name).is_some() && after.by_number(*cluster).is_some());
            }
            _ => {}
        }
        Ok(())
    }
}
