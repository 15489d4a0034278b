//! Lists the hub's assignments in a month, so that two versions of the hub can be compared.
//!
//! The list has no times, because one more log entry shifts them all. It counts the team's pushes and commands instead.

use std::collections::BTreeMap;

use hub_core::state::Fleet;

use crate::guarantees::event::Event;
use crate::world::World;

/// By bundle and cluster.
pub(super) type Assignments = BTreeMap<(String, String), Vec<String>>;

impl World {
    pub(in crate::world) fn note_assignments(&mut self, before: &Fleet, after: &Fleet) {
        for (name, bundle) in after.bundles() {
            for (cluster, known) in after.clusters() {
                let pair = after.assigned(bundle, known.number);
                if pair == before.bundles().get(name).and_then(|old| before.assigned(old, known.number)) {
                    continue;
                }
                let content = match pair.and_then(|pair| self.bodies.of_pair(&pair)) {
                    Some(objects) => objects.values().map(|object| object.text.as_str()).collect(),
                    None => "removed".to_owned(),
                };
                let records = self.script.records.iter();
                let step =
                    records.filter(|record| matches!(record.event, Event::Pushed(_) | Event::Answered(_))).count();
                let own = self.script.assignments.entry((name.clone(), cluster.clone())).or_default();
                own.push(format!("{step}:{content}"));
            }
        }
    }

    /// One line for each bundle in each cluster.
    pub(crate) fn assignments(&self) -> String {
        let all = self.script.assignments.iter();
        all.map(|((bundle, cluster), own)| format!("{bundle} {cluster} {}\n", own.join(" "))).collect()
    }
}
