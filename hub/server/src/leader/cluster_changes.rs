//! Tells the publisher when clusters have changed in a way that can affect goals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use hub_core::leader::join_pacing;
use hub_core::state::{Cluster, Fleet};
use hub_desired::source::catalog::Catalog;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;

#[derive(Default)]
pub(super) struct ClusterChanges {
    seen: OrdMap<String, Cluster>,
    /// Whether clusters have joined, resynced or changed their profile since goals were last due.
    has_joins: bool,
    /// Joins alone do not make goals due before this time.
    paused_until: Option<Instant>,
    used_facts: BTreeSet<String>,
    uses_variables: bool,
}

impl ClusterChanges {
    /// From now on, ignores the parts of profiles that none of these catalogs uses. Each comes with its facts.
    pub(super) fn watch_for<'a>(&mut self, all: impl Iterator<Item = (&'a Catalog, BTreeSet<&'a str>)> + Clone) {
        self.used_facts = all.clone().flat_map(|(_, facts)| facts).map(str::to_owned).collect();
        let mut sets = all.flat_map(|(catalog, _)| &catalog.variable_sets);
        self.uses_variables = sets.any(|set| !set.spec.from_cluster.is_empty() || !set.spec.from_secret.is_empty());
    }

    /// Whether goals must be brought up to date now.
    pub(super) fn take_due(&mut self, fleet: &Fleet, now: Instant) -> bool {
        let mut has_changed = false;
        for change in self.seen.diff(fleet.clusters()) {
            match change {
                DiffItem::Add(_, new) => self.has_joins |= facts(new).is_some(),
                DiffItem::Remove(_, old) => has_changed |= facts(old).is_some(),
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    has_changed |= !has_same_inputs(old, new) && facts(old) != facts(new);
                    // After a recovery, a resynced cluster may have reported bundles that their source must evaluate.
                    self.has_joins |= old.resynced_in != new.resynced_in;
                    self.has_joins |= self.used_facts.iter().any(|key| old.facts().get(key) != new.facts().get(key))
                        || self.uses_variables && old.reported_variables() != new.reported_variables();
                }
            }
        }
        self.seen = fleet.clusters().clone();
        let is_due = has_changed || self.due_in(now) == Some(Duration::ZERO);
        if is_due {
            (self.has_joins, self.paused_until) = (false, Some(now + join_pacing::pause(fleet)));
        }
        is_due
    }

    /// The time until the clusters that have joined get their goals; `None` if there are none.
    pub(super) fn due_in(&self, now: Instant) -> Option<Duration> {
        self.has_joins.then(|| self.paused_until.map_or(Duration::ZERO, |end| end.saturating_duration_since(now)))
    }
}

/// The cluster's number and labels; `None` if nothing may be assigned to it.
fn facts(cluster: &Cluster) -> Option<(u32, BTreeMap<String, String>)> {
    gets_goals(cluster).then(|| (cluster.number, cluster.labels()))
}

/// Avoids copying the labels of each cluster that has only got a new generation.
fn has_same_inputs(old: &Cluster, new: &Cluster) -> bool {
    (gets_goals(old), old.number, &old.declared, &old.token_labels)
        == (gets_goals(new), new.number, &new.declared, &new.token_labels)
}

pub(super) fn gets_goals(cluster: &Cluster) -> bool {
    cluster.is_assignable() && !cluster.declaration_removed
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;
    use std::sync::Arc;

    use hub_core::state::command::{Command, Entry};

    use super::*;

    fn add(fleet: &mut Fleet, name: &str, region: &str) {
        let declared = [(name.to_owned(), [("region".to_owned(), region.to_owned())].into())].into();
        let commands = vec![Command::Declare { source: "main".into(), declared, undeclared: BTreeSet::new() }];
        fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis: 0, commands }).unwrap();
    }

    #[test]
    fn only_a_used_fact_makes_goals_due() {
        use proto_model::profile::{KUBERNETES, NODES};
        let mut changes = ClusterChanges { used_facts: [KUBERNETES.to_owned()].into(), ..ClusterChanges::default() };
        let mut fleet = Fleet::new("h");
        add(&mut fleet, "a", "eu");
        assert!(changes.take_due(&fleet, Instant::now()));
        for (key, value, is_due) in [(NODES, "3", false), (KUBERNETES, "1.31", true)] {
            let mut edit = fleet.edit_for_test();
            let stored = edit.clusters.get_mut("a").unwrap().profile.get_or_insert_default();
            Arc::make_mut(stored).reported.facts.insert(key.into(), value.into());
            drop(edit);
            assert_eq!(changes.take_due(&fleet, Instant::now()), is_due, "{key}");
        }
    }

    #[test]
    fn joins_share_a_publish_and_other_changes_do_not_wait() {
        let (mut fleet, mut changes, start) = (Fleet::new("h"), ClusterChanges::default(), Instant::now());
        let pair = hub_delivery::facts::unrendered();
        let mut edit = fleet.edit_for_test();
        let web = edit.delivery.facts.add_bundle("main/web");
        let bundle = edit.delivery.facts.bundle_mut(web);
        Arc::make_mut(&mut bundle.spec).is_declared = true;
        bundle.wanted.set(&(0..10_000).collect(), Some(pair));
        drop(edit);
        let at = |millis| start + Duration::from_millis(millis);

        add(&mut fleet, "a", "eu");
        assert!(changes.take_due(&fleet, at(0)), "the first join is not delayed");
        add(&mut fleet, "b", "eu");
        assert!(!changes.take_due(&fleet, at(50)));
        assert_eq!(changes.due_in(at(50)), Some(Duration::from_millis(150)));
        assert!(changes.take_due(&fleet, at(200)));
        assert_eq!(changes.due_in(at(200)), None);
        add(&mut fleet, "b", "us");
        assert!(changes.take_due(&fleet, at(201)), "labels changed");
        assert!(!changes.take_due(&fleet, at(1_000)));
    }
}
