//! Tells which reports the log still lacks.

use hub_delivery::facts::{Bundle, Entries};
use imbl::ordmap::DiffItem;
use proto_model::Report;

use crate::state::{ClusterId, Fleet, SessionId};

/// `None` unless the report is from the cluster's latest session, whose replica has the newest information.
pub(super) fn current_number(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> Option<ClusterId> {
    let known = fleet.clusters().get(cluster)?;
    let is_current = known.session_id() == session && report.generation <= known.generation && fleet.is_resynced(known);
    is_current.then_some(known.number)
}

/// Whether a report would change `Fleet`. A replica keeps forwarding it to the leader until this is false.
#[must_use]
pub fn changes_fleet(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> bool {
    current_number(fleet, cluster, session, report).is_some_and(|number| fleet.delivery().is_news(number, report))
}

/// The clusters and bundles for which [`changes_fleet`] may give another answer than in `before`.
#[must_use]
pub fn affected_reports<'a>(before: &'a Fleet, now: &'a Fleet) -> Vec<(&'a str, &'a str)> {
    let mut affected = Vec::new();
    for change in before.clusters().diff(now.clusters()) {
        let name = match change {
            // Only after a recovery can a report have a generation that its cluster has yet to reach.
            DiffItem::Update { old: (_, old), new: (name, new) } => {
                (old.session_id() != new.session_id() || now.was_recovered()).then_some(name)
            }
            DiffItem::Add(name, _) => Some(name),
            DiffItem::Remove(..) => None,
        };
        affected
            .extend(name.into_iter().flat_map(|name| now.delivery().names.keys().map(|bundle| (&**name, &**bundle))));
    }
    let none = Entries::default();
    for change in before.delivery().bundles.diff(&now.delivery().bundles) {
        let (old, new): (Option<&Bundle>, Option<&Bundle>) = match change {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
        };
        let names = old.into_iter().chain(new).flat_map(|bundle| bundle.entries.keys());
        for name in std::collections::BTreeSet::from_iter(names) {
            let [old, new] =
                [old, new].map(|bundle| bundle.and_then(|bundle| bundle.entries.get(name)).unwrap_or(&none));
            let mut changed = old.status.difference(&new.status).all();
            let issued = old.generations.diff(&new.generations);
            changed.extend(issued.map(
                |(DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. })| key,
            ));
            affected
                .extend(changed.iter().filter_map(|number| Some((now.names().get(&number)?.as_str(), name.as_str()))));
        }
    }
    affected
}
