//! The clusters and suspensions as sets, for the release rules. It is derived, and follows what has changed.

use std::collections::BTreeMap;

use hub_delivery::Circumstances;
use hub_releases::facts::Clusters;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::ansible::Backend;

use crate::state::header::Header;
use crate::state::{Cluster, Suspensions};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Roster {
    clusters: OrdMap<String, Cluster>,
    suspensions: OrdMap<String, Suspensions>,
    /// Only the parts that come from those two. All clusters that have resynchronized count as connected.
    sets: Circumstances,
}

impl Roster {
    pub(super) fn sets(&self) -> &Circumstances {
        &self.sets
    }

    pub(super) fn follow(
        &mut self,
        header: &Header,
        clusters: &OrdMap<String, Cluster>,
        suspensions: &OrdMap<String, Suspensions>,
    ) {
        for change in std::mem::replace(&mut self.clusters, clusters.clone()).diff(clusters) {
            let (old, new) = match change {
                DiffItem::Add(_, new) => (None, Some(new)),
                DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
                DiffItem::Remove(_, old) => (Some(old), None),
            };
            if let Some(old) = old.filter(|old| new.is_none_or(|new| new.number != old.number)) {
                self.put(header, old.number, None);
            }
            if let Some(new) = new {
                self.put(header, new.number, Some(new));
            }
        }
        if !self.suspensions.ptr_eq(suspensions) {
            self.suspensions = suspensions.clone();
            self.sets.suspended = BTreeMap::<String, Clusters>::new();
            for (known, scopes) in suspensions.iter().filter_map(|(name, all)| Some((clusters.get(name)?, all))) {
                for scope in scopes.keys() {
                    self.sets.suspended.entry(scope.clone()).or_default().insert(known.number);
                }
            }
        }
    }

    fn put(&mut self, header: &Header, number: u32, known: Option<&Cluster>) {
        let sets = &mut self.sets;
        let mark = |set: &mut Clusters, is_member: &dyn Fn(&Cluster) -> bool| match known.is_some_and(is_member) {
            true => set.insert(number),
            false => set.remove(number),
        };
        let gets_bundles = |one: &Cluster| one.key.is_some() && one.is_assignable() && !one.declaration_removed;
        mark(&mut sets.managed, &|one| gets_bundles(one) && !one.observing);
        mark(&mut sets.observing, &|one| one.observing);
        mark(&mut sets.connected, &|one| one.key.is_some() && header.is_resynced(one));
        mark(&mut sets.leaving, &|one| one.leaving.is_some());
        mark(&mut sets.orphaning, &|one| one.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects));
        mark(&mut sets.hosts, &|one| one.backend() == Backend::Ansible);
        // A spoke's rules are unknown until it has connected.
        let rules = known.filter(|one| one.uid.is_some()).map(Cluster::supported_rules);
        sets.apply_rules.take(number, |own| Some(*own) != rules);
        rules.iter().for_each(|rules| sets.apply_rules.put(rules, number, true));
        match known.map(|one| one.generation) {
            generation if sets.generations.get(&number) == generation.as_ref() => {}
            Some(generation) => _ = sets.generations.insert(number, generation),
            None => _ = sets.generations.remove(&number),
        }
    }
}
